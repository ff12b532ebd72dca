// The Partitions tab: leaders, replicas, offsets and sizes.
import { Eraser } from 'lucide';
import type { Schema } from '../../api';
import { common, formatBytes, formatCount, href, type ListState } from '../../lib';
import { Badge, ChangeButton, CopyButton, Link, Row, Table } from '../../ui';
import { t } from './text';

type Partition = Schema<'TopicPartitionRow'>;

function Replicas({ row }: { row: Partition }) {
  return (
    <span class="topics-replicas">
      {row.replicas.map((node, at) => {
        const follower = row.in_sync.includes(node) ? 'follower' : 'behind';
        const state = node === row.leader ? 'leader' : row.offline.includes(node) ? 'offline' : follower;
        const size = row.replica_bytes[at];
        const label = t.replica(node, t.replicaStates[state]) + (size == null ? '' : `, ${formatBytes(size)}`);
        return (
          <a
            key={node}
            class={`topics-replica topics-${state}`}
            href={href(['nodes', node])}
            title={label}
            aria-label={label}
          >
            {node}
          </a>
        );
      })}
    </span>
  );
}

function Status({ row, minInSync }: { row: Partition; minInSync: number }) {
  if (row.leader < 0) return <Badge tone="bad">{t.offline}</Badge>;
  if (row.is_damaged) return <Badge tone="bad">{t.damaged}</Badge>;
  if (row.in_sync.length >= row.replicas.length) return <Badge tone="good">{t.allInSync}</Badge>;
  return row.in_sync.length < minInSync ? (
    <Badge tone="bad">{t.underMinIsr}</Badge>
  ) : (
    <Badge tone="warn">{t.underReplicated}</Badge>
  );
}

interface PartitionsProps {
  page: Schema<'TopicPage'>;
  list: ListState;
  onDeleteRecords: (partition: number) => void;
}

export function PartitionsTab({ page, list, onDeleteRecords }: PartitionsProps) {
  const number = { numeric: true, secondary: true };
  const minInSync = page.summary.min_in_sync ?? 1;
  const erase = ({ partition }: Partition) => (
    <ChangeButton
      small
      kind="ghost"
      icon={Eraser}
      label={`${t.deleteRecords}: ${t.partition} ${partition}`}
      onClick={() => onDeleteRecords(partition)}
    />
  );
  return (
    <>
      <Table
        label={t.partitions}
        rows={page.partitions}
        rowKey={(row) => row.partition}
        list={list}
        total={page.all}
        columns={[
          {
            id: 'partition',
            header: t.partition,
            numeric: true,
            sortable: true,
            cell: ({ partition }) => (
              <Link to={['topics', page.name, 'records']} query={{ partition }}>
                {partition}
              </Link>
            ),
          },
          {
            id: 'status',
            header: t.health,
            sortable: true,
            secondary: true,
            cell: (row) => <Status row={row} minInSync={minInSync} />,
          },
          {
            id: 'leader',
            header: t.leader,
            sortable: true,
            secondary: true,
            cell: (row) => (row.leader < 0 ? common.none : row.leader),
          },
          { id: 'replicas', header: t.replicas, cell: (row) => <Replicas row={row} /> },
          { id: 'isr', header: t.isr, secondary: true, cell: (row) => row.in_sync.join(', ') },
          { id: 'epoch', header: t.leaderEpoch, ...number, cell: (row) => row.leader_epoch },
          { id: 'start', header: t.startOffset, ...number, cell: (row) => formatCount(row.first_offset) },
          { id: 'end', header: t.endOffset, ...number, cell: (row) => formatCount(row.next_offset) },
          { id: 'records', header: t.records, numeric: true, sortable: true, cell: (row) => formatCount(row.records) },
          { id: 'size', header: t.size, numeric: true, sortable: true, cell: (row) => formatBytes(row.size_bytes) },
          !page.is_internal && { id: 'actions', header: common.actions, actions: true, secondary: true, cell: erase },
        ]}
      />
      <Row>
        <span class="muted small">
          {t.topicId} <span class="mono">{page.id}</span>
        </span>
        <CopyButton text={page.id} label={`${common.copy}: ${t.topicId}`} />
      </Row>
    </>
  );
}
