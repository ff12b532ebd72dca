// Converts between configuration values and durations or sizes, by the unit in the key's name.
import { formatBytes, formatDuration, ungrouped } from '../../lib';
import { t } from './text';

const [SECOND, MINUTE, HOUR, DAY] = [1000, 60_000, 3_600_000, 86_400_000];

const TIME_UNITS: [number, string][] = [
  [1, 'ms millisecond milliseconds'],
  [SECOND, 's sec second seconds 초'],
  [MINUTE, 'min minute minutes 분'],
  [HOUR, 'h hour hours 시간'],
  [DAY, 'd day days 일'],
  [7 * DAY, 'w week weeks 주'],
];
const FACTORS = {
  time: new Map(TIME_UNITS.flatMap(([factor, names]) => names.split(' ').map((name) => [name, factor]))),
  bytes: new Map(
    Object.entries({
      b: 1,
      kib: 2 ** 10,
      mib: 2 ** 20,
      gib: 2 ** 30,
      tib: 2 ** 40,
      kb: 1e3,
      mb: 1e6,
      gb: 1e9,
      tb: 1e12,
    }),
  ),
};

const TIME_SUFFIXES = new Map(Object.entries({ ms: 1, seconds: SECOND, minutes: MINUTE, hours: HOUR }));

const LONG_MAX = '9223372036854775807';

/** Returns the kind of a key's value, and its unit in milliseconds or bytes. */
export function unitOf(key: string): { kind: 'time' | 'bytes'; scale: number } | undefined {
  const scale = TIME_SUFFIXES.get(key.slice(key.lastIndexOf('.') + 1));
  if (scale) return { kind: 'time', scale };
  return /\.bytes$|\.bytes\.between\.|\.buffer\.size$/.test(key) ? { kind: 'bytes', scale: 1 } : undefined;
}

/** `604800000` of `retention.ms` is `7 d`. Returns nothing for a value without a unit. */
export function humanize(key: string, value: string): string | undefined {
  const unit = unitOf(key);
  if (value === LONG_MAX || (value === '-1' && /^(log\.)?retention\./.test(key))) return t.unlimited;
  if (!unit || !/^\d+$/.test(value)) return undefined;
  const amount = Number(value) * unit.scale;
  return unit.kind === 'bytes' ? formatBytes(amount) : formatDuration(amount);
}

const AMOUNT = /(\d[\d,]*)(?:\.(\d+))?\s*(\p{L}+)\s*/gu;

/** `7 d` or `6 days 24 h` for `retention.ms` is `604800000`. Other text is returned as it is, for the broker to validate. */
export function toValue(key: string, text: string): string {
  const unit = unitOf(key);
  if (!unit || !text.trim()) return text;
  if (text.replace(AMOUNT, '').trim()) return ungrouped(text);
  let sum = 0n;
  for (const [, whole = '', fraction = '', suffix = ''] of text.matchAll(AMOUNT)) {
    const factor = FACTORS[unit.kind].get(suffix.toLowerCase());
    if (!factor || ungrouped(whole).includes(',')) return text;
    const dividend = BigInt(ungrouped(whole) + fraction) * BigInt(factor);
    const divisor = 10n ** BigInt(fraction.length) * BigInt(unit.scale);
    // Rounding could turn a short retention into none.
    if (dividend % divisor !== 0n) return text;
    sum += dividend / divisor;
  }
  return String(sum);
}
