// A group's lag by topic and by partition.
import { RotateCcw, Trash2, TriangleAlert } from 'lucide';
import type { Schema } from '../../api';
import { common, formatCount, formatDuration, useList } from '../../lib';
import { Card, ChangeButton, type Column, Empty, FilterBox, Icon, Link, Table } from '../../ui';
import { recordQuery } from '../records/view';
import { combine, formatAge, type Group, sum } from './labels';
import type { Selection } from './reset';
import { t } from './text';

type Partition = Schema<'GroupPartition'>;

interface Props {
  group: Group;
  onReset: (selected: Selection) => void;
  onDelete: (topic: string) => void;
}

/** The columns about the unacknowledged records of a share group's partition or member. */
export const inFlightColumns = <T extends Pick<Partition, 'in_flight' | 'held_ms' | 'deliveries'>>(): Column<T>[] => [
  {
    id: 'in_flight',
    header: t.inFlight,
    numeric: true,
    sortBy: (row) => row.in_flight,
    cell: (row) => formatCount(row.in_flight),
  },
  {
    id: 'held',
    header: t.held,
    numeric: true,
    secondary: true,
    sortBy: (row) => row.held_ms,
    cell: (row) => formatDuration(row.in_flight ? row.held_ms : null),
  },
  {
    id: 'deliveries',
    header: t.deliveries,
    numeric: true,
    secondary: true,
    sortBy: (row) => row.deliveries,
    cell: (row) => formatCount(row.in_flight ? row.deliveries : null),
  },
];

const lagColumns = <T extends Pick<Partition, 'lag' | 'lag_seconds'>>(): Column<T>[] => [
  { id: 'lag', header: t.lag, numeric: true, sortBy: (row) => row.lag, cell: (row) => formatCount(row.lag) },
  {
    id: 'age',
    header: t.timeLag,
    numeric: true,
    secondary: true,
    sortBy: (row) => row.lag_seconds,
    cell: (row) => formatAge(row.lag_seconds),
  },
];

function totals(partitions: readonly Partition[]) {
  const topics = new Map<string, Partition[]>();
  for (const row of partitions) topics.get(row.topic)?.push(row) ?? topics.set(row.topic, [row]);
  return [...topics].map(([topic, rows]) => ({
    topic,
    partitions: rows.length,
    lag: sum(rows.map((row) => row.lag)),
    lag_seconds: combine(
      rows.map((row) => row.lag_seconds),
      Math.max,
    ),
  }));
}

function ByTopic({ group, onReset, onDelete }: Props) {
  const rows = totals(group.partitions);
  return (
    <Card title={t.byTopic} flush>
      <Table
        label={t.byTopic}
        rows={rows}
        rowKey={(row) => row.topic}
        pageSize={10}
        defaultSort={{ sort: 'topic' }}
        columns={[
          {
            id: 'topic',
            header: t.topic,
            sortBy: (row) => row.topic,
            cell: (row) => <Link to={['topics', row.topic]}>{row.topic}</Link>,
          },
          {
            id: 'partitions',
            header: t.partitions,
            numeric: true,
            secondary: true,
            sortBy: (row) => row.partitions,
            cell: (row) => formatCount(row.partitions),
          },
          ...lagColumns<(typeof rows)[number]>(),
          {
            id: 'actions',
            header: common.actions,
            actions: true,
            cell: ({ topic }) => (
              <>
                <ChangeButton
                  small
                  kind="ghost"
                  icon={RotateCcw}
                  label={t.resetOf(topic)}
                  onClick={() => onReset({ topic })}
                />
                <ChangeButton
                  small
                  kind="ghost"
                  icon={Trash2}
                  label={t.deleteOffsetsOf(topic)}
                  onClick={() => onDelete(topic)}
                />
              </>
            ),
          },
        ]}
      />
    </Card>
  );
}

function Committed({ topic, partition, committed, first_offset: first, next_offset: next }: Partition) {
  const isOutside = committed != null && (committed < (first ?? committed) || committed > (next ?? committed));
  if (committed == null || committed === next) return <>{formatCount(committed)}</>;
  if (!isOutside) {
    return (
      <Link to={['topics', topic, 'records']} query={recordQuery(partition, committed)}>
        {formatCount(committed)}
      </Link>
    );
  }
  return (
    <span class="text-bad groups-outside">
      <Icon icon={TriangleAlert} label={t.outsideLog} /> {formatCount(committed)}
    </span>
  );
}

function ByPartition({ group, onReset }: Props) {
  const list = useList({ sort: 'topic' });
  const isShare = group.type === 'share';
  const members = new Map(group.members.map((member) => [member.id, member]));
  const memberOf = (row: Partition) => members.get(row.member ?? '');
  const search = list.search.toLowerCase();
  const matches = (row: Partition) =>
    [row.topic, row.member, memberOf(row)?.client, memberOf(row)?.host].some((text) =>
      text?.toLowerCase().includes(search),
    );
  const owner = (row: Partition) => {
    const member = memberOf(row);
    if (!member) return <span class="muted">{common.none}</span>;
    const to = ['groups', group.name, 'members'];
    if (row.owners > 1) return <Link to={to}>{t.memberCount(row.owners)}</Link>;
    return (
      <Link to={to} query={{ search: member.id }}>
        {member.client || member.id}
      </Link>
    );
  };
  const nameOf = (row: Partition) => `${row.topic}-${row.partition}`;
  return (
    <Card
      title={t.byPartition}
      flush
      actions={<FilterBox label={t.filterPartitions} value={list.search} onChange={list.setSearch} />}
    >
      <Table
        label={t.byPartition}
        rows={group.partitions.filter(matches)}
        rowKey={nameOf}
        list={list}
        empty={<Empty title={common.noMatches} />}
        columns={[
          { id: 'topic', header: t.topic, sortBy: (row) => row.topic, cell: (row) => row.topic },
          {
            id: 'partition',
            header: t.partition,
            numeric: true,
            sortBy: (row) => row.partition,
            cell: (row) => row.partition,
          },
          {
            id: 'member',
            header: t.member,
            secondary: true,
            wrap: true,
            sortBy: (row) => memberOf(row)?.client,
            cell: owner,
          },
          !isShare && {
            id: 'first',
            header: t.logStart,
            numeric: true,
            secondary: true,
            cell: (row) => formatCount(row.first_offset),
          },
          {
            id: 'committed',
            header: isShare ? t.startOffset : t.committed,
            numeric: true,
            secondary: true,
            sortBy: (row) => row.committed,
            cell: (row) => <Committed {...row} />,
          },
          {
            id: 'next',
            header: t.logEnd,
            numeric: true,
            secondary: true,
            cell: (row) => formatCount(row.next_offset),
          },
          ...(isShare ? inFlightColumns<Partition>() : []),
          ...lagColumns<Partition>(),
          {
            id: 'actions',
            header: common.actions,
            actions: true,
            cell: (row) => (
              <ChangeButton
                small
                kind="ghost"
                icon={RotateCcw}
                label={t.resetOf(nameOf(row))}
                onClick={() => onReset(row)}
              />
            ),
          },
        ]}
      />
    </Card>
  );
}

export function Offsets(props: Props) {
  if (props.group.partitions.length === 0) {
    return (
      <Card>
        <Empty title={t.noOffsets}>{t.noOffsetsHint}</Empty>
      </Card>
    );
  }
  return (
    <>
      <ByTopic {...props} />
      <ByPartition {...props} />
    </>
  );
}
