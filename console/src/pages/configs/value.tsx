// Shows and edits one configuration value.
import { Select, TextArea, TextField } from '../../ui';
import { t } from './text';
import { humanize, toValue, unitOf } from './units';

const CHOICES: [key: RegExp, values: string[]][] = [
  [/^(log\.)?cleanup\.policy$/, ['delete', 'compact', 'compact,delete']],
  [/^compression\.type$/, ['producer', 'uncompressed', 'gzip', 'snappy', 'lz4', 'zstd']],
  [/^(log\.)?message\.timestamp\.type$/, ['CreateTime', 'LogAppendTime']],
];

/** PEM values have several lines, which a password field would join. */
const PEM = /ssl\.(keystore\.key|keystore\.certificate\.chain|truststore\.certificates)$/;

export function ConfigValue({ name, value, secret }: { name: string; value?: string | null; secret?: boolean }) {
  if (secret || !value) return <em class="muted">{secret ? t.hidden : value === '' ? t.emptyValue : t.notSet}</em>;
  const human = humanize(name, value);
  if (!human) return <span class="mono">{value}</span>;
  return (
    <span class="configs-amount">
      <span class="nowrap">{human}</span> <span class="mono muted small">{value}</span>
    </span>
  );
}

interface ValueFieldProps {
  label: string;
  name: string;
  /** The text as typed. `toValue` converts it. */
  text: string;
  onChange: (text: string) => void;
  type?: string;
  secret?: boolean;
  placeholder?: string;
}

export function ValueField({ label, name, text, onChange, type, secret, placeholder }: ValueFieldProps) {
  const field = { label, value: text, onChange };
  if (PEM.test(name)) return <TextArea {...field} mono />;
  if (secret) return <TextField {...field} type="password" />;
  const choices = type === 'boolean' ? ['true', 'false'] : CHOICES.find(([key]) => key.test(name))?.[1];
  if (choices) {
    const values = choices.includes(text) ? choices : [text, ...choices];
    return (
      <Select<string> {...field} options={values.map((value) => ({ value, label: value || (placeholder ?? '') }))} />
    );
  }
  const unit = unitOf(name);
  const value = toValue(name, text);
  const converted = value === text ? humanize(name, value) : value;
  const hint = converted ? `= ${converted}` : unit && t.examples[unit.kind];
  return <TextField {...field} mono hint={hint} placeholder={placeholder} />;
}
