// The cluster's Iceberg tables. A cluster without any shows nothing.
import { useRef } from 'preact/hooks';
import { messageOf, type Schema, useQuery } from '../../api';
import { common, formatCount, formatDuration } from '../../lib';
import { Badge, Card, Link, Notice, Table } from '../../ui';
import { t as overview } from './text';

const t = overview.tables;

type IcebergTable = Schema<'TableRow'>;

function Name({ table: { topic, problems } }: { table: IcebergTable }) {
  return (
    <>
      <Link to={['topics', topic]}>{topic}</Link>
      {problems.map((problem) => (
        <div key={problem} class="small text-warn">
          {problem}
        </div>
      ))}
    </>
  );
}

function State({ table: { state } }: { table: IcebergTable }) {
  const tone = state === 'failing' ? 'bad' : state === 'running' ? 'good' : 'neutral';
  return <Badge tone={tone}>{Object.hasOwn(t.states, state) ? t.states[state] : state}</Badge>;
}

export function IcebergTables() {
  const { data, error } = useQuery('/api/tables', {});
  const tables = [...(data?.tables ?? [])].sort((one, other) => one.topic.localeCompare(other.topic));
  const failure = error ? messageOf(error) : data?.error;
  // A failure is reported only on a cluster that is known to have some.
  const hasAny = useRef(false);
  hasAny.current = tables.length > 0 || (hasAny.current && !!failure);
  if (!hasAny.current) return null;
  const isCut = data && data.all > tables.length;
  return (
    <Card title={t.title} description={isCut ? t.worst(tables.length, data.all) : t.note} flush>
      {failure && (
        <Notice tone="warn" title={overview.recovery.unknown}>
          {failure}
        </Notice>
      )}
      {tables.length > 0 && (
        <Table
          label={t.title}
          rows={tables}
          rowKey={(table) => table.topic}
          columns={[
            { id: 'name', header: common.name, cell: (table) => <Name table={table} /> },
            { id: 'state', header: overview.recovery.state, cell: (table) => <State table={table} /> },
            { id: 'lag', header: overview.recovery.lag, numeric: true, cell: (table) => formatDuration(table.lag_ms) },
            { id: 'rows', header: t.rows, numeric: true, secondary: true, cell: (table) => formatCount(table.rows) },
            {
              id: 'dead',
              header: t.deadLetters,
              numeric: true,
              secondary: true,
              cell: (table) => formatCount(table.dead_letters),
            },
          ]}
        />
      )}
    </Card>
  );
}
