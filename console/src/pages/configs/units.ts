// Converts between configuration values and durations or sizes, by the unit in the key's name.
import { formatBytes, formatDuration } from '../../lib';
import { t } from './text';

const [SECOND, MINUTE, HOUR, DAY] = [1000, 60_000, 3_600_000, 86_400_000];

const FACTORS = {
  time: new Map(
    Object.entries({ ms: 1, s: SECOND, min: MINUTE, h: HOUR, d: DAY, 초: SECOND, 분: MINUTE, 시간: HOUR, 일: DAY }),
  ),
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

/** `604800000` of `retention.ms` is `7 d`. Returns nothing if the number is as clear by itself. */
export function humanize(key: string, value: string): string | undefined {
  const unit = unitOf(key);
  if (value === LONG_MAX || (value === '-1' && /^(log\.)?retention\./.test(key))) return t.unlimited;
  if (!unit || !/^\d+$/.test(value)) return undefined;
  const amount = Number(value) * unit.scale;
  if (unit.kind === 'bytes') return amount < 1024 ? undefined : formatBytes(amount);
  return amount < SECOND ? undefined : formatDuration(amount);
}

/** `7 d` for `retention.ms` is `604800000`. Any other text is returned as it is, for the broker to validate. */
export function toValue(key: string, text: string): string {
  const unit = unitOf(key);
  const [, whole = '', fraction = '', suffix = ''] = /^(\d+)(?:\.(\d+))?\s*(\p{L}+)$/u.exec(text.trim()) ?? [];
  const factor = unit && FACTORS[unit.kind].get(suffix.toLowerCase());
  if (!unit || !factor) return text;
  const dividend = BigInt(whole + fraction) * BigInt(factor);
  const divisor = 10n ** BigInt(fraction.length) * BigInt(unit.scale);
  // Rounding could turn a short retention into none.
  return dividend % divisor === 0n ? String(dividend / divisor) : text;
}
