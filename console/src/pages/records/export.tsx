// Saves the records of a page, or all that match, as a file. They are read again in full for it.
import { Download } from 'lucide';
import { useEffect, useRef, useState } from 'preact/hooks';
import { messageOf, post } from '../../api';
import { common, formatBytes, formatCount } from '../../lib';
import { Button, Checkbox, Dialog, download, Notice, Progress, Segmented } from '../../ui';
import { isUncommitted } from './bytes';
import { CSV_HEADER, csvLine, jsonLine, MAX_FIELD_BYTES, omission } from './files';
import type { RecordsPage } from './reading';
import { t } from './text';
import { READ, type View } from './view';

/** The browser holds the whole file in memory. */
const MAX_FILE_BYTES = 256 << 20;

interface Status {
  records: number;
  omitted: number;
  /** The records that were left out because their transactions are aborted, or have not ended. */
  aborted: number;
  unstable: number;
  /** The records that the search saw only as bytes. */
  undecoded: number;
  covered: number;
  remaining: number;
  isRunning: boolean;
  /** The reasons why the file lacks records. */
  problems: string[];
  file?: string;
}

interface ExportProps {
  topic: string;
  view: View;
  /** The page on screen, if it has fixed bounds. */
  page?: RecordsPage;
  onClose: () => void;
}

export function ExportDialog({ topic, view, page, onClose }: ExportProps) {
  const [format, setFormat] = useState<'jsonl' | 'csv'>('jsonl');
  const [scope, setScope] = useState<'page' | 'all'>(page ? 'page' : 'all');
  const [withUncommitted, setWithUncommitted] = useState(false);
  const [status, setStatus] = useState<Status>();
  const request = useRef<AbortController>();
  useEffect(() => () => request.current?.abort('closed'), []);

  const run = async () => {
    request.current = new AbortController();
    const { signal } = request.current;
    const now: Status = {
      records: 0,
      omitted: 0,
      aborted: 0,
      unstable: 0,
      undecoded: 0,
      covered: 0,
      remaining: 0,
      isRunning: true,
      problems: [],
    };
    const parts = format === 'csv' ? [new Blob([`${CSV_HEADER}\r\n`])] : [];
    setStatus({ ...now });
    try {
      // Uncommitted records are dropped here and not by the broker, which would also hide all that follow an open one.
      const selection = { ...view.selection, read_committed: false };
      const newest = () => post(READ, { topic }, { partition: selection.partition, limit: 1 }, signal);
      const bounds =
        scope === 'page' && page
          ? page
          : { older: view.isNewestFirst ? 'earliest' : view.from, newer: (await newest()).newer };
      const range = { ...selection, until: bounds.newer, limit: 500, max_bytes: MAX_FIELD_BYTES };
      for (let from = bounds.older, size = 0; ; ) {
        const step = await post(READ, { topic }, { ...range, from, direction: 'forward' }, signal);
        const rows = step.records.filter((row) => withUncommitted || !isUncommitted(row));
        const aborted = withUncommitted ? 0 : step.records.filter((row) => row.transaction === 'aborted').length;
        now.aborted += aborted;
        now.unstable += step.records.length - rows.length - aborted;
        const lines = rows.map((row) => (format === 'csv' ? `${csvLine(row)}\r\n` : `${jsonLine(topic, row)}\n`));
        const part = new Blob(lines);
        parts.push(part);
        size += part.size;
        from = step.newer;
        const omitted = rows.filter(omission).length;
        now.omitted += omitted;
        now.records += rows.length - omitted;
        now.undecoded += step.undecoded;
        now.covered += step.covered;
        now.remaining = step.remaining;
        now.problems = step.troubles;
        setStatus({ ...now });
        if (step.remaining === 0 || step.covered === 0) break;
        if (size >= MAX_FILE_BYTES) throw new Error(t.fileFull(formatBytes(MAX_FILE_BYTES)));
      }
    } catch (error) {
      if (signal.reason === 'closed') return;
      now.problems = [...now.problems, signal.aborted ? t.exportStopped : messageOf(error)];
    }
    if (now.omitted > 0) now.problems = [...now.problems, t.omitted(formatCount(now.omitted))];
    if (now.undecoded > 0) now.problems = [...now.problems, t.undecoded(formatCount(now.undecoded))];
    if (now.unstable > 0) now.problems = [...now.problems, t.unstableLeftOut(formatCount(now.unstable))];
    const isWhole = now.problems.length === 0;
    if (isWhole || now.records + now.omitted > 0) {
      now.file = `${topic}${isWhole ? '' : '-incomplete'}.${format}`;
      download(now.file, new Blob(parts), format === 'csv' ? 'text/csv' : 'application/x-ndjson');
    }
    setStatus({ ...now, isRunning: false });
  };

  const isRunning = status?.isRunning;
  const saved = status?.file ? t.saved(formatCount(status.records), status.file) : t.notSaved;
  const footer = (
    <>
      <span class="spacer" />
      <Button kind="ghost" onClick={onClose}>
        {common.close}
      </Button>
      <Button
        kind="primary"
        icon={isRunning ? undefined : Download}
        onClick={isRunning ? () => request.current?.abort() : run}
      >
        {isRunning ? t.stopAndSave : t.export}
      </Button>
    </>
  );
  return (
    <Dialog title={t.exportTitle} onClose={onClose} footer={footer}>
      <Segmented
        label={t.records}
        value={scope}
        onChange={setScope}
        disabled={isRunning}
        hint={scope === 'all' && t.exportAllHint}
        options={[
          { value: 'page', label: t.thisPage, disabled: !page },
          { value: 'all', label: view.isSearch ? t.allMatches : t.allRecords },
        ]}
      />
      <Segmented
        label={t.format}
        value={format}
        onChange={setFormat}
        disabled={isRunning}
        hint={t.fileHints[format]}
        options={[
          { value: 'jsonl', label: 'JSON Lines' },
          { value: 'csv', label: 'CSV' },
        ]}
      />
      <Checkbox
        label={t.withUncommitted}
        hint={t.withUncommittedHint}
        checked={withUncommitted}
        onChange={setWithUncommitted}
      />
      {status && isRunning && (
        <Progress
          label={t.export}
          value={status.covered}
          max={status.covered + status.remaining}
          text={t.count(formatCount(status.records))}
        />
      )}
      <div role="status">
        {status && !isRunning && (
          <Notice tone={status.problems.length > 0 ? 'warn' : 'good'} title={saved}>
            {status.aborted > 0 && <div>{t.abortedLeftOut(formatCount(status.aborted))}</div>}
            {status.problems.map((problem) => (
              <div key={problem}>{problem}</div>
            ))}
          </Notice>
        )}
      </div>
    </Dialog>
  );
}
