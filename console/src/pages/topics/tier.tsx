// The Tiered storage tab: local and remote offsets, sizes and the upload lag.
import { Cloud } from 'lucide';
import type { ComponentChildren } from 'preact';
import type { Schema } from '../../api';
import { common, formatBytes, formatCount, formatDuration, type ListState } from '../../lib';
import { Badge, Card, Empty, Facts, Icon, Link, Notice, Table } from '../../ui';
import type { Summary } from './labels';
import { t } from './text';

type Tier = Schema<'TopicPartitionTier'>;

export function TierMark({ topic: { is_tiered, tier } }: { topic: Summary }) {
  if (!is_tiered) return null;
  return (
    <Badge tone={tier?.error ? 'warn' : 'info'} title={tier?.error ?? tier?.store}>
      <Icon icon={Cloud} />
      {tier?.error ? t.tier.failingMark : t.tier.mark}
    </Badge>
  );
}

export const formatRemoteSize = ({ tier }: Summary) => (tier?.is_partial ? '≥ ' : '') + formatBytes(tier?.remote_bytes);

function formatLag({ lag_segments, lag_bytes, lag_ms }: Tier | Schema<'TopicTier'>) {
  if (lag_segments === 0) return t.tier.upToDate;
  return lag_ms > 0 ? t.tier.waiting(formatBytes(lag_bytes), formatDuration(lag_ms)) : formatBytes(lag_bytes);
}

export function TierTab({ page, list }: { page: Schema<'TopicPage'>; list: ListState }) {
  const { is_tiered, tier } = page.summary;
  if (is_tiered === false)
    return (
      <Empty icon={Cloud} title={t.tier.off}>
        {t.tier.offHint}
      </Empty>
    );
  const column = (id: string, header: string, cell: (tier: Tier, partition: number) => ComponentChildren) => ({
    id,
    header,
    numeric: true,
    cell: (row: Schema<'TopicPartitionRow'>) => (row.tier ? cell(row.tier, row.partition) : '–'),
  });
  /** Links to the records from `from` up to, but not including, `end`. */
  const offsets = (partition: number, from: number, end: number) =>
    BigInt(end) > BigInt(from) ? (
      <Link to={['topics', page.name, 'records']} query={{ partition, from }}>
        {formatCount(from)} – {formatCount(BigInt(end) - 1n)}
      </Link>
    ) : (
      <span class="muted">{common.none}</span>
    );
  return (
    <>
      {tier?.error && (
        <Notice tone="warn" title={t.tier.failing(formatCount(tier.failing))}>
          {tier.error}
        </Notice>
      )}
      {tier && (
        <Card title={t.tier.title} description={t.tier.explanation}>
          <Facts
            items={[
              [
                t.tier.store,
                <span key="store" class="mono">
                  {tier.store}
                </span>,
              ],
              [t.tier.localSize, (tier.is_partial ? '≥ ' : '') + t.tier.onLeaders(formatBytes(tier.local_bytes))],
              [t.tier.lag, formatLag(tier)],
            ]}
          />
        </Card>
      )}
      <Table
        label={t.tier.title}
        rows={page.partitions}
        rowKey={(row) => row.partition}
        list={list}
        total={page.all}
        columns={[
          { id: 'partition', header: t.partition, numeric: true, sortable: true, cell: (row) => row.partition },
          {
            ...column('remote', t.tier.remoteOffsets, (it, at) =>
              offsets(at, it.log_start_offset, it.uploaded_end_offset),
            ),
            secondary: true,
          },
          { ...column('remote_size', t.tier.remoteSize, (it) => formatBytes(it.remote_bytes)), sortable: true },
          { ...column('segments', t.tier.remoteSegments, (it) => formatCount(it.remote_segments)), secondary: true },
          {
            ...column('local', t.tier.localOffsets, (it, at) => offsets(at, it.local_start_offset, it.log_end_offset)),
            secondary: true,
          },
          { ...column('local_size', t.tier.localSize, (it) => formatBytes(it.local_bytes)), secondary: true },
          { ...column('upload_lag', t.tier.lag, formatLag), sortable: true, wrap: true },
          !!tier?.error && {
            id: 'error',
            header: t.tier.failingMark,
            secondary: true,
            wrap: true,
            cell: (row) => <span class="small">{row.tier?.error}</span>,
          },
        ]}
      />
    </>
  );
}
