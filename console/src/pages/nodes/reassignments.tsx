// The progress of this node's rebalance or drain, and of the reassignments that other clients have started.
import { ArrowLeftRight } from 'lucide';
import { useRef, useState } from 'preact/hooks';
import { change, type Schema, useQuery } from '../../api';
import { formatByteRate, formatBytes, formatCount, formatDuration, formatPercent, formatTime } from '../../lib';
import {
  Badge,
  Card,
  ChangeButton,
  ChangeDialog,
  Empty,
  Facts,
  Loaded,
  Notice,
  Page,
  Progress,
  Row,
  Stack,
  Table,
  type Tone,
} from '../../ui';
import { MoveButtons } from './list';
import { PartitionLink, Replicas, Sections } from './parts';
import { CancelPreview, DrainDialog, RebalanceDialog, showWarnings } from './plan';
import { t } from './text';

type Status = Schema<'ReassignmentStatus'>;
type Run = Schema<'RunStatus'>;
type Dialog = { kind: 'rebalance' } | { kind: 'drain'; ids: number[] } | { kind: 'cancel'; run?: string };

const PHASE_TONES: Record<Run['phase'], Tone> = {
  running: 'info',
  cancelling: 'warn',
  done: 'good',
  cancelled: 'neutral',
  failed: 'bad',
};

const isActive = (run?: Run | null) => !!run && run.ended_ms == null;

function RunCard({ run, isLost, onCancel }: { run: Run; isLost: boolean; onCancel: () => void }) {
  const moved = run.partitions - run.partitions_left;
  // Every partition counts as one more byte, so that empty ones advance the bar too.
  const [value, max] = [Math.min(run.bytes_copied, run.bytes) + moved, run.bytes + run.partitions];
  return (
    <Card
      title={
        <Row>
          {run.drain.length > 0 ? t.drainOf(run.drain) : t.rebalance}
          {isLost ? (
            <Badge>{t.states.unknown}</Badge>
          ) : (
            <Badge tone={PHASE_TONES[run.phase]}>{t.phases[run.phase]}</Badge>
          )}
        </Row>
      }
      description={t.startedAt(formatTime(run.started_ms), run.user)}
      actions={run.phase === 'running' && !isLost && <ChangeButton onClick={onCancel}>{t.cancelRun}</ChangeButton>}
    >
      <Stack>
        {run.error && <Notice tone="bad">{run.error}</Notice>}
        {max > 0 ? (
          <Progress
            label={t.progress}
            value={value}
            max={max}
            text={formatPercent(value / max)}
            tone={isActive(run) ? undefined : PHASE_TONES[run.phase]}
          />
        ) : (
          isActive(run) && <Progress label={t.progress} max={1} />
        )}
        <Facts
          items={[
            max > 0 && [t.partitionsDone, t.of(formatCount(moved), formatCount(run.partitions))],
            max > 0 && [t.copied, t.of(formatBytes(run.bytes_copied), formatBytes(run.bytes))],
            [t.throttle, run.throttle ? formatByteRate(run.throttle) : t.noLimit],
            run.ended_ms != null && [t.duration, formatDuration(run.ended_ms - run.started_ms)],
          ]}
        />
        {run.messages.length > 0 && (
          <ol class="nodes-steps small" aria-label={t.steps}>
            {run.messages.map(({ text, is_warning }, index) => (
              <li key={`${index} ${text}`} class={is_warning ? 'text-warn' : 'muted'}>
                {text}
              </li>
            ))}
          </ol>
        )}
      </Stack>
    </Card>
  );
}

function Moving({ status, onCancel }: { status: Status; onCancel?: () => void }) {
  const { all, partitions } = status;
  return (
    <Card
      flush
      title={t.moving}
      description={all > partitions.length && t.firstOnly(partitions.length, all)}
      actions={all > 0 && onCancel && <ChangeButton onClick={onCancel}>{t.cancelAll}</ChangeButton>}
    >
      <Table
        label={t.moving}
        rows={partitions}
        rowKey={(row) => `${row.topic}-${row.partition}`}
        empty={
          <Empty title={t.nothingMoving} icon={ArrowLeftRight}>
            {t.nothingMovingText}
          </Empty>
        }
        columns={[
          { id: 'partition', header: t.partition, cell: (row) => <PartitionLink {...row} /> },
          {
            id: 'from',
            header: t.currentReplicas,
            secondary: true,
            cell: (row) => <Replicas ids={row.from} other={row.to} tone="bad" />,
          },
          { id: 'to', header: t.targetReplicas, cell: (row) => <Replicas ids={row.to} other={row.from} tone="good" /> },
          { id: 'origin', header: t.origin, secondary: true, cell: (row) => (row.is_own ? t.here : t.elsewhere) },
          {
            id: 'copied',
            header: t.copied,
            numeric: true,
            secondary: true,
            cell: (row) => t.of(formatBytes(row.bytes_copied), formatBytes(row.bytes)),
          },
          {
            id: 'progress',
            header: t.progress,
            cell: ({ topic, partition, bytes, bytes_copied }) => (
              <Progress
                label={t.progressOf(`${topic}-${partition}`)}
                value={bytes ? bytes_copied : undefined}
                max={bytes ?? 0}
                text={formatPercent(bytes ? bytes_copied / bytes : null)}
              />
            ),
          },
        ]}
      />
    </Card>
  );
}

