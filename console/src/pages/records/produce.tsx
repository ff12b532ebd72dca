// The dialogs that produce a new record and resend an existing one.
import { Plus, X } from 'lucide';
import { useState } from 'preact/hooks';
import { change, type Previewed, type Schema, useQuery } from '../../api';
import { formatBytes } from '../../lib';
import { Button, ChangeDialog, Checkbox, Facts, FormRow, Notice, Select, TextArea, TextField } from '../../ui';
import { isUncommitted, type Row } from './bytes';
import { t } from './text';

type Produced = Schema<'ChangeOfProducedRecord'>;

const INPUTS = ['text', 'json', 'hex', 'int32', 'int64', 'double', 'schema', 'null'] as const;
const HEADER_INPUTS = ['text', 'hex', 'int32', 'int64', 'null'] as const;

interface Input {
  format: (typeof INPUTS)[number];
  data: string;
  subject: string;
  /** The chosen message of a Protobuf schema. */
  message?: string;
}

const toApi = ({ format, data, subject, message }: Input) =>
  format === 'null' ? null : { format, data, ...(format === 'schema' && { subject: subject.trim(), message }) };

function partitionOf(text: string): number | undefined {
  if (!/^\d{0,9}$/.test(text.trim())) throw new Error(t.badPartition);
  return text.trim() ? Number(text) : undefined;
}

function summary(result: Produced) {
  const size = (bytes?: number | null) => (bytes == null ? 'null' : formatBytes(bytes));
  return (
    <Facts
      items={[
        [t.topic, result.topic],
        [t.partition, result.partition ?? t.automatic],
        [t.key, size(result.key_size)],
        [t.value, result.value_size == null ? t.tombstoneHint : size(result.value_size)],
        [t.headers, result.header_count],
      ]}
    />
  );
}

const produced = (result: Produced) => t.produced(result.topic, result.partition ?? 0, result.offset ?? 0);

function SubjectField({ label, value, onChange }: { label: string; value: string; onChange: (text: string) => void }) {
  const { data, error } = useQuery('/api/schemas', { search: value, limit: 20 }, { every: false, keepPrevious: true });
  const problem = error?.message ?? (data && !data.registry ? t.noRegistry : undefined);
  const suggestions = data?.subjects.map(({ subject }) => subject) ?? [];
  return <TextField {...{ label, value, onChange, suggestions }} required error={problem} hint={t.subjectHint} />;
}

function MessageField({
  label,
  input,
  onChange,
}: {
  label: string;
  input: Input;
  onChange: (message: string) => void;
}) {
  const subject = input.subject.trim();
  const messages =
    useQuery('/api/schemas/{subject}', { subject }, { every: false, enabled: !!subject }).data?.messages ?? [];
  if (messages.length < 2) return null;
  const options = messages.map((value) => ({ value, label: value }));
  return <Select {...{ label, options, onChange }} value={input.message ?? messages[0] ?? ''} />;
}

function InputFields({
  part,
  input,
  onChange,
}: {
  part: 'key' | 'value';
  input: Input;
  onChange: (changes: Partial<Input>) => void;
}) {
  const { format, data, subject } = input;
  const field = {
    label: t[part],
    mono: true,
    value: data,
    onChange: (text: string) => onChange({ data: text }),
  };
  const nullLabel = part === 'value' ? t.nullValue : t.inputs.null;
  return (
    <>
      <div class="records-input">
        {part === 'key' || format === 'null' ? (
          <TextField
            {...field}
            value={format === 'null' ? '' : data}
            disabled={format === 'null'}
            placeholder={format === 'null' || format === 'text' ? 'null' : undefined}
          />
        ) : (
          <TextArea {...field} rows={7} />
        )}
        <Select
          label={t.formatOf[part]}
          value={format}
          onChange={(next) => onChange({ format: next })}
          options={INPUTS.map((value) => ({ value, label: value === 'null' ? nullLabel : t.inputs[value] }))}
        />
      </div>
      {format === 'schema' && (
        <>
          <SubjectField
            label={t.subjectOf[part]}
            value={subject}
            onChange={(next) => onChange({ subject: next, message: undefined })}
          />
          <MessageField label={t.messageOf[part]} input={input} onChange={(message) => onChange({ message })} />
        </>
      )}
    </>
  );
}

interface DialogProps {
  topic: string;
  onDone: () => void;
  onClose: () => void;
}

let nextHeaderId = 0;

