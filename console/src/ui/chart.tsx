// Time-series charts.
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import {
  formatByteRate,
  formatBytes,
  formatCompact,
  formatDuration,
  formatPercent,
  formatRate,
  formatTime,
  timeZone,
} from '../lib';
import { isDark } from '../lib/settings';
import { useStore } from '../lib/store';
import { t } from './text';

type Values = readonly (number | null | undefined)[];

const BINARY_STEPS = Array.from({ length: 60 }, (_, power) => 2 ** power);
const WHOLE_STEPS = Array.from({ length: 18 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat();
const DURATION_STEPS = [
  ...[0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50, 100, 200, 500],
  ...[1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21_600, 43_200].map((seconds) => seconds * 1000),
  ...WHOLE_STEPS.map((days) => days * 86_400_000),
];

/** For each unit: its format, the distances between grid lines, and the least height of the axis. */
const UNITS = {
  count: { format: formatCompact, steps: WHOLE_STEPS, least: 4 },
  rate: { format: formatRate, steps: [0.1, 0.2, 0.5, ...WHOLE_STEPS], least: 1 },
  bytes: { format: formatBytes, steps: BINARY_STEPS, least: 1024 },
  byteRate: { format: formatByteRate, steps: BINARY_STEPS, least: 1024 },
  duration: { format: formatDuration, steps: DURATION_STEPS, least: 1 },
  percent: { format: formatPercent, steps: [0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1], least: 0.04 },
};

export type ChartUnit = keyof typeof UNITS;

interface ChartProps {
  label: string;
  /** Ascending, in milliseconds since the epoch. */
  times: readonly number[];
  series: readonly { label: string; values: Values }[];
  unit: ChartUnit;
  height?: number;
  range?: readonly [from: number, to: number];
}

const COLORS = 6;
const colorOf = (index: number) => `--series-${(index % COLORS) + 1}`;
const peakOf = (values: Values) => values.reduce<number>((peak, value) => Math.max(peak, value ?? 0), 0);
const latestOf = (values: Values) => values.findLast((value) => value != null);

/** Returns the grid lines from zero to the first one at or above `peak`. */
function gridLines(peak: number, unit: ChartUnit): number[] {
  const top = Math.max(peak, UNITS[unit].least);
  const step = UNITS[unit].steps.find((step) => step * 4 >= top) ?? top;
  return Array.from({ length: Math.ceil(top / step) + 1 }, (_, line) => line * step);
}

function options(props: () => ChartProps, element: HTMLElement, onHover: (index?: number) => void): uPlot.Options {
  const { unit, series, height = 170 } = props();
  const style = getComputedStyle(element);
  const color = (name: string) => style.getPropertyValue(name).trim();
  const axis = { stroke: color('--muted'), font: `11px ${style.fontFamily}`, ticks: { show: false } };
  const clock = (ms: number, step: number) => formatTime(ms).slice(11, step < 60_000 ? 19 : 16);
  const timeRange = (): uPlot.Range.MinMax => {
    const { range, times } = props();
    const to = times.at(-1) ?? Date.now();
    return range ? [...range] : [Math.min(times[0] ?? to, to - 60_000), to];
  };
  return {
    width: element.clientWidth,
    height,
    ms: 1,
    tzDate: (ms) => uPlot.tzDate(new Date(ms), timeZone()),
    padding: [10, 4, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { size: 7 } },
    hooks: { setCursor: [(plot) => onHover(plot.cursor.idx ?? undefined)] },
    scales: { x: { range: timeRange }, y: { range: (_plot, _min, max) => [0, gridLines(max ?? 0, unit).at(-1) ?? 1] } },
    axes: [
      {
        ...axis,
        size: 26,
        space: 56,
        incrs: DURATION_STEPS,
        grid: { show: false },
        // A label at the right edge would be cut off.
        values: ({ scales }, ticks, _axis, space, step) =>
          ticks.map((ms) =>
            (((scales.x?.max ?? ms) - ms) / step) * space < (step < 60_000 ? 22 : 13) ? '' : clock(ms, step),
          ),
      },
      {
        ...axis,
        size: (_plot, labels) => 12 + 6.2 * Math.max(3, ...(labels ?? []).map((text) => text.length)),
        grid: { stroke: color('--line'), width: 1 },
        splits: (_plot, _axis, _min, max) => gridLines(max, unit),
        values: (_plot, ticks) => ticks.map((value) => (value === 0 ? '0' : UNITS[unit].format(value))),
      },
    ],
    series: [
      {},
      ...series.map((_, index) => ({
        stroke: color(colorOf(index)),
        fill: series.length <= 2 ? `${color(colorOf(index))}14` : undefined,
        dash: index >= COLORS ? [6, 4] : undefined,
        width: 1.5,
        // A sample between two gaps has no line, so it gets a point.
        points: {
          show: false,
          size: 4,
          fill: color(colorOf(index)),
          filter: () => {
            const values = props().series[index]?.values ?? [];
            return values.flatMap((value, at) =>
              value != null && values[at - 1] == null && values[at + 1] == null ? [at] : [],
            );
          },
        },
      })),
    ],
  };
}

const dataOf = ({ times, series }: ChartProps): uPlot.AlignedData => [
  [...times],
  ...series.map(({ values }) => times.map((_, at) => values[at] ?? null)),
];

export function Chart(props: ChartProps) {
  const { label, times, series, unit, height = 170 } = props;
  const { format } = UNITS[unit];
  const latest = useRef(props);
  latest.current = props;
  const host = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>();
  const [hover, setHover] = useState<number>();
  const dark = useStore(isDark);

  useLayoutEffect(() => {
    const element = host.current;
    if (!element) return;
    const created = new uPlot(
      options(() => latest.current, element, setHover),
      dataOf(latest.current),
      element,
    );
    plot.current = created;
    const resize = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height }));
    resize.observe(element);
    return () => {
      resize.disconnect();
      created.destroy();
    };
  }, [dark, unit, height, series.length, timeZone()]);

  useLayoutEffect(() => plot.current?.setData(dataOf(props)), [props]);

  const hasData = series.some(({ values }) => latestOf(values) != null);
  const summaries = series.map((it) => t.summary(it.label, format(latestOf(it.values)), format(peakOf(it.values))));
  return (
    <div class="chart">
      <div class="chart-area">
        <div
          ref={host}
          class="chart-plot"
          style={{ height }}
          role="img"
          aria-label={[label, ...(hasData ? summaries : [t.noSamples])].join('. ')}
        />
        {hasData && hover !== undefined && <div class="chart-time">{formatTime(times[hover]).slice(11)}</div>}
        {!hasData && <div class="chart-empty">{t.noSamples}</div>}
      </div>
      <div class="legend">
        {series.map((it, index) => (
          <span key={it.label}>
            <i style={{ background: `var(${colorOf(index)})` }} />
            {it.label}
            <b>{format(hover === undefined ? latestOf(it.values) : it.values[hover])}</b>
          </span>
        ))}
      </div>
    </div>
  );
}

/** A small line without axes, for a table cell. */
export function Sparkline({ label, values }: { label: string; values: Values }) {
  const peak = peakOf(values) || 1;
  const point = (value: number | null | undefined, at: number) => {
    if (value == null) return '';
    const position = `${((at / Math.max(1, values.length - 1)) * 78 + 1).toFixed(1)} ${(19 - (value / peak) * 18).toFixed(1)}`;
    return values[at - 1] == null ? `M${position}h0` : `L${position}`;
  };
  return (
    <svg class="sparkline" viewBox="0 0 80 20" role="img" aria-label={label}>
      <path d={values.map(point).join('')} />
    </svg>
  );
}
