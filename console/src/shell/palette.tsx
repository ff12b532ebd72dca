// The dialog that jumps to a page, topic or group by name.
import { Layers, Search, Users } from 'lucide';
import { useEffect, useState } from 'preact/hooks';
import { useQuery } from '../api';
import { common, href, navigate, type Parts } from '../lib';
import { Icon } from '../ui';
import { Modal } from '../ui/dialog';
import { SECTIONS } from './sections';
import { t } from './text';

const LIMIT = 6;
const DEBOUNCE_MS = 120;

export function Palette({ onClose }: { onClose: () => void }) {
  const [text, setText] = useState('');
  const [search, setSearch] = useState('');
  const [position, setPosition] = useState(0);
  const wanted = text.trim().toLowerCase();
  useEffect(() => {
    const timer = setTimeout(() => setSearch(wanted), DEBOUNCE_MS);
    return () => clearTimeout(timer);
  }, [wanted]);

  const options = { every: false, enabled: search !== '', keepPrevious: true } as const;
  const topics = useQuery('/api/topics', { search, limit: LIMIT }, options);
  const groups = useQuery('/api/groups', { search, limit: LIMIT }, options);
  // Earlier results stay while they still match, so Enter never opens something that was not asked for.
  const entries = [
    ...SECTIONS.map(({ label, to, icon }) => ({ label, to, icon, kind: t.kinds.page })),
    ...(topics.data?.topics ?? []).map(({ name }) => ({
      label: name,
      to: ['topics', name],
      icon: Layers,
      kind: t.kinds.topic,
    })),
    ...(groups.data?.groups ?? []).map(({ name }) => ({
      label: name,
      to: ['groups', name],
      icon: Users,
      kind: t.kinds.group,
    })),
  ].filter(({ label }) => label.toLowerCase().includes(wanted));
  const selected = Math.min(position, entries.length - 1);
  const isLoading = search !== wanted || topics.loading || groups.loading;
  const note =
    (topics.error ?? groups.error)?.message ?? (entries.length ? '' : isLoading ? common.loading : common.noMatches);

  const open = (to: Parts) => {
    onClose();
    navigate(to);
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const entry = entries[selected];
    if (!entry || event.isComposing) return;
    if (event.key === 'Enter') open(entry.to);
    else if (event.key === 'ArrowDown') setPosition((selected + 1) % entries.length);
    else if (event.key === 'ArrowUp') setPosition((selected + entries.length - 1) % entries.length);
    else return;
    event.preventDefault();
  };

  return (
    <Modal label={t.jumpLabel} onClose={onClose} kind="palette" lightDismiss>
      <div class="palette-input">
        <Icon icon={Search} />
        <input
          role="combobox"
          aria-label={t.jumpLabel}
          aria-expanded={entries.length > 0}
          aria-controls="palette-list"
          aria-activedescendant={selected < 0 ? undefined : `palette-${selected}`}
          placeholder={t.jumpLabel}
          autocomplete="off"
          spellcheck={false}
          value={text}
          onKeyDown={onKeyDown}
          onInput={(event) => {
            setText(event.currentTarget.value);
            setPosition(0);
          }}
        />
      </div>
      <div id="palette-list" role="listbox" aria-label={t.jump} hidden={entries.length === 0}>
        {entries.map(({ label, to, icon, kind }, index) => (
          <a
            key={href(to)}
            id={`palette-${index}`}
            href={href(to)}
            role="option"
            tabIndex={-1}
            aria-selected={index === selected}
            onClick={onClose}
            onMouseMove={() => setPosition(index)}
          >
            <Icon icon={icon} />
            <span class="truncate spacer">{label}</span>
            <span class="muted small">{kind}</span>
          </a>
        ))}
      </div>
      {note && (
        <p class="palette-note" role="status">
          {note}
        </p>
      )}
    </Modal>
  );
}
