// The dialogs that set and reset a configuration key.
import { useState } from 'preact/hooks';
import { change, type PostBody, type Previewed, type Schema } from '../../api';
import { common } from '../../lib';
import { ChangeDialog, Facts, Notice, Segmented, TextField } from '../../ui';
import { t } from './text';
import { toValue } from './units';
import { ConfigValue, ValueField } from './value';

export type Entry = Schema<'ConfigEntry'>;

export interface Owner {
  kind: 'topic' | 'node';
  name: string | number;
}

type Alteration = PostBody<'/api/topics/{topic}/configs/alter'>;

type Level = 'topic' | 'broker' | 'brokers';

/** Brokers report a listener's own keys as read-only, although most of them can be changed. */
export const isEditable = (entry: Entry) => !entry.is_read_only || entry.name.startsWith('listener.name.');

const levelsOf = ({ kind }: Owner): Level[] => (kind === 'topic' ? ['topic'] : ['broker', 'brokers']);

/** Returns the levels at which a key has a value that can be removed. */
export const resettable = (owner: Owner, entry: Entry) =>
  levelsOf(owner).filter((level) => entry.synonyms.some(({ name, source }) => source === level && name === entry.name));

function alter({ kind, name }: Owner, level: Level, body: Alteration, previewed?: Previewed) {
  return kind === 'topic'
    ? change('/api/topics/{topic}/configs/alter', { topic: String(name) }, body, previewed)
    : change(
        '/api/nodes/{node}/configs/alter',
        { node: String(name), cluster_wide: level === 'brokers' },
        body,
        previewed,
      );
}

type Altered = Awaited<ReturnType<typeof alter>>;

/** Returns a warning if the new setting retains fewer records, or if that is unknown. */
function deletionWarning({ name, before, after }: Schema<'ConfigKeyChange'>): string | undefined {
  const isPolicy = /^(log\.)?cleanup\.policy$/.test(name);
  if (!isPolicy && !/^(log\.)?retention\.(ms|minutes|hours|bytes)$/.test(name)) return undefined;
  const limit = (value?: string | null) => (Number(value) < 0 ? Number.POSITIVE_INFINITY : Number(value ?? 0));
  if (!isPolicy && limit(after) === Number.POSITIVE_INFINITY) return undefined;
  if (before == null || after == null) return t.mayDeleteRecords;
  const retainsLess = isPolicy
    ? after.split(',').some((policy) => !before.includes(policy.trim()))
    : limit(after) < limit(before);
  return retainsLess ? t.deletesRecords : undefined;
}

function Preview({ result: { changes, secrets_file }, level }: { result: Altered; level: Level }) {
  const warning = changes.map(deletionWarning).find(Boolean);
  return (
    <>
      {changes.map(({ name, before, after, is_sensitive, is_reset }) => (
        <Facts
          key={name}
          items={[
            [t.key, <code key="key">{name}</code>],
            [t.scope, t.sources[level]],
            [t.before, <ConfigValue key="before" name={name} value={before} secret={is_sensitive} />],
            [
              t.after,
              is_reset && after == null ? (
                t.inherited
              ) : (
                <ConfigValue key="after" name={name} value={after} secret={is_sensitive} />
              ),
            ],
          ]}
        />
      ))}
      {warning && <Notice tone="warn">{warning}</Notice>}
      {changes.some((it) => it.is_overridden) && <Notice tone="warn">{t.overridden}</Notice>}
      {secrets_file && <Notice>{t.secretsFile(secrets_file)}</Notice>}
    </>
  );
}

const levelOptions = (levels: Level[]) => levels.map((value) => ({ value, label: t.sources[value] }));

interface DialogProps {
  owner: Owner;
  onClose: () => void;
}

/** Edits `entry` or, without one, a key that the user types, such as that of a listener. */
export function SetDialog({ owner, entry, entries, onClose }: DialogProps & { entry?: Entry; entries: Entry[] }) {
  const levels = levelsOf(owner);
  const [level, setLevel] = useState<Level>((entry && resettable(owner, entry)[0]) ?? levels[0] ?? 'topic');
  const [typedKey, setKey] = useState(entry?.name ?? '');
  const [text, setText] = useState(entry?.value ?? '');
  const key = typedKey.trim();
  const known =
    entry ?? entries.find(({ name }) => key === name || (key.startsWith('listener.name.') && key.endsWith(`.${name}`)));
  const secret = known?.is_sensitive;
  return (
    <ChangeDialog
      title={entry ? t.editKey(key) : t.setKey}
      action={common.save}
      // A secret's field starts empty, which must not erase the secret.
      invalid={!key || (secret && !text)}
      run={(previewed) => alter(owner, level, { set: { [key]: secret ? text : toValue(key, text) } }, previewed)}
      preview={(result) => <Preview result={result} level={level} />}
      done={t.saved(key)}
      onClose={onClose}
    >
      {!entry && (
        <TextField
          label={t.key}
          value={typedKey}
          onChange={setKey}
          mono
          required
          suggestions={entries.filter(isEditable).map(({ name }) => name)}
        />
      )}
      {known?.meaning && <p class="muted">{known.meaning}</p>}
      <ValueField label={common.value} name={key} type={known?.type} secret={secret} text={text} onChange={setText} />
      {levels.length > 1 && (
        <Segmented label={t.scope} value={level} onChange={setLevel} options={levelOptions(levels)} />
      )}
    </ChangeDialog>
  );
}

export function ResetDialog({ owner, entry, onClose }: DialogProps & { entry: Entry }) {
  const levels = resettable(owner, entry);
  const [level, setLevel] = useState<Level>(levels[0] ?? 'topic');
  return (
    <ChangeDialog
      title={t.resetKey(entry.name)}
      action={t.reset}
      run={(previewed) => alter(owner, level, { reset: [entry.name] }, previewed)}
      preview={(result) => <Preview result={result} level={level} />}
      done={t.wasReset(entry.name)}
      onClose={onClose}
    >
      {levels.length > 1 && (
        <Segmented label={t.scope} value={level} onChange={setLevel} options={levelOptions(levels)} />
      )}
    </ChangeDialog>
  );
}
