// The dialogs that add partitions, delete records and delete a topic.
import { useRef, useState } from 'preact/hooks';
import { change, type PostResponse, type Previewed } from '../../api';
import { formatBytes, formatCount, navigate, timeZone, ungrouped } from '../../lib';
import { ChangeDialog, Facts, Notice, Segmented, Table, TextField } from '../../ui';
import { t } from './text';

interface DialogProps {
  topic: string;
  onClose: () => void;
}

export function AddPartitionsDialog({ topic, partitions, onClose }: DialogProps & { partitions: number }) {
  const [total, setTotal] = useState(String(partitions + 1));
  return (
    <ChangeDialog
      title={t.addPartitions}
      action={t.addPartitions}
      run={(previewed) =>
        change('/api/topics/{topic}/add-partitions', { topic }, { partitions: Number(total) }, previewed)
      }
      preview={(result) => (
        <>
          <Facts
            items={[
              [t.topic, topic],
              [t.partitions, `${formatCount(result.partitions_before)} → ${formatCount(result.partitions)}`],
            ]}
          />
          <Notice tone="warn">{t.keysMove}</Notice>
        </>
      )}
      done={(result) => t.grown(topic, result.partitions)}
      onClose={onClose}
    >
      <TextField
        label={t.newTotal}
        hint={t.currently(formatCount(partitions))}
        type="number"
        min={1}
        max={2 ** 31 - 1}
        value={total}
        onChange={setTotal}
        required
      />
    </ChangeDialog>
  );
}

type Bound = keyof typeof t.bounds;

function DeletedRecords({ result }: { result: PostResponse<'/api/topics/{topic}/delete-records'> }) {
  if (result.records === 0) return <Notice>{t.nothingToDelete}</Notice>;
  return (
    <>
      <Notice tone="warn" title={t.deletesRecords(formatCount(result.records))}>
        {t.keepsLater}
      </Notice>
      <Table
        label={t.partitions}
        rows={result.partitions}
        rowKey={(row) => row.partition}
        pageSize={5}
        columns={[
          { id: 'partition', header: t.partition, numeric: true, cell: (row) => row.partition },
          {
            id: 'start',
            header: t.startOffset,
            numeric: true,
            secondary: true,
            cell: (row) => formatCount(row.start_offset),
          },
          { id: 'new', header: t.newStartOffset, numeric: true, cell: (row) => formatCount(row.new_start_offset) },
          { id: 'records', header: t.records, numeric: true, cell: (row) => formatCount(row.records) },
        ]}
      />
    </>
  );
}

export function DeleteRecordsDialog(
  props: DialogProps & { partitions: number; partition?: number; onDone: () => void },
) {
  const { topic, partitions } = props;
  const [partition, setPartition] = useState(String(props.partition ?? (partitions === 1 ? 0 : '')));
  const [bound, setBound] = useState<Bound>('all');
  const [time, setTime] = useState('');
  const [offset, setOffset] = useState('');
  const offsets = useRef<Record<string, string>>({});
  const run = async (previewed?: Previewed) => {
    const bounds = {
      all: { all: true },
      time: { before_ms: Date.parse(timeZone() === 'UTC' ? `${time}Z` : time) },
      offset: { before_offset: ungrouped(offset) },
    };
    const body = { partition: partition === '' ? undefined : Number(partition), ...bounds[bound] };
    const path = '/api/topics/{topic}/delete-records';
    if (previewed) return change(path, { topic }, { ...body, previewed_offsets: offsets.current }, previewed);
    const preview = await change(path, { topic }, body);
    offsets.current = Object.fromEntries(preview.partitions.map((row) => [row.partition, `${row.new_start_offset}`]));
    return preview;
  };
  const options = (['all', 'time', 'offset'] as const).map((value) => ({ value, label: t.bounds[value] }));
  return (
    <ChangeDialog
      title={t.deleteRecords}
      action={t.deleteRecords}
      danger
      confirmName={topic}
      run={run}
      preview={(result) => <DeletedRecords result={result} />}
      blocked={(result) => result.records === 0}
      done={(result) => t.recordsDeleted(formatCount(result.records))}
      onDone={props.onDone}
      onClose={props.onClose}
    >
      <TextField
        label={t.partition}
        type="number"
        min={0}
        max={partitions - 1}
        placeholder={t.allPartitions}
        required={bound === 'offset'}
        value={partition}
        onChange={setPartition}
      />
      <Segmented label={t.whichRecords} value={bound} onChange={setBound} options={options} />
      {bound === 'time' && (
        <TextField label={t.time(timeZone())} type="datetime-local" step={1} value={time} onChange={setTime} required />
      )}
      {bound === 'offset' && <TextField label={t.keepFrom} value={offset} onChange={setOffset} mono required />}
    </ChangeDialog>
  );
}

export function DeleteTopicDialog({ topic, onClose }: DialogProps) {
  return (
    <ChangeDialog
      title={t.deleteTopic}
      action={t.deleteTopic}
      danger
      confirmName={topic}
      run={(previewed) => change('/api/topics/{topic}/delete', { topic }, {}, previewed)}
      preview={(result) => (
        <>
          <Notice tone="warn">
            {result.has_permission ? t.deletesTopic(topic) : `${t.deletesTopic(topic)} ${t.mayNotDelete}`}
          </Notice>
          <Facts
            items={[
              [t.partitions, formatCount(result.partitions)],
              [t.records, formatCount(result.records)],
              [t.sizeOnDisk, formatBytes(result.size_bytes)],
              result.remote_bytes != null && [t.tier.remoteSize, formatBytes(result.remote_bytes)],
            ]}
          />
        </>
      )}
      done={t.deleted(topic)}
      onDone={() => navigate(['topics'])}
      onClose={onClose}
    />
  );
}
