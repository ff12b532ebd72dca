// The dialog of the user's preferences.
import { language } from '../lib';
import { setSetting, settings } from '../lib/settings';
import { useStore } from '../lib/store';
import { Checkbox, Dialog, Segmented } from '../ui';
import { t } from './text';

export function Preferences({ onClose }: { onClose: () => void }) {
  const { theme, zone, refresh, shortcuts } = useStore(settings);
  return (
    <Dialog title={t.settings} onClose={onClose}>
      <Segmented
        label={t.theme}
        value={theme}
        onChange={(value) => setSetting('theme', value)}
        options={[
          { value: 'system', label: t.system },
          { value: 'light', label: t.light },
          { value: 'dark', label: t.dark },
        ]}
      />
      <Segmented
        label={t.language}
        value={language}
        onChange={(value) => {
          setSetting('language', value);
          location.reload();
        }}
        options={[
          { value: 'en', label: 'English' },
          { value: 'ko', label: '한국어' },
        ]}
      />
      <Segmented
        label={t.zone}
        value={zone}
        onChange={(value) => setSetting('zone', value)}
        options={[
          { value: 'local', label: t.local },
          { value: 'utc', label: 'UTC' },
        ]}
      />
      <Segmented
        label={t.refresh}
        value={refresh}
        onChange={(value) => setSetting('refresh', value)}
        options={[
          { value: '1', label: t.seconds(1) },
          { value: '5', label: t.seconds(5) },
          { value: '30', label: t.seconds(30) },
          { value: 'off', label: t.off },
        ]}
      />
      <Checkbox
        label={t.singleKeys}
        checked={shortcuts === 'on'}
        onChange={(on) => setSetting('shortcuts', on ? 'on' : 'off')}
      />
    </Dialog>
  );
}
