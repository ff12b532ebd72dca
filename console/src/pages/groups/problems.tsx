// Explains a group's problems in the user's language.
import type { GetResponse, Schema } from '../../api';
import { formatDuration } from '../../lib';
import { Notice, type Tone } from '../../ui';
import { abridge, type Group } from './labels';
import { t } from './text';

export type LagHistory = GetResponse<'/api/groups/{group}/history'>;

const TREND_MS = 5 * 60_000;

const TONES: Record<Schema<'GroupProblemKind'>, Tone> = {
  before_log_start: 'bad',
  after_log_end: 'bad',
  not_ready: 'bad',
  stuck: 'warn',
  no_members: 'warn',
  unassigned: 'warn',
  rebalancing: 'info',
  idle_members: 'info',
};

/** Returns by how much the lag has grown since the oldest sample of the last few minutes, if it has. */
function growthOf({ times_ms: times, records }: LagHistory) {
  const last = records.findLastIndex((lag) => lag != null);
  const until = times[last] ?? 0;
  const first = times.findIndex((time, index) => time >= until - TREND_MS && records[index] != null);
  const grown = (records[last] ?? 0) - (records[first] ?? 0);
  return grown > 0 ? t.growth(grown, formatDuration(until - (times[first] ?? 0))) : undefined;
}

export function Problems({ group, history }: { group: Group; history?: LagHistory }) {
  return (
    <>
      {group.problems.map(({ kind, records, count, partitions }) => {
        const { title, text } = t.problems[kind];
        const growth = kind === 'no_members' && history ? growthOf(history) : undefined;
        return (
          <Notice key={kind} tone={growth ? 'bad' : TONES[kind]} title={growth ? t.growing : title(records)}>
            {growth} {text}
            {kind !== 'no_members' && partitions.length > 0 && (
              <div class="mono small">{abridge(partitions, count)}</div>
            )}
          </Notice>
        );
      })}
    </>
  );
}
