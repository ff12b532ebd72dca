// Formats numbers, sizes, durations and times. An unknown value becomes a dash.
import { settings } from './settings';
import { defineText } from './text';

type Maybe = number | null | undefined;

const DASH = '–';

const t = defineText(
  { units: { d: ' d', h: ' h', min: ' min', s: ' s' }, ago: (time: string) => `${time} ago`, now: 'just now' },
  { units: { d: '일', h: '시간', min: '분', s: '초' }, ago: (time) => `${time} 전`, now: '방금' },
);

// English and Korean write digits alike.
const exact = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const threeDigits = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

const isKnown = (value: Maybe): value is number => typeof value === 'number' && Number.isFinite(value);

function short(value: number): string {
  if (Math.abs(value) >= 100) return exact.format(value);
  return threeDigits.format(Math.abs(value) < 1 ? Math.round(value * 1000) / 1000 : value);
}

/** `1,234,567`. Strings and big integers keep every digit. */
export function formatCount(value: Maybe | string | bigint): string {
  if (typeof value === 'string') return /^-?\d+$/.test(value) ? exact.format(BigInt(value)) : value;
  return typeof value === 'bigint' || isKnown(value) ? exact.format(value) : DASH;
}

/** Removes the separators from a number as `formatCount` writes it. Other text is only trimmed. */
export function ungrouped(text: string): string {
  const trimmed = text.trim();
  return /^[-+]?\d{1,3}([, ]\d{3})+$/.test(trimmed) ? trimmed.replace(/[, ]/g, '') : trimmed;
}

/** `1.23M` */
export function formatCompact(value: Maybe): string {
  if (!isKnown(value)) return DASH;
  return Math.abs(value) < 1000 ? short(value) : compact.format(value);
}

const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'];

/** `1.5 MiB` */
export function formatBytes(bytes: Maybe): string {
  if (!isKnown(bytes)) return DASH;
  let [value, unit] = [bytes, 0];
  for (; Math.abs(value) >= 1023.5 && unit < BYTE_UNITS.length - 1; unit++) value /= 1024;
  return `${short(value)} ${BYTE_UNITS[unit]}`;
}

export const formatByteRate = (perSecond: Maybe) => (isKnown(perSecond) ? `${formatBytes(perSecond)}/s` : DASH);

export const formatRate = (perSecond: Maybe) => (isKnown(perSecond) ? `${formatCompact(perSecond)}/s` : DASH);

/** Formats a fraction between 0 and 1. */
export const formatPercent = (share: Maybe) => (isKnown(share) ? `${short(Math.round(share * 1000) / 10)}%` : DASH);

/** `250 ms`, `1.5 s`, `2 h 5 min`: at most two units. */
export function formatDuration(ms: Maybe): string {
  if (!isKnown(ms)) return DASH;
  if (ms < 0) return `-${formatDuration(-ms)}`;
  if (ms < 999.5) return `${short(ms)} ms`;
  if (ms < 59_950) return short(Math.round(ms / 100) / 10) + t.units.s;
  const seconds = Math.round(ms / 1000);
  const parts = [
    [Math.floor(seconds / 86_400), t.units.d],
    [Math.floor(seconds / 3600) % 24, t.units.h],
    [Math.floor(seconds / 60) % 60, t.units.min],
    [seconds % 60, t.units.s],
  ] as const;
  const first = parts.findIndex(([count]) => count > 0);
  const shown = parts.slice(first, first + 2).filter(([count]) => count > 0);
  return shown.map(([count, unit]) => exact.format(count) + unit).join(' ');
}

/** Formats the time that has elapsed since an event. */
export function formatAgo(elapsedMs: Maybe): string {
  if (!isKnown(elapsedMs)) return DASH;
  return elapsedMs < 1000 ? t.now : t.ago(formatDuration(Math.round(elapsedMs / 1000) * 1000));
}

const localZone = Intl.DateTimeFormat().resolvedOptions().timeZone;

/** The IANA name of the time zone in the user's settings. */
export const timeZone = () => (settings.value.zone === 'utc' ? 'UTC' : localZone);

const dateFormats = new Map<string, Intl.DateTimeFormat>();

/** `2026-03-01 14:05:09 GMT+9`. A timestamp that is no valid date is shown as a number. */
export function formatTime(ms: Maybe, { millis = false, zone = timeZone() } = {}): string {
  if (!isKnown(ms) || ms < 0) return DASH;
  if (Number.isNaN(new Date(ms).getTime())) return String(ms);
  const format =
    dateFormats.get(zone) ??
    new Intl.DateTimeFormat('en', {
      timeZone: zone,
      timeZoneName: 'short',
      hourCycle: 'h23',
      year: 'numeric',
      month: '2-digit',
      day: '2-digit',
      hour: '2-digit',
      minute: '2-digit',
      second: '2-digit',
      fractionalSecondDigits: 3,
    });
  dateFormats.set(zone, format);
  const at = Object.fromEntries(format.formatToParts(ms).map(({ type, value }) => [type, value]));
  const fraction = millis ? `.${at.fractionalSecond}` : '';
  return `${at.year}-${at.month}-${at.day} ${at.hour}:${at.minute}:${at.second}${fraction} ${at.timeZoneName}`;
}