export function ProduceDialog({ topic, ...dialog }: DialogProps) {
  const schemas = useQuery('/api/schemas', { topic }, { every: false });
  const [edits, setEdits] = useState<Record<'key' | 'value', Partial<Input>>>({ key: {}, value: {} });
  const inputOf = (part: 'key' | 'value'): Input => {
    const subject = `${topic}-${part}`;
    const hasSchema = schemas.data?.subjects.some((it) => it.subject === subject);
    return { format: hasSchema ? 'schema' : 'text', data: '', subject, ...edits[part] };
  };
  const [key, value] = [inputOf('key'), inputOf('value')];
  const editor = (part: 'key' | 'value') => (changes: Partial<Input>) =>
    setEdits((old) => ({ ...old, [part]: { ...old[part], ...changes } }));
  const [headers, setHeaders] = useState<(Input & { id: number; name: string })[]>([]);
  const [partition, setPartition] = useState('');
  const edit = (id: number, changes: Partial<(typeof headers)[number]>) =>
    setHeaders((all) => all.map((header) => (header.id === id ? { ...header, ...changes } : header)));
  const add = () => setHeaders([...headers, { id: nextHeaderId++, name: '', format: 'text', data: '', subject: '' }]);
  const run = (previewed?: Previewed) => {
    const record = {
      partition: partitionOf(partition),
      key: ['text', 'schema'].includes(key.format) && key.data === '' ? null : toApi(key),
      value: toApi(value),
      headers: headers.map((header) => ({ key: header.name, value: toApi(header) })),
    };
    return change('/api/topics/{topic}/records/produce', { topic }, record, previewed);
  };
  return (
    <ChangeDialog
      {...dialog}
      wide
      title={t.produceTitle}
      action={t.produce}
      invalid={schemas.loading}
      run={run}
      preview={summary}
      done={produced}
    >
      {schemas.error && (
        <Notice tone="warn" title={t.schemasUnknown}>
          {schemas.error.message}
        </Notice>
      )}
      <InputFields part="key" input={key} onChange={editor('key')} />
      <InputFields part="value" input={value} onChange={editor('value')} />
      {headers.map(({ id, name, format, data }, index) => (
        <FormRow key={id}>
          <TextField
            label={t.nameOfHeader(index + 1)}
            mono
            required
            value={name}
            onChange={(text) => edit(id, { name: text })}
          />
          <TextField
            label={t.valueOfHeader(index + 1)}
            mono
            disabled={format === 'null'}
            value={data}
            onChange={(text) => edit(id, { data: text })}
          />
          <Select<Input['format']>
            label={t.formatOfHeader(index + 1)}
            value={format}
            onChange={(next) => edit(id, { format: next })}
            options={HEADER_INPUTS.map((it) => ({ value: it, label: t.inputs[it] }))}
          />
          <Button
            kind="ghost"
            icon={X}
            label={t.removeHeader(index + 1)}
            onClick={() => setHeaders(headers.filter((header) => header.id !== id))}
          />
        </FormRow>
      ))}
      <div>
        <Button small icon={Plus} onClick={add}>
          {t.addHeader}
        </Button>
      </div>
      <TextField
        label={t.partition}
        value={partition}
        onChange={setPartition}
        placeholder={t.automatic}
        hint={t.partitionHint}
      />
    </ChangeDialog>
  );
}

export function ResendDialog({ topic, row, ...dialog }: DialogProps & { row: Row }) {
  const [target, setTarget] = useState(topic);
  const [anyway, setAnyway] = useState(false);
  const [partition, setPartition] = useState('');
  const run = (previewed?: Previewed) => {
    const request = {
      partition: row.partition,
      offset: row.offset,
      to_topic: target.trim(),
      to_partition: partitionOf(partition),
      include_uncommitted: anyway,
    };
    return change('/api/topics/{topic}/records/resend', { topic }, request, previewed);
  };
  return (
    <ChangeDialog
      {...dialog}
      title={t.resendTitle}
      action={t.resend}
      invalid={isUncommitted(row) && !anyway}
      run={run}
      preview={summary}
      done={produced}
    >
      <p class="muted">{t.resendHint}</p>
      {isUncommitted(row) && (
        <>
          <Notice tone="warn">{t.resendUncommitted}</Notice>
          <Checkbox label={t.resendAnyway} checked={anyway} onChange={setAnyway} />
        </>
      )}
      <FormRow>
        <TextField label={t.topic} required value={target} onChange={setTarget} />
        <TextField
          label={t.partition}
          value={partition}
          onChange={setPartition}
          placeholder={target.trim() === topic ? String(row.partition) : t.automatic}
        />
      </FormRow>
    </ChangeDialog>
  );
}
