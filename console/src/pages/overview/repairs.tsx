// The last repairs of damaged replicas. A cluster without any shows nothing.
import type { Schema } from '../../api';
import { formatTime } from '../../lib';
import { Badge, Card, Link, Table } from '../../ui';
import { t as overview } from './text';

const t = overview.repairs;

export function Repairs({ repairs }: { repairs: Schema<'EndedRepair'>[] }) {
  if (repairs.length === 0) return null;
  return (
    <Card title={t.title} description={t.note} flush>
      <Table
        label={t.title}
        rows={repairs.toSorted((a, b) => Number(b.has_lost_records) - Number(a.has_lost_records))}
        rowKey={(row) => `${row.node} ${row.topic}-${row.partition} ${row.time_ms}`}
        pageSize={5}
        columns={[
          {
            id: 'partition',
            header: t.partition,
            cell: ({ topic, partition }) => <Link to={['topics', topic, 'partitions']}>{`${topic}-${partition}`}</Link>,
          },
          { id: 'node', header: t.broker, numeric: true, cell: (row) => row.node },
          { id: 'time', header: overview.time, secondary: true, cell: (row) => formatTime(row.time_ms) },
          {
            id: 'outcome',
            header: t.outcome,
            cell: (row) =>
              row.has_lost_records ? <Badge tone="bad">{t.lost}</Badge> : <Badge tone="good">{t.repaired}</Badge>,
          },
        ]}
      />
    </Card>
  );
}
