// The dialogs that preview and start a rebalance or a drain, and the one that undoes a drain.
import { useRef, useState } from 'preact/hooks';
import { change, type PostBody, type Previewed, post, type Schema } from '../../api';
import { formatByteRate, formatBytes, formatCount, formatDuration, navigate } from '../../lib';
import { ChangeDialog, Checkbox, type Children, Notice, Stat, Stats, Table, TextField, toast } from '../../ui';
import { type NodeRow, Replicas } from './parts';
import { t } from './text';

type Plan = Schema<'PlanPreview'>;

const MIB = 1024 * 1024;
const NAMED_TOPICS = 20;
const DEFAULT_THROTTLE = 50 * MIB;

function BeforeAfter({ before, after, format }: { before: number; after: number; format: (n: number) => string }) {
  if (format(before) === format(after)) return <span class="muted">{format(before)}</span>;
  return (
    <span class="nowrap">
      <span class="muted">{format(before)} → </span>
      <strong>{format(after)}</strong>
    </span>
  );
}

function Preview({ plan, throttle, nothing }: { plan: Plan; throttle?: number; nothing: string }) {
  const { totals, brokers, moves, blocked_topics: blocked } = plan;
  // The broker that gains the most has to receive at least that much.
  const gain = Math.max(0, ...brokers.map(({ before, after }) => after.bytes - before.bytes));
  const ms = throttle ? (1000 * gain) / throttle : 0;
  const load = (id: keyof Schema<'PlanLoad'>, header: string, format: (n: number) => string) => ({
    id,
    header,
    numeric: true,
    cell: (row: Plan['brokers'][number]) => (
      <BeforeAfter before={row.before[id]} after={row.after[id]} format={format} />
    ),
  });
  return (
    <>
      {plan.warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          {warning}
        </Notice>
      ))}
      {blocked.length > 0 && (
        <Notice tone="warn" title={t.blocksWrites(blocked.length)}>
          {t.blocksWritesFix(blocked.slice(0, NAMED_TOPICS).join(', '))}
          {blocked.length > NAMED_TOPICS && ', …'}
        </Notice>
      )}
      {totals.cancelled > 0 && <Notice tone="warn">{t.cancelsFirst(totals.cancelled)}</Notice>}
      {totals.awaited > 0 && <Notice>{t.awaited(totals.awaited)}</Notice>}
      {totals.awaited === 0 && totals.partitions === 0 && <Notice tone="good">{nothing}</Notice>}
      {totals.partitions > 0 && (
        <Stats>
          <Stat label={t.partitions} value={formatCount(totals.partitions)} hint={t.replicaMoves(totals.replicas)} />
          <Stat label={t.toCopy} value={formatBytes(totals.bytes)} />
          <Stat
            label={t.throttle}
            value={throttle ? formatByteRate(throttle) : t.noLimit}
            hint={ms >= 10_000 && t.atLeast(formatDuration(ms))}
          />
        </Stats>
      )}
      {totals.awaited === 0 && (
        <Table
          label={t.beforeAfter}
          rows={brokers}
          rowKey={(row) => row.id}
          columns={[
            { id: 'id', header: t.broker, cell: (row) => row.id },
            load('replicas', t.replicas, formatCount),
            load('leaders', t.preferredLeaders, formatCount),
            load('bytes', t.size, formatBytes),
          ]}
        />
      )}
      {moves.length > 0 && (
        <Table
          label={t.moves}
          rows={moves}
          rowKey={(row) => `${row.topic}-${row.partition}`}
          pageSize={5}
          columns={[
            { id: 'partition', header: t.partition, cell: (row) => `${row.topic}-${row.partition}` },
            {
              id: 'from',
              header: t.currentReplicas,
              cell: (row) => <Replicas ids={row.from} other={row.to} tone="bad" />,
            },
            {
              id: 'to',
              header: t.targetReplicas,
              cell: (row) => (
                <>
                  <Replicas ids={row.to} other={row.from} tone="good" />
                  {row.log_dirs.map(({ broker, path }) => (
                    <div key={broker} class="mono small muted">{`${broker}: ${path}`}</div>
                  ))}
                </>
              ),
            },
            {
              id: 'bytes',
              header: t.toCopy,
              numeric: true,
              cell: (row) =>
                row.log_dirs.length === 0 && row.to.every((id) => row.from.includes(id))
                  ? t.leaderOnly
                  : formatBytes(row.bytes),
            },
          ]}
        />
      )}
      {moves.length < totals.partitions && <p class="muted small">{t.largestOnly(moves.length)}</p>}
    </>
  );
}

interface ResumeProps {
  /** The throttle of the moves that are continued, in bytes per second, or null if they have none. */
  current?: number | null;
}

