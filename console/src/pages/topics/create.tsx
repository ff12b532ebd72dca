// The dialog that creates a topic.
import { useState } from 'preact/hooks';
import { change, type Previewed } from '../../api';
import { common, navigate } from '../../lib';
import { ChangeDialog, type Fact, Facts, FormRow, TextArea, TextField } from '../../ui';
import { toValue } from '../configs/units';
import { ConfigValue, ValueField } from '../configs/value';
import { t } from './text';

/** The keys that have a field of their own. */
const FIELDS = { 'cleanup.policy': t.cleanupPolicy, 'retention.ms': t.retention, 'retention.bytes': t.retentionSize };

/** Merges the fields that are filled in with `key=value` lines. */
function collect(fields: Record<string, string>, lines: string): Record<string, string> {
  const configs = new Map(Object.entries(fields).filter(([, text]) => text.trim()));
  for (const [at, line] of lines.split('\n').entries()) {
    if (!line.trim()) continue;
    const [, key, text = ''] = /^\s*([^=\s]+)\s*=(.*)$/.exec(line) ?? [];
    if (!key) throw new Error(t.badLine(at + 1));
    if (configs.has(key)) throw new Error(t.setTwice(key));
    configs.set(key, text);
  }
  return Object.fromEntries([...configs].map(([key, text]) => [key, toValue(key, text.trim())]));
}

const optional = (text: string) => (text === '' ? undefined : Number(text));

const orDefault = (count: number) => (count > 0 ? count : t.brokerDefault);

export function CreateDialog({ onClose }: { onClose: () => void }) {
  const [name, setName] = useState('');
  const [partitions, setPartitions] = useState('');
  const [replicas, setReplicas] = useState('');
  const [fields, setFields] = useState<Record<string, string>>({});
  const [lines, setLines] = useState('');
  const topic = name.trim();
  const run = (previewed?: Previewed) => {
    const body = {
      partitions: optional(partitions),
      replication_factor: optional(replicas),
      configs: collect(fields, lines),
    };
    return change('/api/topics/{topic}/create', { topic }, body, previewed);
  };
  const configFacts = (effective: Record<string, string | undefined>): Fact[] => {
    const own = collect(fields, lines);
    const keys = new Set([...Object.keys(FIELDS), 'min.insync.replicas', ...Object.keys(own)]);
    const values = [...keys].map((key) => [key, effective[key] ?? own[key]] as const);
    return values
      .filter(([, value]) => value)
      .map(([key, value]) => [key, <ConfigValue key={key} name={key} value={value} />]);
  };
  const field = (key: keyof typeof FIELDS) => (
    <ValueField
      label={FIELDS[key]}
      name={key}
      placeholder={t.brokerDefault}
      text={fields[key] ?? ''}
      onChange={(text) => setFields({ ...fields, [key]: text })}
    />
  );
  const count = { type: 'number', min: 1, placeholder: t.brokerDefault } as const;
  return (
    <ChangeDialog
      title={t.create}
      action={t.create}
      invalid={!topic}
      run={run}
      preview={(result) => (
        <Facts
          items={[
            [common.name, topic],
            [t.partitions, orDefault(result.partitions)],
            [t.replicationFactor, orDefault(result.replication_factor)],
            ...configFacts(result.configs),
          ]}
        />
      )}
      done={t.created(topic)}
      onDone={() => navigate(['topics', topic])}
      onClose={onClose}
    >
      <TextField label={common.name} value={name} onChange={setName} hint={t.nameHint} required />
      <FormRow>
        <TextField {...count} max={2 ** 31 - 1} label={t.partitions} value={partitions} onChange={setPartitions} />
        <TextField {...count} max={2 ** 15 - 1} label={t.replicationFactor} value={replicas} onChange={setReplicas} />
        {field('cleanup.policy')}
      </FormRow>
      <FormRow>
        {field('retention.ms')}
        {field('retention.bytes')}
      </FormRow>
      <TextArea
        label={t.moreConfigs}
        hint={t.moreConfigsHint}
        placeholder="min.insync.replicas=2"
        value={lines}
        onChange={setLines}
        rows={3}
        mono
      />
    </ChangeDialog>
  );
}
