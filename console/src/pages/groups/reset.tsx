// The dialog that resets a group's offsets, with a preview of every partition.
import { useRef, useState } from 'preact/hooks';
import { change, type PostBody, type PostResponse, type Previewed } from '../../api';
import { formatCount, timeZone } from '../../lib';
import { Badge, ChangeDialog, FormRow, Notice, Segmented, Stat, Stats, Table, TextField } from '../../ui';
import { wallTime } from '../records/view';
import { parseOffset, parsePartitions, parseShift, parseTime } from './input';
import { abridge, type Group, groupLabel, sum } from './labels';
import { t } from './text';

const PATH = '/api/groups/{group}/offsets';
const HOUR_MS = 3_600_000;
const POSITIONS = ['earliest', 'latest', 'offset', 'date', 'shift'] as const;
const ZONES = [...new Set(['UTC', ...Intl.supportedValuesOf('timeZone')])];

type Result = PostResponse<typeof PATH>;
type Scope = 'group' | 'topic' | 'partitions';

/** The part of the group that is selected when the dialog opens. */
export interface Selection {
  topic?: string;
  partition?: number;
}

function Effect({ skipped, isFirst }: { skipped?: number | null; isFirst: boolean }) {
  if (!skipped) return <span class="muted">{isFirst ? t.firstOffset : t.unchanged}</span>;
  if (skipped > 0) return <Badge tone="warn">{t.skips(formatCount(skipped))}</Badge>;
  return <Badge tone="info">{t.rereads(formatCount(-skipped))}</Badge>;
}

function Preview({ partitions, left_out }: Result) {
  const total = (sign: number) => sum(partitions.map((row) => Math.max(0, sign * (row.skipped ?? 0))));
  return (
    <>
      {left_out.length > 0 && (
        <Notice tone="warn" title={t.leftOut}>
          {abridge(left_out)}
        </Notice>
      )}
      <Stats>
        <Stat label={t.partitions} value={formatCount(partitions.length)} />
        <Stat label={t.skipped} value={formatCount(total(1))} tone={total(1) ? 'warn' : undefined} />
        <Stat label={t.readAgain} value={formatCount(total(-1))} />
      </Stats>
      <Table
        label={t.preview}
        rows={partitions}
        rowKey={(row) => `${row.topic}-${row.partition}`}
        pageSize={10}
        columns={[
          { id: 'topic', header: t.topic, cell: (row) => row.topic },
          { id: 'partition', header: t.partition, numeric: true, cell: (row) => row.partition },
          { id: 'from', header: t.oldOffset, numeric: true, cell: (row) => formatCount(row.from) },
          { id: 'to', header: t.newOffset, numeric: true, cell: (row) => formatCount(row.to) },
          {
            id: 'effect',
            header: t.effect,
            sortBy: (row) => row.skipped,
            cell: (row) => (
              <>
                <Effect skipped={row.skipped} isFirst={row.from == null} />{' '}
                {row.is_clamped && <span class="muted small">{t.clamped}</span>}
              </>
            ),
          },
        ]}
      />
      <div class="muted small">{t.countHint}</div>
    </>
  );
}

const doneText = ({ partitions, left_out }: Result) =>
  t.resetDone(partitions.length) + (left_out.length ? ` ${t.resetPartly(left_out.length)}` : '');

export function ResetDialog({ group, selected, onClose }: { group: Group; selected: Selection; onClose: () => void }) {
  const topics = [...new Set(group.partitions.map((row) => row.topic))];
  const hasOffsets = group.partitions.some((row) => row.committed != null);
  const firstScope =
    selected.partition !== undefined ? 'partitions' : selected.topic || !hasOffsets ? 'topic' : 'group';
  const [scope, setScope] = useState<Scope>(firstScope);
  const [topic, setTopic] = useState(selected.topic ?? topics[0] ?? '');
  const [partitions, setPartitions] = useState(String(selected.partition ?? ''));
  const [position, setPosition] = useState<(typeof POSITIONS)[number]>('earliest');
  const [offset, setOffset] = useState('');
  const [shift, setShift] = useState('');
  const [zone, setZone] = useState(timeZone);
  const [date, setDate] = useState(() => wallTime(Date.now() - HOUR_MS, zone));

  const target = (): PostBody<typeof PATH> => {
    if (position === 'shift') return { shift: parseShift(shift) };
    if (position === 'date') return { to: `@${parseTime(date, zone.trim())}` };
    return { to: position === 'offset' ? parseOffset(offset) : position };
  };
  const offsets = useRef<Record<string, string>>();
  const run = async (previewed?: Previewed) => {
    const chosen = {
      topic: topic.trim(),
      partitions: scope === 'partitions' ? parsePartitions(partitions) : undefined,
    };
    const body = {
      ...target(),
      topics: scope === 'group' ? undefined : [chosen],
      previewed_offsets: previewed && offsets.current,
    };
    const result = await change(PATH, { group: group.name }, body, previewed);
    offsets.current = Object.fromEntries(
      result.partitions.map((row) => [`${row.topic}-${row.partition}`, `${row.to}`]),
    );
    return result;
  };

  return (
    <ChangeDialog
      title={t.resetOf(groupLabel(group.name))}
      action={t.reset}
      run={run}
      preview={(result) => <Preview {...result} />}
      done={doneText}
      onClose={onClose}
      danger
      wide
    >
      {group.state !== 'Empty' && (
        <Notice tone="warn" title={t.active}>
          {t.activeHint}
        </Notice>
      )}
      <Segmented
        label={t.scope}
        value={scope}
        onChange={setScope}
        hint={group.type === 'streams' && t.streamsHint}
        options={[
          { value: 'group', label: t.wholeGroup, disabled: !hasOffsets },
          { value: 'topic', label: t.oneTopic },
          { value: 'partitions', label: t.somePartitions },
        ]}
      />
      {scope !== 'group' && (
        <FormRow>
          <TextField label={t.topic} value={topic} onChange={setTopic} suggestions={topics} required />
          {scope === 'partitions' && (
            <TextField
              label={t.partitionList}
              hint={t.partitionListHint}
              value={partitions}
              onChange={setPartitions}
              required
            />
          )}
        </FormRow>
      )}
      <Segmented
        label={t.resetTo}
        value={position}
        onChange={setPosition}
        hint={t.positionHints[position]}
        options={POSITIONS.map((value) => ({ value, label: t.positions[value] }))}
      />
      {position === 'offset' && <TextField label={t.newOffset} value={offset} onChange={setOffset} required />}
      {position === 'shift' && (
        <TextField label={t.shiftBy} value={shift} onChange={setShift} placeholder="-100" required />
      )}
      {position === 'date' && (
        <FormRow>
          <TextField label={t.dateTime} type="datetime-local" step={1} value={date} onChange={setDate} required />
          <TextField label={t.zone} value={zone} onChange={setZone} suggestions={ZONES} required />
        </FormRow>
      )}
    </ChangeDialog>
  );
}
