// Parses the fields of the reset form. Each function throws an error for the user if its text is invalid.
import { ungrouped } from '../../lib';
import { fromWallTime, isZone } from '../records/view';
import { t } from './text';

/** More partitions than a topic can have, so that a mistyped range does not fill the memory. */
const MAX_PARTITIONS = 100_000;

function fail(message: string): never {
  throw new Error(message);
}

/** Parses `0, 2, 5-7`. */
export function parsePartitions(text: string): number[] {
  const partitions = new Set<number>();
  for (const item of text.split(',')) {
    const [, from, to = from] = /^\s*(\d+)\s*(?:-\s*(\d+)\s*)?$/.exec(item) ?? fail(t.partitionListInvalid);
    const [first, last] = [Number(from), Number(to)];
    if (first > last || last >= MAX_PARTITIONS) fail(t.partitionListInvalid);
    for (let partition = first; partition <= last; partition++) partitions.add(partition);
  }
  return [...partitions];
}

/** Offsets stay text, because a JavaScript number would round a large one. */
export const parseOffset = (text: string) => (/^\d+$/.test(ungrouped(text)) ? ungrouped(text) : fail(t.offsetInvalid));

export const parseShift = (text: string) =>
  /^[-+]?\d+$/.test(ungrouped(text)) ? ungrouped(text) : fail(t.shiftInvalid);

/** Converts the value of a `datetime-local` field. Of a time that occurs twice, the earlier one skips no records. */
export function parseTime(wall: string, zone: string): number {
  if (!isZone(zone)) fail(t.zoneInvalid);
  if (!(Date.parse(`${wall}Z`) >= 0)) fail(t.dateInvalid);
  return fromWallTime(wall, zone) ?? fail(t.dateSkipped);
}
