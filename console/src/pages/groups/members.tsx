// A group's members and their assignments.
import { Users } from 'lucide';
import type { Schema } from '../../api';
import { common, formatCount, useList } from '../../lib';
import { type Column, Empty, Facts, FilterBox, Table, Toolbar } from '../../ui';
import { abridge, type Group } from './labels';
import { inFlightColumns } from './offsets';
import { t } from './text';

type Member = Schema<'GroupMember'>;

/** Java writes an address as `/10.0.0.1`. */
const hostOf = (member: Member) => member.host.replace(/^\//, '');

const listOf = (items: readonly string[] = [], most?: number) =>
  items.length ? abridge(items, items.length, most) : <span class="muted">{common.none}</span>;

function Details({ member }: { member: Member }) {
  const { id, instance, epoch, tasks, partitions } = member;
  return (
    <Facts
      items={[
        [
          t.memberId,
          <span key="id" class="mono">
            {id}
          </span>,
        ],
        instance != null && [t.instance, instance],
        [t.host, hostOf(member)],
        epoch != null && [t.epoch, epoch],
        tasks && [t.process, tasks.process],
        tasks && [t.activeTasks, listOf(tasks.active, Infinity)],
        tasks && [t.standbyTasks, listOf(tasks.standby, Infinity)],
        tasks && [t.warmupTasks, listOf(tasks.warmup, Infinity)],
        [t.partitions, listOf(partitions, Infinity)],
      ]}
    />
  );
}

const TASKS: Column<Member>[] = [
  {
    id: 'active',
    header: t.activeTasks,
    wrap: true,
    sortBy: (row) => row.tasks?.active.length,
    cell: (row) => listOf(row.tasks?.active),
  },
  { id: 'standby', header: t.standbyTasks, wrap: true, secondary: true, cell: (row) => listOf(row.tasks?.standby) },
];

const ASSIGNMENT: Column<Member>[] = [
  {
    id: 'assignment',
    header: t.assignment,
    wrap: true,
    sortBy: (row) => row.partitions.length,
    cell: (row) => listOf(row.partitions),
  },
];

const LAG: Column<Member>[] = [
  { id: 'lag', header: t.lag, numeric: true, sortBy: (row) => row.lag, cell: (row) => formatCount(row.lag) },
];

export function Members({ group }: { group: Group }) {
  const list = useList({ sort: 'client' });
  const search = list.search.toLowerCase();
  const matches = (row: Member) =>
    [row.id, row.client, row.host, row.instance, ...row.partitions].some((text) =>
      text?.toLowerCase().includes(search),
    );
  const none = (
    <Empty icon={Users} title={t.noMembers}>
      {t.noMembersHint}
    </Empty>
  );
  return (
    <>
      {group.members.length > 0 && (
        <Toolbar>
          <FilterBox label={t.filterMembers} value={list.search} onChange={list.setSearch} />
        </Toolbar>
      )}
      <Table
        label={t.members}
        rows={group.members.filter(matches)}
        rowKey={(row) => row.id}
        list={list}
        empty={group.members.length ? <Empty title={common.noMatches} /> : none}
        expand={(member) => <Details member={member} />}
        columns={[
          { id: 'client', header: t.client, sortBy: (row) => row.client, cell: (row) => row.client || row.id },
          { id: 'host', header: t.host, secondary: true, sortBy: hostOf, cell: hostOf },
          ...(group.type === 'streams' ? TASKS : ASSIGNMENT),
          ...(group.type === 'share' ? inFlightColumns<Member>() : LAG),
        ]}
      />
    </>
  );
}
