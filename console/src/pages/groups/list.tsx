// The list of groups, which the server filters, sorts and pages.
import { Users } from 'lucide';
import { type GetParams, useQuery } from '../../api';
import { common, formatCount, useList, useParam } from '../../lib';
import { Empty, FilterBox, Link, Loaded, Page, Select, Table, Toolbar } from '../../ui';
import { formatAge, groupLabel, Incomplete, REBALANCING, StateBadge, TypeBadge } from './labels';
import { t } from './text';

const TOPICS_SHOWN = 2;

const asOption = (value: string) => ({ value, label: value });

const TYPES = [{ value: '', label: t.allTypes }, ...['classic', 'consumer', 'share', 'streams'].map(asOption)];

const STATES = [
  { value: '', label: t.allStates },
  ...['Stable', 'Empty', 'NotReady'].map(asOption),
  { value: 'rebalancing', label: t.rebalancing },
];

function Topics({ topics }: { topics: readonly string[] }) {
  return (
    <span class="groups-topics">
      {topics.slice(0, TOPICS_SHOWN).map((topic) => (
        <Link key={topic} to={['topics', topic]}>
          {topic}
        </Link>
      ))}
      {topics.length > TOPICS_SHOWN && <span class="muted nowrap">{t.more(topics.length - TOPICS_SHOWN)}</span>}
    </span>
  );
}

export function GroupList() {
  const list = useList<NonNullable<GetParams<'/api/groups'>['sort']>>({ sort: 'name' });
  const [type, setType] = useParam('type');
  const [state, setState] = useParam('state');
  const { search, sort, descending, offset, limit } = list;
  const filters = { search, type, state: state === 'rebalancing' ? REBALANCING.join() : state };
  const query = useQuery('/api/groups', { ...filters, sort, descending, offset, limit }, { keepPrevious: true });
  const none = (
    <Empty icon={Users} title={t.none}>
      {t.noneHint}
    </Empty>
  );
  return (
    <Page title={t.groups}>
      <Toolbar>
        <FilterBox label={t.filter} value={search} onChange={list.setSearch} />
        <Select label={t.type} hideLabel value={type} onChange={setType} options={TYPES} />
        <Select label={t.state} hideLabel value={state} onChange={setState} options={STATES} />
      </Toolbar>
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
              empty={search || type || state || notices.length ? <Empty title={common.noMatches} /> : none}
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
                {
                  id: 'topics',
                  header: t.topics,
                  sortable: true,
                  secondary: true,
                  wrap: true,
                  cell: (row) => <Topics topics={row.topics} />,
                },
                {
                  id: 'members',
                  header: t.members,
                  sortable: true,
                  secondary: true,
                  numeric: true,
                  cell: (row) => formatCount(row.members),
                },
                {
                  id: 'lag',
                  header: t.lag,
                  sortable: true,
                  numeric: true,
                  cell: (row) => formatCount(row.most_lag == null ? null : row.lag),
                },
                {
                  id: 'lag_seconds',
                  header: t.timeLag,
                  sortable: true,
                  secondary: true,
                  numeric: true,
                  cell: (row) => formatAge(row.lag_seconds),
                },
              ]}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}
