// The cluster's backups and mirrors. A cluster without any shows nothing.
import { useRef } from 'preact/hooks';
import { messageOf, type Schema, useQuery } from '../../api';
import { common, formatAgo, formatCount } from '../../lib';
import { Badge, Card, Notice, Row, Table } from '../../ui';
import { t as overview } from './text';

const t = overview.recovery;

/** Finding the backups lists every broker's groups, so it is repeated less often than the other queries. */
const INTERVAL_MS = 15_000;

type Backup = Schema<'BackupRow'>;
type Mirror = Schema<'MirrorRow'>;
type Copy = Backup | Mirror;

const isMirror = (copy: Copy): copy is Mirror => 'source' in copy;

function Name({ copy }: { copy: Copy }) {
  const problems = isMirror(copy)
    ? [
        copy.failed_topics > 0 && t.failedTopics(copy.failed_topics),
        ...copy.failures.map(({ topic, problem }) => `${topic}: ${problem}`),
      ]
    : [copy.gaps > 0 && t.gaps(copy.gaps)];
  return (
    <>
      {copy.name} {isMirror(copy) && copy.source && <span class="muted small">{t.from(copy.source)}</span>}
      {[copy.problem, ...problems, ...copy.warnings].filter(Boolean).map((problem) => (
        <div key={problem} class="small text-warn">
          {problem}
        </div>
      ))}
    </>
  );
}

function State({ mirror: { state } }: { mirror: Mirror }) {
  const tone = state === 'failed' ? 'bad' : state === 'mirroring' ? 'good' : 'neutral';
  return <Badge tone={tone}>{Object.hasOwn(t.states, state) ? t.states[state] : state}</Badge>;
}

function Point({ copy: { point_age_ms, is_overdue } }: { copy: Copy }) {
  return (
    <Row>
      <span>{point_age_ms == null ? t.noPoint : formatAgo(point_age_ms)}</span>
      {is_overdue && <Badge tone="bad">{t.overdue}</Badge>}
    </Row>
  );
}

export function Recovery() {
  const { data, error } = useQuery('/api/recovery', {}, { every: INTERVAL_MS });
  const copies: Copy[] = [...(data?.backups ?? []), ...(data?.mirrors ?? [])];
  const failure = error ? messageOf(error) : (data?.backups_error ?? data?.mirrors_error);
  // A failure is reported only on a cluster that is known to have some.
  const hasAny = useRef(false);
  hasAny.current = copies.length > 0 || (hasAny.current && !!failure);
  if (!hasAny.current) return null;
  return (
    <Card title={t.title} description={t.note} flush>
      {failure && (
        <Notice tone="warn" title={t.unknown}>
          {failure}
        </Notice>
      )}
      {copies.length > 0 && (
        <Table
          label={t.title}
          rows={copies}
          rowKey={(copy) => `${isMirror(copy)}/${copy.name}`}
          columns={[
            { id: 'name', header: common.name, cell: (copy) => <Name copy={copy} /> },
            { id: 'kind', header: t.kind, secondary: true, cell: (copy) => (isMirror(copy) ? t.mirror : t.backup) },
            { id: 'state', header: t.state, cell: (copy) => (isMirror(copy) ? <State mirror={copy} /> : '–') },
            {
              id: 'lag',
              header: t.lag,
              numeric: true,
              secondary: true,
              cell: (copy) => formatCount(isMirror(copy) ? copy.lag : null),
            },
            { id: 'point', header: t.point, cell: (copy) => <Point copy={copy} /> },
          ]}
        />
      )}
    </Card>
  );
}