export function Reassignments() {
  const query = useQuery('/api/reassignments');
  const nodes = useQuery('/api/nodes', {}, { every: 10_000 }).data?.nodes ?? [];
  const [dialog, setDialog] = useState<Dialog>();
  const close = () => setDialog(undefined);
  const status = query.data;
  const isRunning = isActive(status?.run);
  const isLost = isRunning && (query.error?.status === 0 || query.error?.status === 503);

  // A node forgets its run when it restarts.
  const lastSeen = useRef<Run>();
  if (status?.run) lastSeen.current = status.run;
  const interrupted = status && !status.run && isActive(lastSeen.current) ? lastSeen.current : undefined;
  const unfinished = interrupted ?? (status?.run?.phase === 'failed' ? status.run : undefined);
  const draining =
    unfinished?.drain ?? nodes.filter((node) => node.is_cordoned && node.replicas).map((node) => node.id);
  // A new plan also sets the throttle of the moves in progress.
  const throttle =
    status?.all || unfinished ? (status?.throttle ?? unfinished?.throttle ?? null) : (status?.throttle ?? undefined);
  const resume = (
    <ChangeButton
      onClick={() => setDialog(draining.length > 0 ? { kind: 'drain', ids: draining } : { kind: 'rebalance' })}
    >
      {draining.length > 0 ? t.continueDrain : t.continueRebalance}
    </ChangeButton>
  );

  return (
    <Page
      title={t.nodes}
      actions={
        status && (
          <MoveButtons
            disabled={isRunning}
            onRebalance={() => setDialog({ kind: 'rebalance' })}
            onDrain={() => setDialog({ kind: 'drain', ids: [] })}
          />
        )
      }
    >
      <Sections current="reassignments" moving={status?.all} />
      {isLost && (
        <Notice tone="bad" title={t.nodeLost}>
          {t.nodeLostText}
        </Notice>
      )}
      <Loaded query={query}>
        {(status) => (
          <>
            {interrupted ? (
              <Notice tone="warn" title={t.interrupted} actions={resume}>
                {t.leftoverText}
              </Notice>
            ) : (
              !isRunning &&
              (status.all > 0 || status.has_leftover_throttles) && (
                <Notice
                  tone={status.all > 0 ? 'info' : 'warn'}
                  title={status.all > 0 ? t.notOwn : t.leftover}
                  actions={resume}
                >
                  {status.all > 0 ? t.notOwnText : t.leftoverText}
                </Notice>
              )
            )}
            {status.run && (
              <RunCard
                run={status.run}
                isLost={isLost}
                onCancel={() => setDialog({ kind: 'cancel', run: status.run?.id })}
              />
            )}
            {status.error ? (
              <Notice tone="warn" title={t.listFailed}>
                {status.error}
              </Notice>
            ) : (
              <Moving status={status} onCancel={isRunning ? undefined : () => setDialog({ kind: 'cancel' })} />
            )}
          </>
        )}
      </Loaded>
      {dialog?.kind === 'rebalance' && (
        <RebalanceDialog
          hasThrottles={status?.has_leftover_throttles || !!interrupted}
          current={throttle}
          onClose={close}
        />
      )}
      {dialog?.kind === 'drain' && (
        <DrainDialog nodes={nodes} initial={dialog.ids} current={throttle} onClose={close} />
      )}
      {dialog?.kind === 'cancel' && (
        <ChangeDialog
          danger
          title={dialog.run ? t.cancelRun : t.cancelAll}
          action={dialog.run ? t.cancelRun : t.cancelAll}
          run={(previewed) => change('/api/reassignments/cancel', {}, { run: dialog.run }, previewed)}
          preview={(result) => <CancelPreview {...result} />}
          done={t.cancelRequested}
          onDone={showWarnings}
          onClose={close}
        />
      )}
    </Page>
  );
}
