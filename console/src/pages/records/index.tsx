// The Records tab of a topic: paging, search, live tail, and the actions on records.
import { ChevronLeft, ChevronRight, Download, Pause, Play, Plus, Radio, RefreshCw, Square } from 'lucide';
import { useEffect, useRef, useState } from 'preact/hooks';
import { ApiError, messageOf } from '../../api';
import { common, formatCount, setParams } from '../../lib';
import {
  Badge,
  Button,
  Card,
  ChangeButton,
  Empty,
  ErrorState,
  Loading,
  Notice,
  Progress,
  Select,
  Stack,
  Toolbar,
} from '../../ui';
import { FORMATS } from './bytes';
import { PositionForm, SearchForm, select } from './controls';
import { RecordDetail } from './detail';
import { ExportDialog } from './export';
import { ProduceDialog } from './produce';
import { LIVE_ROWS, type RecordsPage, useArrivals, useReading } from './reading';
import { RecordTable } from './table';
import { t } from './text';
import { LIMITS, useView, type View } from './view';
import './style.css';

type Reading = ReturnType<typeof useReading>;

/** States how far a search got. It claims to have seen everything only if it has. */
function searchSummary(page: RecordsPage): string {
  const covered = formatCount(page.covered);
  if (page.remaining > 0) return t.searched(covered, formatCount(page.remaining));
  if (page.troubles.length + page.undecoded > 0 || page.records.some((row) => row.unreadable))
    return t.searchedPart(covered);
  return page.behind > 0 ? t.searchedRange(covered, formatCount(page.behind)) : t.searchedAll(covered);
}

function Status({ view, reading }: { view: View; reading: Reading }) {
  const { page, state, stop, resume } = reading;
  const isRunning = state === 'running';
  const toggle = isRunning ? stop : resume;
  if (view.isLive)
    return (
      <>
        <Badge tone={isRunning && !reading.error ? 'good' : 'warn'}>{isRunning ? t.following : t.paused}</Badge>
        <Button small icon={isRunning ? Pause : Play} onClick={toggle}>
          {isRunning ? t.pause : t.resume}
        </Button>
        <span class="muted">{t.keeps(formatCount(LIVE_ROWS))}</span>
      </>
    );
  const count = formatCount(page?.records.filter((row) => !row.unreadable).length);
  if (!view.isSearch) return <span class="muted">{page && t.count(count)}</span>;
  return (
    <>
      {state !== 'done' && (
        <>
          <Button small icon={isRunning ? Square : Play} onClick={toggle}>
            {isRunning ? t.stop : t.continue}
          </Button>
          <Progress
            label={t.searchProgress}
            value={page?.covered ?? (isRunning ? undefined : 0)}
            max={page ? page.covered + page.remaining : 1}
          />
        </>
      )}
      <span role="status" aria-busy={isRunning}>
        {page && `${t.matches(count)} ${searchSummary(page)}`}
      </span>
    </>
  );
}

function Pager({ view, page, arrivals }: { view: View; page?: RecordsPage; arrivals: number }) {
  const [older = 0, newer = 0] = view.isBackward ? [page?.remaining, page?.behind] : [page?.behind, page?.remaining];
  const steps = [
    { label: t.newer, isPossible: newer + arrivals > 0, to: { newer: page?.newer } },
    { label: t.older, isPossible: older > 0, to: { older: page?.older } },
  ];
  return (
    <nav class="row" aria-label={t.pages}>
      {(view.isNewestFirst ? steps : steps.toReversed()).map(({ label, isPossible, to }, index) => (
        // While a page loads, the buttons stay enabled but do nothing, so that they keep the keyboard focus.
        <Button
          key={label}
          small
          icon={index === 0 ? ChevronLeft : ChevronRight}
          disabled={page && !isPossible}
          onClick={() => page && select(to)}
        >
          {label}
        </Button>
      ))}
    </nav>
  );
}

function Notices({ view, reading }: { view: View; reading: Reading }) {
  const { page, error, skipped } = reading;
  const action = (label: string, onClick: () => void) => (
    <Button small onClick={onClick}>
      {label}
    </Button>
  );
  if (!page) return null;
  return (
    <>
      {!!error && (
        <Notice tone="bad" actions={reading.state === 'stopped' && action(common.retry, reading.resume)}>
          {messageOf(error)}
        </Notice>
      )}
      {page.troubles.length > 0 && (
        <Notice tone="bad" title={t.incomplete} actions={!view.isLive && action(common.retry, reading.reload)}>
          {page.troubles.map((trouble) => (
            <div key={trouble}>{trouble}</div>
          ))}
        </Notice>
      )}
      {skipped > 0 && <Notice tone="warn">{t.skipped(formatCount(skipped))}</Notice>}
      {page.undecoded > 0 && <Notice tone="warn">{t.undecoded(formatCount(page.undecoded))}</Notice>}
      {page.unstable > 0 && (
        <Notice actions={action(t.showHidden, () => select({ isolation: undefined }))}>
          {t.hidden(formatCount(page.unstable))}
        </Notice>
      )}
    </>
  );
}

