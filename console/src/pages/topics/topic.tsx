// The page of one topic: its summary, its actions and its tabs.
import { Eraser, Plus, Trash2 } from 'lucide';
import { useRef, useState } from 'preact/hooks';
import { useQuery } from '../../api';
import { common, formatByteRate, formatCount, formatRate, useList } from '../../lib';
import { Badge, Empty, ErrorState, Loaded, Menu, Page, Stat, Stats, Tabs } from '../../ui';
import { ConfigTable } from '../configs';
import { RecordsTab } from '../records';
import { AddPartitionsDialog, DeleteRecordsDialog, DeleteTopicDialog } from './dialogs';
import { GroupsTab } from './groups';
import { formatRetention, formatSize, Gaps, Health, orderOf, ReadOnlyMark, type SortOf, type Summary } from './labels';
import { PartitionsTab } from './partitions';
import { ProducersTab } from './producers';
import { t } from './text';
import { formatRemoteSize, TierMark, TierTab } from './tier';

const TABS = {
  records: t.records,
  partitions: t.partitions,
  groups: t.groups,
  producers: t.producers,
  configs: t.configuration,
  tier: t.tier.title,
};

function Numbers({ topic }: { topic?: Summary }) {
  // The hints keep their line while they are unknown, so that the tabs do not move.
  const blank = '\u00a0';
  const rate = topic?.rate;
  const retention = topic && formatRetention(topic);
  return (
    <Stats>
      <Stat label={t.records} value={formatCount(topic?.records)} hint={t.recordsHint} />
      <Stat
        label={t.sizeOnDisk}
        value={topic ? formatSize(topic) : '–'}
        hint={topic?.is_size_partial ? t.partialSize : t.allReplicas}
      />
      {topic?.is_tiered && (
        <Stat
          label={t.tier.remoteSize}
          value={formatRemoteSize(topic)}
          hint={topic.tier ? t.tier.segments(formatCount(topic.tier.remote_segments)) : blank}
        />
      )}
      <Stat
        label={t.recordsIn}
        value={formatRate(rate?.records_in)}
        hint={
          rate?.bytes_in == null ? blank : t.byteRates(formatByteRate(rate.bytes_in), formatByteRate(rate.bytes_out))
        }
      />
      <Stat
        label={t.partitions}
        value={formatCount(topic?.partitions)}
        hint={topic ? t.replication(topic.replication_factor, topic.min_in_sync) : blank}
      />
      <Stat
        label={t.cleanupPolicy}
        value={topic?.cleanup_policy || '–'}
        hint={retention ? t.retains(retention) : blank}
      />
    </Stats>
  );
}

type Action = { kind: 'grow' | 'delete' } | { kind: 'erase'; partition?: number };

export function TopicPage({ topic, tab }: { topic: string; tab: string }) {
  const list = useList<SortOf<'/api/topics/{topic}'>>({ sort: 'partition', limit: 100 });
  const { sort, offset, limit } = list;
  const paging = tab === 'partitions' || tab === 'tier' ? { sort, offset, limit, order: orderOf(list) } : { limit };
  const query = useQuery('/api/topics/{topic}', { topic, ...paging }, { keepPrevious: true });
  const { data, error } = query;
  const summary = data?.summary;
  const [action, setAction] = useState<Action>();
  // The Records tab does not refresh by itself, so it is mounted again after records are deleted.
  const [deletions, setDeletions] = useState(0);
  // An open dialog outlives a failed refresh.
  const partitions = useRef(0);
  partitions.current = data?.all ?? partitions.current;
  const dialog = { topic, onClose: () => setAction(undefined) };
  const isMissing = error?.status === 404;

  const menu = (
    <Menu
      label={common.actions}
      items={[
        { label: t.addPartitions, icon: Plus, change: true, onSelect: () => setAction({ kind: 'grow' }) },
        {
          label: t.deleteRecords,
          icon: Eraser,
          change: true,
          danger: true,
          onSelect: () => setAction({ kind: 'erase' }),
        },
        {
          label: t.deleteTopic,
          icon: Trash2,
          change: true,
          danger: true,
          onSelect: () => setAction({ kind: 'delete' }),
        },
      ]}
    />
  );
  const badges = summary && (
    <>
      <Health topic={summary} />
      {summary.is_internal && <Badge>{t.internal}</Badge>}
      <TierMark topic={summary} />
      <ReadOnlyMark topic={summary} />
    </>
  );
  const tabs = Object.entries(TABS).filter(([id]) => id !== 'tier' || id === tab || summary?.is_tiered);
  const body = (
    <>
      <Numbers topic={summary} />
      {data && <Gaps gaps={data.gaps} missing_rates={data.missing_rates} />}
      <Tabs
        label={t.sections}
        current={tab}
        tabs={tabs.map(([id, label]) => ({ id, label, to: ['topics', topic, id] }))}
      />
      {tab === 'records' && <RecordsTab key={deletions} topic={topic} />}
      {tab === 'partitions' && (
        <Loaded query={query}>
          {(page) => (
            <PartitionsTab
              page={page}
              list={list}
              onDeleteRecords={(partition) => setAction({ kind: 'erase', partition })}
            />
          )}
        </Loaded>
      )}
      {tab === 'groups' && <GroupsTab topic={topic} />}
      {tab === 'producers' && <ProducersTab topic={topic} />}
      {tab === 'configs' && <ConfigTable kind="topic" name={topic} />}
      {tab === 'tier' && <Loaded query={query}>{(page) => <TierTab page={page} list={list} />}</Loaded>}
      {!Object.hasOwn(TABS, tab) && <Empty title={t.noTab} />}
    </>
  );
  return (
    <Page
      title={topic}
      parents={[{ label: t.topics, to: ['topics'] }]}
      badges={!error && badges}
      actions={data && !data.is_internal && !isMissing && menu}
    >
      {isMissing ? <ErrorState error={error} onRetry={query.refresh} /> : body}
      {action?.kind === 'grow' && <AddPartitionsDialog {...dialog} partitions={partitions.current} />}
      {action?.kind === 'erase' && (
        <DeleteRecordsDialog
          {...dialog}
          partitions={partitions.current}
          partition={action.partition}
          onDone={() => setDeletions(deletions + 1)}
        />
      )}
      {action?.kind === 'delete' && <DeleteTopicDialog {...dialog} />}
    </Page>
  );
}