interface PlanDialogProps extends Children, ResumeProps {
  title: string;
  action: string;
  request: PostBody<'/api/reassignments/plan'>;
  /** The text for a plan without moves. */
  nothing: string;
  /** Whether a plan without moves is pointless to start. */
  needsMoves?: boolean;
  invalid?: boolean;
  onClose: () => void;
}

function PlanDialog({
  title,
  action,
  request,
  nothing,
  needsMoves,
  invalid,
  current,
  onClose,
  children,
}: PlanDialogProps) {
  const isDrain = !!request.drain;
  const [rate, setRate] = useState(current === null && !isDrain ? '' : String((current ?? DEFAULT_THROTTLE) / MIB));
  const reviewed = useRef<Plan>();
  const throttle = rate === '' ? undefined : Math.round(Number(rate) * MIB);
  const run = async (previewed?: Previewed) => {
    const plan = (previewed && reviewed.current) || (await post('/api/reassignments/plan', {}, request));
    reviewed.current = plan;
    const { command } = await change('/api/reassignments/start', {}, { plan: plan.id, throttle }, previewed);
    return { command, plan };
  };
  return (
    <ChangeDialog
      wide
      title={title}
      action={action}
      run={run}
      preview={({ plan }) => <Preview plan={plan} throttle={throttle} nothing={nothing} />}
      blocked={({ plan }) => !!needsMoves && plan.totals.partitions + plan.totals.awaited === 0}
      invalid={invalid}
      done={t.started}
      onDone={() => navigate(['nodes', 'reassignments'])}
      onClose={onClose}
    >
      {children}
      <TextField
        type="number"
        min={1 / MIB}
        step="any"
        label={t.throttleField}
        hint={isDrain ? t.throttleHint : t.throttleOptional}
        required={isDrain}
        value={rate}
        onChange={setRate}
      />
    </ChangeDialog>
  );
}

export function RebalanceDialog({
  hasThrottles,
  current,
  onClose,
}: { hasThrottles?: boolean; onClose: () => void } & ResumeProps) {
  const [topics, setTopics] = useState('');
  return (
    <PlanDialog
      title={t.rebalance}
      action={t.startRebalance}
      request={{ topics: topics.split(/[\s,]+/).filter(Boolean) }}
      nothing={hasThrottles ? t.onlyCleanup : t.balanced}
      needsMoves={!hasThrottles}
      current={current}
      onClose={onClose}
    >
      <p>{t.rebalanceText}</p>
      <TextField label={t.topics} hint={t.topicsHint} value={topics} onChange={setTopics} />
    </PlanDialog>
  );
}

export function DrainDialog({
  nodes,
  initial,
  current,
  onClose,
}: { nodes: NodeRow[]; initial: number[]; onClose: () => void } & ResumeProps) {
  const [drain, setDrain] = useState(initial);
  const [fewerRacks, setFewerRacks] = useState(false);
  const brokers = nodes.filter((node) => node.is_broker);
  return (
    <PlanDialog
      title={t.drain}
      action={t.startDrain}
      request={{ drain, allow_fewer_racks: fewerRacks }}
      nothing={t.onlyCordon}
      invalid={drain.length === 0}
      current={current}
      onClose={onClose}
    >
      <p>{t.drainText}</p>
      <fieldset class="nodes-brokers" aria-label={t.brokers}>
        {brokers.map(({ id }) => (
          <Checkbox
            key={id}
            label={t.brokerOption(id)}
            checked={drain.includes(id)}
            onChange={(checked) => setDrain(checked ? [...drain, id] : drain.filter((other) => other !== id))}
          />
        ))}
      </fieldset>
      {brokers.some((node) => node.rack) && (
        <Checkbox label={t.fewerRacks} checked={fewerRacks} onChange={setFewerRacks} />
      )}
    </PlanDialog>
  );
}

type Cancelled = Schema<'ChangeOfCancelledReassignments'>;

export function CancelPreview({ partitions, uncordoned }: Cancelled) {
  return (
    <p>
      {uncordoned.length > 0 && `${t.uncordons(uncordoned)} `}
      {t.cancelText(partitions)}
    </p>
  );
}

export function showWarnings({ warnings }: Cancelled) {
  for (const warning of warnings) toast(warning, 'bad');
}

export function UndrainDialog({ id, onClose }: { id: number; onClose: () => void }) {
  return (
    <ChangeDialog
      title={t.undrainOf(id)}
      action={t.undrain}
      run={(previewed) => change('/api/nodes/{id}/undrain', { id }, {}, previewed)}
      preview={(result) => <CancelPreview {...result} />}
      done={t.undrained(id)}
      onDone={showWarnings}
      onClose={onClose}
    />
  );
}
