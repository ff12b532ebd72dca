// The state of the record browser, which lives in the address.
import type { PostBody } from '../../api';
import { formatTime, timeZone, useLocation } from '../../lib';
import { FORMATS } from './bytes';

export const READ = '/api/topics/{topic}/records/read';
export type ReadRequest = PostBody<typeof READ>;

export const SCOPES = ['any', 'key', 'value', 'header', 'field'] as const;
export const LIMITS = ['50', '20', '100', '500'] as const;

/** The parameters that select one page. Any change of the selection clears them. */
export const FIRST_PAGE = { older: undefined, newer: undefined };

/** The address parameters that open one record, among those that follow it. */
export const recordQuery = (partition: number, offset: number) => ({
  partition,
  from: offset,
  record: `${partition}-${offset}`,
});

/** Reads `@` and milliseconds since 1970. */
const timeOf = (text = '') => (/^@\d+$/.test(text) ? Number(text.slice(1)) : undefined);

const oneOf = <T extends string>(choices: readonly [T, ...T[]], value?: string) =>
  choices.find((choice) => choice === value) ?? choices[0];

export function isZone(zone: string): boolean {
  try {
    return !!new Intl.DateTimeFormat('en', { timeZone: zone });
  } catch {
    return false;
  }
}

export function useView() {
  const { query } = useLocation();
  const from = query.from ?? 'latest';
  const scope = oneOf(SCOPES, query.in);
  const hasName = scope === 'header' || scope === 'field';
  const search = {
    scope,
    text: query.contains ?? '',
    name: (hasName && query.name) || '',
    exact: !!query.exact,
    ignore_case: !!query.ignore_case,
  };
  const isLive = !!query.live;
  const isNewestFirst = isLive || from === 'latest';
  const record = /^(\d+)-(\d+)$/.exec(query.record ?? '');
  const [start, end] = isLive ? [] : [timeOf(from), timeOf(query.to)];
  const period = start !== undefined && end !== undefined ? { start_ms: start, end_ms: end } : undefined;
  /** Which records are shown, whatever the position. */
  const selection = {
    partition: /^\d+$/.test(query.partition ?? '') ? Number(query.partition) : undefined,
    read_committed: query.isolation === 'read_committed',
    search: search.text || search.name ? search : undefined,
    ...period,
  } satisfies ReadRequest;
  const isBackward = query.older ? true : !query.newer && isNewestFirst;
  return {
    from,
    search,
    selection,
    /** Whether records are skipped, so that filling a page may take many requests. */
    isSearch: !!(selection.search || period),
    isLive,
    isNewestFirst,
    isBackward,
    isFirstPage: !query.older && !query.newer,
    /** The position from which this page is read. */
    position: query.older ?? query.newer ?? from,
    limit: Number(oneOf(LIMITS, query.limit)),
    zone: query.zone && isZone(query.zone) ? query.zone : timeZone(),
    keyFormat: oneOf(FORMATS, query.key),
    valueFormat: oneOf(FORMATS, query.value),
    record: record ? { partition: Number(record[1]), offset: record[2] ?? '' } : undefined,
  };
}

export type View = ReturnType<typeof useView>;

/** Formats a timestamp for a date field, as a clock in the zone shows it. */
export const wallTime = (ms: number, zone: string) => formatTime(ms, { zone }).slice(0, 19).replace(' ', 'T');

const DAY_MS = 86_400_000;

/** Returns the first moment at which a clock in the zone shows this time. Daylight saving time skips some times. */
export function fromWallTime(wall: string, zone: string): number | undefined {
  const asUtc = Date.parse(`${wall}Z`);
  const shown = (ms: number) => Date.parse(`${wallTime(ms, zone)}Z`);
  const candidates = [Math.max(0, asUtc - DAY_MS), asUtc + DAY_MS].map((near) => asUtc - (shown(near) - near));
  return candidates.sort((a, b) => a - b).find((ms) => shown(ms) === asUtc);
}
