// The Groups tab: the groups that read a topic, with their lag in it.
import { Users } from 'lucide';
import { useQuery } from '../../api';
import { formatCount, useList } from '../../lib';
import { Empty, Link, Loaded, Table } from '../../ui';
import { formatAge, groupLabel, Incomplete, StateBadge, TypeBadge } from '../groups/labels';
import type { SortOf } from './labels';
import { t } from './text';

export function GroupsTab({ topic }: { topic: string }) {
  const list = useList<SortOf<'/api/groups'>>({ sort: 'lag', descending: true });
  const { sort, descending, offset, limit } = list;
  const query = useQuery('/api/groups', { topic, sort, descending, offset, limit }, { keepPrevious: true });
  const number = { numeric: true, sortable: true };
  return (
    <Loaded query={query}>
      {({ all, groups, notices }) => (
        <>
          <Incomplete notices={notices} />
          <Table
            label={t.groups}
            rows={groups}
            rowKey={(row) => row.name}
            list={list}
            total={all}
            empty={
              <Empty icon={Users} title={t.noGroups}>
                {t.noGroupsHint}
              </Empty>
            }
            columns={[
              {
                id: 'name',
                header: t.group,
                sortable: true,
                cell: (row) => <Link to={['groups', row.name]}>{groupLabel(row.name)}</Link>,
              },
              {
                id: 'type',
                header: t.type,
                sortable: true,
                secondary: true,
                cell: (row) => <TypeBadge type={row.type} />,
              },
              { id: 'state', header: t.state, sortable: true, cell: (row) => <StateBadge state={row.state} /> },
              { id: 'members', header: t.members, ...number, secondary: true, cell: (row) => formatCount(row.members) },
              {
                id: 'lag',
                header: t.lag,
                ...number,
                cell: (row) => formatCount(row.most_lag == null ? null : row.lag),
              },
              {
                id: 'lag_seconds',
                header: t.timeLag,
                ...number,
                secondary: true,
                cell: (row) => formatAge(row.lag_seconds),
              },
            ]}
          />
        </>
      )}
    </Loaded>
  );
}
