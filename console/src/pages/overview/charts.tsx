// The charts of the last hour, of the cluster or of one broker.
import type { ComponentChildren } from 'preact';
import { type Schema, useQuery } from '../../api';
import { formatTime, useParam } from '../../lib';
import { Card, Chart, type ChartUnit, Loaded, Notice, Segmented } from '../../ui';
import './style.css';
import { t } from './text';

type Values = readonly (number | null | undefined)[];
type Range = readonly [from: number, to: number];

const PERIODS = { '5m': 300_000, '15m': 900_000, '1h': 3_600_000 };
const MAX_DISKS = 6;
const REASONS = ['unreachable', 'refused', 'unsupported', 'denied'] as const;

interface PanelProps {
  title: string;
  note: string;
  unit: ChartUnit;
  times: readonly number[];
  series: [label: string, values: Values][];
  range: Range;
  actions?: ComponentChildren;
}

/** Values before the range are cut off, so that they do not set the scale. */
function Panel({ title, note, unit, times, series, range, actions }: PanelProps) {
  const start = times.findLastIndex((time) => time < range[0]) + 1;
  return (
    <Card title={title} description={note} actions={actions}>
      <Chart
        label={title}
        unit={unit}
        height={140}
        range={range}
        times={times.slice(start)}
        series={series.map(([label, values]) => ({ label, values: values.slice(start) }))}
      />
    </Card>
  );
}

function LagPanel({ lag, range }: { lag: Schema<'LagSeries'>; range: Range }) {
  const [unit, setUnit] = useParam('lag', 'records');
  const isTime = unit === 'time';
  const options = [
    { value: 'records', label: t.records },
    { value: 'time', label: t.time },
  ];
  return (
    <Panel
      title={t.lag}
      note={t.lagNote}
      unit={isTime ? 'duration' : 'count'}
      times={lag.times_ms}
      series={[
        isTime ? [t.slowestGroup, lag.seconds.map((it) => (it == null ? it : it * 1000))] : [t.allGroups, lag.records],
      ]}
      range={range}
      actions={
        <Segmented<string>
          hideLabel
          label={t.lagUnit}
          value={isTime ? 'time' : 'records'}
          onChange={setUnit}
          options={options}
        />
      }
    />
  );
}

function Missing({ history: { missing, traffic, now_ms }, span }: { history: Schema<'ClusterHistory'>; span: number }) {
  const lines = REASONS.flatMap((reason) => {
    const nodes = missing.filter((it) => it.reason === reason).map((it) => it.node);
    return nodes.length > 0 ? [t.missing[reason === 'refused' ? 'unreachable' : reason](nodes)] : [];
  });
  for (const { node, until_ms } of traffic.gaps) {
    if (until_ms > now_ms - span && missing.every((it) => it.node !== node))
      lines.push(t.gap(node, formatTime(until_ms)));
  }
  if (lines.length === 0) return null;
  return (
    <Notice tone="neutral" title={t.missingTitle}>
      {lines.join('\n')}
    </Notice>
  );
}

function Panels({ history, span, isCluster }: { history: Schema<'ClusterHistory'>; span: number; isCluster: boolean }) {
  const { now_ms, traffic, lag } = history;
  // A young cluster's samples would be squeezed against the edge of a whole hour.
  const age = now_ms - Math.min(traffic.times_ms[0] ?? now_ms, lag.times_ms[0] ?? now_ms);
  const range: Range = [now_ms - Math.min(span, Math.max(age, 60_000)), now_ms];
  const shared = { times: traffic.times_ms, range };
  const latest = (disk: Schema<'DiskHistory'>) => disk.used.findLast((it) => it != null) ?? 0;
  const disks = traffic.disks
    .toSorted((a, b) => latest(b) - latest(a))
    .slice(0, MAX_DISKS)
    .toSorted((a, b) => a.node - b.node);
  const diskNote = disks.length < traffic.disks.length ? t.diskNoteOf(disks.length, traffic.disks.length) : t.diskNote;
  return (
    <div class="overview-charts">
      <Panel
        {...shared}
        title={t.throughput}
        note={t.throughputNote}
        unit="byteRate"
        series={[
          [t.produced, traffic.bytes_in],
          [t.consumed, traffic.bytes_out],
        ]}
      />
      <Panel
        {...shared}
        title={t.records}
        note={t.recordsNote}
        unit="rate"
        series={[[t.produced, traffic.records_in]]}
      />
      {isCluster && <LagPanel lag={lag} range={range} />}
      <Panel
        {...shared}
        title={t.produceLatency}
        note={isCluster ? t.produceNote : t.produceNoteOfNode}
        unit="duration"
        series={[
          [t.median, traffic.produce_p50_ms],
          [t.p99, traffic.produce_p99_ms],
        ]}
      />
      <Panel
        {...shared}
        title={t.fetchLatency}
        note={t.fetchNote}
        unit="duration"
        series={[
          [t.median, traffic.fetch_p50_ms],
          [t.p99, traffic.fetch_p99_ms],
        ]}
      />
      <Panel
        {...shared}
        title={t.disk}
        note={isCluster ? diskNote : t.diskNoteOfNode}
        unit="percent"
        series={disks.map((disk) => [t.node(disk.node), disk.used])}
      />
    </div>
  );
}

function Charts({ node }: { node?: number }) {
  const query = useQuery('/api/history', { node }, { every: 5000 });
  const [chosen, setPeriod] = useParam('period', '1h');
  const period = chosen === '5m' || chosen === '15m' ? chosen : '1h';
  const options = Object.entries(t.periods).map(([value, label]) => ({ value, label }));
  return (
    <section class="stack" aria-label={t.history}>
      <div class="overview-section-head">
        <h2>{t.history}</h2>
        <Segmented<string> hideLabel label={t.period} value={period} onChange={setPeriod} options={options} />
      </div>
      <Loaded query={query}>
        {(history) => (
          <>
            <Missing history={history} span={PERIODS[period]} />
            {(node === undefined || !history.missing.some((it) => it.reason === 'unsupported')) && (
              <Panels history={history} span={PERIODS[period]} isCluster={node === undefined} />
            )}
          </>
        )}
      </Loaded>
    </section>
  );
}

export const ClusterCharts = () => <Charts />;

export const NodeCharts = ({ node }: { node: number }) => <Charts node={node} />;
