// The list of topics, which the server filters, sorts and pages.
import { Layers, Plus } from 'lucide';
import { useState } from 'preact/hooks';
import { useQuery } from '../../api';
import { common, formatByteRate, formatCount, formatRate, useList, useParam } from '../../lib';
import {
  Badge,
  ChangeButton,
  Checkbox,
  type Column,
  Empty,
  FilterBox,
  Link,
  Loaded,
  Page,
  Row,
  Stat,
  Stats,
  Table,
  Toolbar,
} from '../../ui';
import { CreateDialog } from './create';
import { formatRetention, formatSize, Gaps, Health, orderOf, ReadOnlyMark, type SortOf, type Summary } from './labels';
import { t } from './text';
import { formatRemoteSize, TierMark } from './tier';

/** Idle topics recede, so that the busy ones stand out. */
const rate = (perSecond: number | null | undefined, format: typeof formatRate) => (
  <span class={perSecond ? undefined : 'muted'}>{format(perSecond)}</span>
);

const number = { numeric: true, secondary: true };

const COLUMNS: (Column<Summary> & { id: SortOf<'/api/topics'> })[] = [
  {
    id: 'name',
    header: t.topic,
    cell: (topic) => (
      <Row>
        <Link to={['topics', topic.name]}>{topic.name}</Link>
        {topic.is_internal && <Badge>{t.internal}</Badge>}
        <TierMark topic={topic} />
        <ReadOnlyMark topic={topic} />
      </Row>
    ),
  },
  { id: 'status', header: t.health, cell: (topic) => <Health topic={topic} /> },
  {
    id: 'cleanup_policy',
    header: t.policy,
    secondary: true,
    cell: (topic) => (
      <>
        {topic.cleanup_policy ?? '–'} <span class="muted small">{formatRetention(topic)}</span>
      </>
    ),
  },
  { id: 'partitions', header: t.partitions, ...number, cell: (topic) => formatCount(topic.partitions) },
  { id: 'replication_factor', header: t.replicas, ...number, cell: (topic) => topic.replication_factor },
  { id: 'records', header: t.records, ...number, cell: (topic) => formatCount(topic.records) },
  { id: 'size', header: t.size, numeric: true, cell: formatSize },
  { id: 'remote_size', header: t.tier.remoteSize, ...number, cell: formatRemoteSize },
  { id: 'records_in', header: t.recordsIn, ...number, cell: (topic) => rate(topic.rate?.records_in, formatRate) },
  { id: 'bytes_in', header: t.bytesIn, ...number, cell: (topic) => rate(topic.rate?.bytes_in, formatByteRate) },
  { id: 'bytes_out', header: t.bytesOut, ...number, cell: (topic) => rate(topic.rate?.bytes_out, formatByteRate) },
];

export function TopicList() {
  const list = useList<SortOf<'/api/topics'>>({ sort: 'name' });
  const [internal, setInternal] = useParam('internal');
  const [isCreating, setCreating] = useState(false);
  const { search, sort, offset, limit } = list;
  const query = useQuery(
    '/api/topics',
    { search, internal, sort, order: orderOf(list), offset, limit },
    { keepPrevious: true },
  );
  const { data } = query;
  // The first click on the health column puts the worst topics first.
  const setSort = (by: string, descending: boolean) => list.setSort(by, descending || (by === 'status' && by !== sort));
  const showsRemote = sort === 'remote_size' || data?.topics.some((topic) => topic.is_tiered);
  const columns = COLUMNS.filter(({ id }) => showsRemote || id !== 'remote_size');
  const none = (
    <Empty icon={Layers} title={t.none}>
      {t.noneHint}
    </Empty>
  );
  return (
    <Page
      title={t.topics}
      actions={
        <ChangeButton kind="primary" icon={Plus} onClick={() => setCreating(true)}>
          {t.create}
        </ChangeButton>
      }
    >
      <Stats>
        <Stat label={t.topics} value={formatCount(data?.all)} />
        <Stat label={t.partitions} value={formatCount(data?.partitions)} />
        <Stat
          label={t.unhealthyTopics}
          value={formatCount(data?.unhealthy)}
          tone={data?.unhealthy ? 'warn' : undefined}
        />
      </Stats>
      <Toolbar>
        <FilterBox label={t.filter} value={search} onChange={list.setSearch} />
        <Checkbox label={t.showInternal} checked={!!internal} onChange={(on) => setInternal(on ? 'yes' : '')} />
      </Toolbar>
      <Loaded query={query}>
        {({ all, topics, gaps, missing_rates }) => (
          <>
            <Gaps gaps={gaps} missing_rates={missing_rates} />
            <Table
              label={t.topics}
              rows={topics}
              rowKey={(topic) => topic.name}
              list={{ ...list, setSort }}
              total={all}
              empty={search ? <Empty title={common.noMatches} /> : none}
              columns={columns.map((column) => ({ ...column, sortable: true }))}
            />
          </>
        )}
      </Loaded>
      {isCreating && <CreateDialog onClose={() => setCreating(false)} />}
    </Page>
  );
}
