// The changes to the registry: register a schema, set a compatibility level, delete.
import { Plus, X } from 'lucide';
import { useState } from 'preact/hooks';
import { change, type Schema } from '../../api';
import { common, navigate } from '../../lib';
import { Button, ChangeDialog, Facts, Notice, Row, Segmented, Select, TextArea, TextField } from '../../ui';
import { layOut } from './source';
import { FORMAT_NAMES, t } from './text';

type Format = Schema<'SchemaFormat'>;
type Details = Schema<'SubjectDetails'>;
type Level = keyof typeof t.levels;
type Reference = { name: string; subject: string; version: string };

const FORMATS = Object.entries(FORMAT_NAMES).map(([value, label]) => ({ value: value as Format, label }));
const LEVELS = Object.keys(t.levels) as Level[];

const EXAMPLES: Record<Format, string> = {
  AVRO: '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}',
  PROTOBUF: 'syntax = "proto3"; message Order { int64 id = 1; }',
  JSON: '{"type": "object", "properties": {"id": {"type": "integer"}}}',
};

export const asLevel = (name: string | null) => LEVELS.find((level) => level === name);

/** Registers a new subject, or a new version that starts as a copy of `from`. */
export function RegisterDialog({ from, onClose }: { from?: Details; onClose: () => void }) {
  const [typedSubject, setSubject] = useState('');
  const subject = from?.subject ?? typedSubject.trim();
  const [format, setFormat] = useState<Format>(from?.format ?? 'AVRO');
  const [schema, setSchema] = useState(() => layOut(from?.schema ?? ''));
  const [references, setReferences] = useState<Reference[]>(
    from?.references.map((it) => ({ ...it, version: String(it.version) })) ?? [],
  );
  const body = { format, schema, references: references.map((it) => ({ ...it, version: Number(it.version) })) };
  return (
    <ChangeDialog
      wide
      title={from ? t.newVersion : t.register}
      action={t.register}
      run={(previewed) => change('/api/schemas/{subject}/versions', { subject }, body, previewed)}
      preview={({ previous_version: previous, existing_version: existing, is_unchecked }) => (
        <>
          <Facts
            items={[
              [t.subject, subject],
              [t.format, FORMAT_NAMES[format]],
            ]}
          />
          {existing === null ? (
            <Notice tone={previous === null || is_unchecked ? 'info' : 'good'}>
              {previous === null ? t.newSubject : is_unchecked ? t.unchecked : t.compatibleWith(previous)}
            </Notice>
          ) : (
            <Notice tone="warn">{t.exists(existing)}</Notice>
          )}
        </>
      )}
      blocked={(result) => result.existing_version !== null}
      done={({ id }) => t.registered(id)}
      onDone={() => navigate(['schemas', subject])}
      onClose={onClose}
    >
      {!from && (
        <TextField label={t.subject} hint={t.subjectHint} value={typedSubject} onChange={setSubject} required />
      )}
      <Segmented label={t.format} value={format} onChange={setFormat} options={FORMATS} />
      <TextArea
        label={t.schema}
        placeholder={EXAMPLES[format]}
        value={schema}
        onChange={setSchema}
        rows={14}
        mono
        required
      />
      <ReferenceFields references={references} onChange={setReferences} />
    </ChangeDialog>
  );
}

function ReferenceFields({ references, onChange }: { references: Reference[]; onChange: (all: Reference[]) => void }) {
  const field = (at: number, key: keyof Reference) => ({
    required: true,
    value: references[at]?.[key] ?? '',
    onChange: (value: string) => onChange(references.map((it, row) => (row === at ? { ...it, [key]: value } : it))),
  });
  return (
    <>
      {[...references.keys()].map((at) => (
        <div key={at} class="schemas-reference">
          <TextField label={t.referenceName(at + 1)} {...field(at, 'name')} />
          <TextField label={t.referenceSubject(at + 1)} {...field(at, 'subject')} />
          <TextField label={t.referenceVersion(at + 1)} type="number" min={1} {...field(at, 'version')} />
          <Button
            kind="ghost"
            icon={X}
            label={t.removeReference(at + 1)}
            onClick={() => onChange(references.filter((_, row) => row !== at))}
          />
        </div>
      ))}
      <Row>
        <Button small icon={Plus} onClick={() => onChange([...references, { name: '', subject: '', version: '1' }])}>
          {t.addReference}
        </Button>
      </Row>
    </>
  );
}

export function CompatibilityDialog({ details, onClose }: { details: Details; onClose: () => void }) {
  const { subject, compatibility } = details;
  const [level, setLevel] = useState(asLevel(compatibility) ?? 'BACKWARD');
  return (
    <ChangeDialog
      title={t.changeCompatibility}
      action={t.changeCompatibility}
      run={(previewed) => change('/api/schemas/{subject}/compatibility', { subject }, { level }, previewed)}
      preview={({ previous }) => (
        <Facts
          items={[
            [t.subject, subject],
            [t.currentLevel, previous ?? common.unknown],
            [t.newLevel, level],
          ]}
        />
      )}
      onClose={onClose}
    >
      <Select
        label={t.level}
        hint={t.levels[level]}
        value={level}
        onChange={setLevel}
        options={LEVELS.map((value) => ({ value, label: value }))}
      />
    </ChangeDialog>
  );
}

/** Deletes one version, or without `version` the whole subject. */
export function DeleteDialog(props: { details: Details; version?: number; onClose: () => void }) {
  const { details, version, onClose } = props;
  const { subject } = details;
  const title = version === undefined ? t.deleteSubject : t.deleteVersion(version);
  const isWhole = version === undefined || details.versions.length === 1;
  return (
    <ChangeDialog
      danger
      title={title}
      action={title}
      confirmName={isWhole ? subject : undefined}
      run={(previewed) => change('/api/schemas/{subject}/delete', { subject }, { version }, previewed)}
      preview={({ versions }) => (
        <>
          <Facts
            items={[
              [t.subject, subject],
              [t.deletedVersions, versions.join(', ')],
            ]}
          />
          <Notice tone="warn">{t.softDelete}</Notice>
        </>
      )}
      done={t.deleted}
      onDone={() => navigate(isWhole ? ['schemas'] : ['schemas', subject])}
      onClose={onClose}
    />
  );
}
