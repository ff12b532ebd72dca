// The badges, numbers and notices that the topic pages share.
import type { GetParams, Schema } from '../../api';
import { formatBytes, formatCount, formatDuration } from '../../lib';
import { Badge, Notice } from '../../ui';
import { t } from './text';

export type Summary = Schema<'TopicRow'>;

/** The columns by which the server sorts a list. */
export type SortOf<P extends '/api/topics' | '/api/topics/{topic}' | '/api/groups'> =
  GetParams<P> extends { sort?: infer Sort } ? Sort & string : never;

export const orderOf = ({ descending }: { descending: boolean }): 'asc' | 'desc' => (descending ? 'desc' : 'asc');

/** Shows the worst state of a topic's partitions, and how many are in it. */
export function Health({ topic }: { topic: Summary }) {
  const states = [
    [topic.offline, t.offline, 'bad'],
    [topic.damaged, t.damaged, 'bad'],
    [topic.under_min_isr, t.underMinIsr, 'bad'],
    [topic.under_replicated, t.underReplicated, 'warn'],
  ] as const;
  const worst = states.find(([count]) => count > 0);
  if (!worst) return <Badge tone="good">{t.allInSync}</Badge>;
  return <Badge tone={worst[2]}>{t.affected(worst[1], formatCount(worst[0]))}</Badge>;
}

/** Marks a topic that a restore or a mirror writes. */
export function ReadOnlyMark({ topic: { import_state } }: { topic: Summary }) {
  if (import_state == null) return null;
  const mirror = /^\w+\/mirror\.([^/]+)\//.exec(import_state)?.[1];
  return (
    <Badge tone="info" title={mirror ? t.ownedByMirror(mirror) : t.ownedByRestore}>
      {t.readOnly}
    </Badge>
  );
}

export const formatSize = (topic: Summary) => (topic.is_size_partial ? '≥ ' : '') + formatBytes(topic.size_bytes);

/** Returns the limits at which records are deleted, or nothing if the policy does not delete by them. */
export function formatRetention({ cleanup_policy, retention_ms, retention_bytes }: Summary): string | undefined {
  if (!cleanup_policy?.includes('delete') || retention_ms == null) return undefined;
  const limits = [
    Number.isSafeInteger(retention_ms) && retention_ms >= 0 && formatDuration(retention_ms),
    retention_bytes != null && retention_bytes >= 0 && t.perPartition(formatBytes(Number(retention_bytes))),
  ];
  return limits.filter(Boolean).join(', ') || t.unlimited;
}

interface GapsProps {
  gaps: readonly Schema<'TopicGap'>[];
  missing_rates?: readonly Schema<'MissingNode'>[];
}

/** Explains why values are missing. */
export function Gaps({ gaps, missing_rates = [] }: GapsProps) {
  const all = [...gaps, ...missing_rates.map((gap) => ({ ...gap, data: 'rates' as const }))];
  const lines = all.map(({ data, reason, node, detail }) => {
    if (reason === 'denied') return t.denied[data];
    if (reason === 'unsupported')
      return t.notReported(missing_rates.flatMap((it) => (it.reason === reason ? [it.node] : [])));
    if (reason !== 'unreachable' || node == null) return t.failed(t.data[data], detail);
    const lost = all.filter((gap) => gap.node === node && gap.reason === reason).map((gap) => t.data[gap.data]);
    return t.unreachable(node, [...new Set(lost)].join(', '));
  });
  if (lines.length === 0) return null;
  return (
    <Notice
      tone={all.every(({ reason }) => reason === 'denied' || reason === 'unsupported') ? 'neutral' : 'warn'}
      title={t.incomplete}
    >
      {[...new Set(lines)].map((line) => (
        <div key={line}>{line}</div>
      ))}
    </Notice>
  );
}
