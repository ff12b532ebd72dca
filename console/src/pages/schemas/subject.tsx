// One subject: a version's schema, its references, and its differences from the version before.
import { Plus, Settings2, Trash2 } from 'lucide';
import { useMemo, useState } from 'preact/hooks';
import { type Schema, useQuery } from '../../api';
import { common, setParams, useParam } from '../../lib';
import {
  Badge,
  Card,
  ChangeButton,
  Checkbox,
  Code,
  Link,
  Loaded,
  Menu,
  Notice,
  Page,
  Select,
  Stat,
  Stats,
  Table,
} from '../../ui';
import { asLevel, CompatibilityDialog, DeleteDialog, RegisterDialog } from './dialogs';
import { diff, layOut } from './source';
import { FORMAT_NAMES, t } from './text';

type Details = Schema<'SubjectDetails'>;
type Action = 'register' | 'compatibility' | 'version' | 'subject';

/** Schemas rarely change, and every refresh takes several requests to the registry. */
export const REFRESH_MS = 30_000;

export function SubjectPage({ subject }: { subject: string }) {
  const [version] = useParam('version');
  const query = useQuery(
    '/api/schemas/{subject}',
    { subject, version: Number(version) || undefined },
    { every: REFRESH_MS, keepPrevious: true },
  );
  // A dialog keeps the version that it was opened for, whatever a refresh brings.
  const [open, setOpen] = useState<{ action: Action; details: Details }>();
  const details = query.data;
  const start = (action: Action) => () => details && setOpen({ action, details });
  const close = () => setOpen(undefined);
  const actions = details?.may_change && (
    <>
      <Menu
        label={common.actions}
        items={[
          { label: t.changeCompatibility, icon: Settings2, change: true, onSelect: start('compatibility') },
          {
            label: t.deleteVersion(details.version),
            icon: Trash2,
            change: true,
            danger: true,
            onSelect: start('version'),
          },
          { label: t.deleteSubject, icon: Trash2, change: true, danger: true, onSelect: start('subject') },
        ]}
      />
      <ChangeButton kind="primary" icon={Plus} onClick={start('register')}>
        {t.newVersion}
      </ChangeButton>
    </>
  );
  return (
    <Page
      title={subject}
      parents={[{ label: t.schemas, to: ['schemas'] }]}
      badges={details && <Badge tone="info">{FORMAT_NAMES[details.format]}</Badge>}
      description={details?.may_change === false && t.mayNotChange}
      actions={actions}
    >
      <Loaded query={query}>{(loaded) => <Version details={loaded} />}</Loaded>
      {open?.action === 'register' && <RegisterDialog from={open.details} onClose={close} />}
      {open?.action === 'compatibility' && <CompatibilityDialog details={open.details} onClose={close} />}
      {open?.action === 'version' && (
        <DeleteDialog details={open.details} version={open.details.version} onClose={close} />
      )}
      {open?.action === 'subject' && <DeleteDialog details={open.details} onClose={close} />}
    </Page>
  );
}

function Version({ details }: { details: Details }) {
  const { subject, version, versions, topic, role, compatibility, references, problem } = details;
  const [compare, setCompare] = useParam('compare');
  const previous = versions[versions.indexOf(version) - 1];
  const text = useMemo(() => layOut(details.schema), [details.schema]);
  const level = asLevel(compatibility);
  const options = versions.map((it) => ({ value: String(it), label: t.versionLabel(it, it === versions.at(-1)) }));
  return (
    <>
      {problem && (
        <Notice tone="bad" title={t.unusable}>
          {problem}
        </Notice>
      )}
      <Stats>
        <Stat label={t.version} value={version} hint={t.versionCount(versions.length)} />
        <Stat label={t.schemaId} value={details.id} />
        <Stat label={t.compatibility} value={compatibility ?? common.unknown} hint={level && t.levels[level]} />
        <Stat
          label={t.topic}
          value={topic ?? common.none}
          to={topic ? ['topics', topic] : undefined}
          hint={role ? t.roles[role] : t.noTopic}
        />
      </Stats>
      <Card
        title={t.schema}
        actions={
          <>
            {previous !== undefined && (
              <Checkbox label={t.compare(previous)} checked={!!compare} onChange={(on) => setCompare(on ? '1' : '')} />
            )}
            <Select
              hideLabel
              label={t.version}
              value={String(version)}
              onChange={(next) => setParams({ version: next })}
              options={options.reverse()}
            />
          </>
        }
      >
        <div class="schemas-source">
          {compare && previous !== undefined ? (
            <Differences subject={subject} version={previous} text={text} />
          ) : (
            <Code text={text} label={t.copySchema} />
          )}
        </div>
      </Card>
      {references.length > 0 && (
        <Card title={t.references} flush>
          <Table
            label={t.references}
            rows={references}
            rowKey={(row) => row.name}
            columns={[
              { id: 'name', header: common.name, cell: (row) => <span class="mono">{row.name}</span> },
              {
                id: 'subject',
                header: t.subject,
                wrap: true,
                cell: (row) => (
                  <Link to={['schemas', row.subject]} query={{ version: row.version > 0 && row.version }}>
                    {row.subject}
                  </Link>
                ),
              },
              { id: 'version', header: t.version, numeric: true, cell: (row) => row.version },
            ]}
          />
        </Card>
      )}
    </>
  );
}

function Differences({ subject, version, text }: { subject: string; version: number; text: string }) {
  const query = useQuery('/api/schemas/{subject}', { subject, version }, { every: false });
  const before = query.data?.schema;
  const lines = useMemo(() => (before === undefined ? [] : diff(layOut(before), text)), [before, text]);
  return (
    <Loaded query={query}>
      {() => (
        <section class="code schemas-diff" aria-label={t.differences}>
          {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll a long text */}
          <pre tabIndex={0}>
            {lines.map(({ kind, text }, at) => {
              if (kind === 'same') return <span key={at} class="schemas-same">{`  ${text}`}</span>;
              const Line = kind === 'added' ? 'ins' : 'del';
              return (
                <Line key={at}>
                  <span class="sr-only">{t[kind]}</span>
                  {`${kind === 'added' ? '+' : '-'} ${text}`}
                </Line>
              );
            })}
          </pre>
        </section>
      )}
    </Loaded>
  );
}
