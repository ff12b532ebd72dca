// Reads a page or follows a topic, as a series of short requests joined by cursors.
import { useEffect, useRef, useState } from 'preact/hooks';
import { ApiError, type PostResponse, post, useAsync } from '../../api';
import type { Row } from './bytes';
import { READ, type View } from './view';

export type RecordsPage = PostResponse<typeof READ>;

/** The most records that one poll of the live tail adds, and the most that the tail keeps. */
const LIVE_BATCH = 200;
export const LIVE_ROWS = 500;
const LIVE_POLL_MS = 1000;

export interface Reading {
  /** The responses so far, as one page in display order. */
  page?: RecordsPage;
  error?: unknown;
  /** The number of offsets that the live tail passed without reading them. */
  skipped: number;
  state: 'running' | 'stopped' | 'done';
}

const START: Reading = { skipped: 0, state: 'running' };

/** Appends the next step of a page. */
function joined(view: View, page: RecordsPage | undefined, step: RecordsPage): RecordsPage {
  const isReversed = view.isBackward !== view.isNewestFirst;
  const added = isReversed ? step.records.toReversed() : step.records;
  if (!page) return { ...step, records: added };
  const records = isReversed ? [...added, ...page.records] : [...page.records, ...added];
  // Partitions advance at different speeds, so a later step may find records that belong between earlier ones.
  if (records.some((row) => row.partition !== records[0]?.partition))
    records.sort((a, b) => (view.isNewestFirst ? b.timestamp - a.timestamp : a.timestamp - b.timestamp));
  return {
    ...step,
    ...(view.isBackward ? { newer: page.newer } : { older: page.older }),
    records,
    behind: page.behind,
    covered: page.covered + step.covered,
    undecoded: page.undecoded + step.undecoded,
  };
}

async function nextStep(topic: string, view: View, { page }: Reading, signal: AbortSignal): Promise<Reading> {
  const from = page ? (view.isBackward ? page.older : page.newer) : view.position;
  const limit = view.limit - (page?.records.length ?? 0);
  const direction = view.isBackward ? 'backward' : 'forward';
  const step = await post(READ, { topic }, { ...view.selection, from, direction, limit }, signal);
  const goesOn = step.is_partial && step.records.length < limit;
  return { page: joined(view, page, step), skipped: 0, state: goesOn ? 'running' : 'done' };
}

async function nextPoll(topic: string, view: View, { page, skipped }: Reading, signal: AbortSignal): Promise<Reading> {
  const request = { ...view.selection, until: page?.newer, limit: page ? LIVE_BATCH : view.limit };
  const step = await post(READ, { topic }, request, signal);
  const records: Row[] = [...step.records, ...(page?.records ?? [])].slice(0, LIVE_ROWS);
  return { page: { ...step, records }, skipped: page ? skipped + step.remaining : 0, state: 'running' };
}

const delay = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

export function useReading(topic: string, view: View) {
  const [reloads, setReloads] = useState(0);
  const key = JSON.stringify([topic, view.selection, view.position, view.isBackward, view.isLive, view.limit, reloads]);
  const [stored, setStored] = useState({ ...START, key });
  const reading: Reading = stored.key === key ? stored : START;
  const isRunning = reading.state === 'running';
  const request = useRef<AbortController>();

  useEffect(() => {
    if (!isRunning) return;
    const controller = new AbortController();
    const { signal } = controller;
    request.current = controller;
    (async () => {
      let current = reading;
      while (current.state === 'running' && !signal.aborted) {
        try {
          if (!view.isLive) current = await nextStep(topic, view, current, signal);
          else if (!document.hidden) current = await nextPoll(topic, view, current, signal);
        } catch (error) {
          // The tail outlasts a node's restart, but not a request that is wrong.
          const isTransient = view.isLive && error instanceof ApiError && (error.status === 0 || error.status >= 500);
          current = { ...current, error, state: isTransient ? 'running' : 'stopped' };
        }
        if (!signal.aborted) setStored({ ...current, key });
        if (view.isLive) await delay(LIVE_POLL_MS);
      }
    })();
    return () => controller.abort();
  }, [key, isRunning]);

  return {
    ...reading,
    stop: () => {
      request.current?.abort();
      setStored((old) => ({ ...(old.key === key ? old : START), state: 'stopped', key }));
    },
    resume: () => setStored({ ...reading, error: undefined, state: 'running', key }),
    reload: () => setReloads((count) => count + 1),
  };
}

/** Polls for the number of offsets after a cursor. The range that it requests is empty, so nothing is fetched. */
export function useArrivals(topic: string, view: View, cursor: string | undefined): number {
  const request = { ...view.selection, search: undefined, from: cursor, until: cursor, direction: 'backward' as const };
  const load = (signal: AbortSignal) => post(READ, { topic }, request, signal);
  return useAsync(JSON.stringify([topic, request]), load, { enabled: !!cursor }).data?.behind ?? 0;
}

/** Reads the record at an offset, whatever its transaction's outcome. */
export async function readRecord(topic: string, partition: number, offset: string, max: number, signal?: AbortSignal) {
  const page = await post(READ, { topic }, { partition, from: offset, limit: 1, max_bytes: max }, signal);
  const [row] = page.records;
  if (!row && page.troubles.length > 0) throw new ApiError(page.troubles.join('; '), 502);
  const at = Number(offset);
  return row && row.offset <= at && at <= (row.unreadable?.last_offset ?? row.offset) ? row : null;
}
