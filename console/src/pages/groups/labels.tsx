// The names, badges and numbers that the Groups pages share.
import type { Schema } from '../../api';
import { formatDuration } from '../../lib';
import { Badge, Notice, type Tone } from '../../ui';
import { t } from './text';

export type Group = Schema<'GroupPage'>;

export const REBALANCING = ['PreparingRebalance', 'CompletingRebalance', 'Assigning', 'Reconciling'];

/** An ID that is empty or blank would leave nothing to read or click. */
export const groupLabel = (name: string) =>
  name === '' ? t.emptyId : name.trim() === '' ? JSON.stringify(name) : name;

export const TypeBadge = ({ type }: { type: string }) => <Badge>{type}</Badge>;

const toneOf = (state: string): Tone =>
  state === 'Stable' ? 'good' : state === 'NotReady' ? 'bad' : REBALANCING.includes(state) ? 'warn' : 'neutral';

export const StateBadge = ({ state }: { state: string }) => <Badge tone={toneOf(state)}>{state}</Badge>;

export const formatAge = (seconds: number | null | undefined) =>
  seconds === 0 ? t.zeroSeconds : formatDuration(seconds == null ? null : seconds * 1000);

/** Combines the values that are known. Returns null if there are none. */
export function combine(values: readonly (number | null | undefined)[], by: (a: number, b: number) => number) {
  const known = values.filter((value) => value != null).map(Number);
  return known.length ? known.reduce((a, b) => by(a, b)) : null;
}

export const sum = (values: readonly (number | null | undefined)[]) => combine(values, (a, b) => a + b);

/** Shows the first few items of a list, and the number of the others. */
export const abridge = (items: readonly string[], count = items.length, most = 8) =>
  count > Math.min(most, items.length)
    ? `${items.slice(0, most).join(', ')} ${t.more(count - Math.min(most, items.length))}`
    : items.join(', ');

export function Incomplete({ notices }: { notices: readonly string[] }) {
  if (notices.length === 0) return null;
  return (
    <Notice tone="warn" title={t.incomplete}>
      {notices.map((notice) => (
        <div key={notice}>{notice}</div>
      ))}
    </Notice>
  );
}
