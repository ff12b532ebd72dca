// Keyboard shortcuts and their help.
import { useLayoutEffect } from 'preact/hooks';
import { navigate } from '../lib';
import { settings } from '../lib/settings';
import { Dialog } from '../ui';
import { SECTIONS } from './sections';
import { t } from './text';

export const JUMP_KEY = /Mac|iPhone|iPad/.test(navigator.userAgent) ? '⌘ K' : 'Ctrl K';

/** Returns the Latin letter of a key, also while a Korean layout is active. */
const letterOf = ({ key, code }: KeyboardEvent) =>
  /^[ -~]$/.test(key) ? key.toLowerCase() : code?.match(/^Key(.)$/)?.[1]?.toLowerCase();

export function useShortcuts(open: (dialog: 'palette' | 'help') => void) {
  useLayoutEffect(() => {
    let isAfterG = false;
    const onKey = (event: KeyboardEvent) => {
      const key = letterOf(event);
      const wasAfterG = isAfterG;
      isAfterG = false;
      if (event.altKey || document.querySelector('dialog[open]')) return;
      if (event.ctrlKey || event.metaKey) {
        if (key !== 'k') return;
        open('palette');
      } else {
        if (settings.value.shortcuts === 'off' || (event.target as Element).matches('input, select, textarea')) return;
        const section = wasAfterG && SECTIONS.find((it) => it.key === key);
        const filter = document.querySelector<HTMLElement>('main input[type=search]');
        if (section) navigate(section.to);
        else if (key === 'g') isAfterG = true;
        else if (key === '?') open('help');
        else if (key === '/' && filter) filter.focus();
        else return;
      }
      event.preventDefault();
    };
    addEventListener('keydown', onKey);
    return () => removeEventListener('keydown', onKey);
  }, [open]);
}

export function ShortcutHelp({ onClose }: { onClose: () => void }) {
  const rows = [
    [t.jumpLabel, JUMP_KEY],
    [t.keyFilter, '/'],
    ...SECTIONS.map(({ label, key }) => [t.goTo(label), `g ${key}`]),
    [t.keyHelp, '?'],
    [t.keyClose, 'Esc'],
  ];
  return (
    <Dialog title={t.shortcuts} onClose={onClose}>
      <dl class="shortcuts">
        {rows.map(([label, keys]) => (
          <div key={keys}>
            <dt>{label}</dt>
            <dd>
              <kbd>{keys}</kbd>
            </dd>
          </div>
        ))}
      </dl>
    </Dialog>
  );
}