function Results({ view, reading }: { view: View; reading: Reading }) {
  const { page, error, state } = reading;
  if (page?.records.length) return <RecordTable rows={page.records} view={view} />;
  if (!page && error) {
    const isBadPosition = error instanceof ApiError && [400, 409].includes(error.status) && !view.isFirstPage;
    return (
      <>
        <ErrorState error={error} onRetry={isBadPosition ? undefined : reading.reload} />
        {isBadPosition && <Button onClick={() => select({ from: undefined, to: undefined })}>{t.startOver}</Button>}
      </>
    );
  }
  if (!page && state === 'running') return <Loading />;
  const isWhole = page && page.remaining + page.behind + page.unstable + page.troubles.length === 0;
  let empty = isWhole ? <Empty title={t.none}>{t.noneHint}</Empty> : <Empty title={t.noneHere} />;
  if (view.isSearch) empty = <Empty title={state === 'done' ? common.noMatches : t.noMatchesYet} />;
  if (view.isLive) empty = <Empty title={t.waiting} icon={Radio} />;
  return <Card flush>{empty}</Card>;
}

export function RecordsTab({ topic }: { topic: string }) {
  const view = useView();
  const reading = useReading(topic, view);
  const { page, reload } = reading;
  const [dialog, setDialog] = useState<'produce' | 'export'>();
  const partitions = useRef(0);
  partitions.current = page?.partitions ?? partitions.current;

  // A page stays still while it is read. Only an empty one fills by itself.
  const isSettled = !view.isLive && reading.state === 'done';
  const isAtEnd = isSettled && (view.isBackward ? page?.behind : page?.remaining) === 0;
  const arrivals = useArrivals(topic, view, isAtEnd ? page?.newer : undefined);
  const canFill =
    arrivals > 0 && page?.records.length === 0 && !view.isSearch && !(view.isBackward && !view.isFirstPage);
  useEffect(() => {
    if (canFill) reload();
  }, [canFill, reload]);
  const isNewest = view.isNewestFirst && view.isFirstPage;
  const onProduced = () => isSettled && isNewest && !view.selection.search && reload();

  const formats = FORMATS.map((value) => ({ value, label: t.formats[value] }));
  const pager = !view.isLive && <Pager view={view} page={page} arrivals={arrivals} />;
  return (
    <Stack>
      <PositionForm view={view} partitions={partitions.current}>
        <Button
          icon={Radio}
          pressed={view.isLive}
          onClick={() => select({ live: !view.isLive && 1, from: undefined, to: undefined })}
        >
          {t.live}
        </Button>
        <Button icon={Download} onClick={() => setDialog('export')}>
          {t.export}
        </Button>
        <ChangeButton kind="primary" icon={Plus} onClick={() => setDialog('produce')}>
          {t.produce}
        </ChangeButton>
      </PositionForm>
      <SearchForm view={view} onRepeat={reload} />
      <div class="records-status">
        <Status view={view} reading={reading} />
        {arrivals > 0 && isNewest && (
          <Button small icon={RefreshCw} onClick={reload}>
            {t.arrived}
          </Button>
        )}
        <span class="spacer" />
        <div class="records-options">
          <Toolbar>
            {(['key', 'value'] as const).map((part) => (
              <Select
                key={part}
                label={t.showAs[part]}
                value={view[`${part}Format`]}
                onChange={(format) => setParams({ [part]: format !== 'auto' && format })}
                options={formats}
              />
            ))}
          </Toolbar>
        </div>
        {pager}
      </div>
      <Notices view={view} reading={reading} />
      <Results view={view} reading={reading} />
      {!view.isLive && !!page?.records.length && (
        <div class="records-status records-options">
          <Toolbar>
            <Select<string>
              label={t.pageSize}
              value={String(view.limit)}
              onChange={(limit) => setParams({ limit: limit !== LIMITS[0] && limit })}
              options={LIMITS.toSorted((a, b) => Number(a) - Number(b)).map((value) => ({ value, label: value }))}
            />
          </Toolbar>
          <span class="spacer" />
          {page.records.length > 15 && pager}
        </div>
      )}
      {view.record && <RecordDetail topic={topic} view={view} {...view.record} onProduced={onProduced} />}
      {dialog === 'produce' && <ProduceDialog topic={topic} onDone={onProduced} onClose={() => setDialog(undefined)} />}
      {dialog === 'export' && (
        <ExportDialog
          topic={topic}
          view={view}
          page={view.isLive ? undefined : page}
          onClose={() => setDialog(undefined)}
        />
      )}
    </Stack>
  );
}
