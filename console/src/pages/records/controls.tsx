// The form that selects records: start position, partition, isolation level and search.
import { Search, X } from 'lucide';
import { useLayoutEffect, useState } from 'preact/hooks';
import { common, type QueryValues, setParams, ungrouped } from '../../lib';
import { Button, Checkbox, type Children, Select, TextField, Toolbar } from '../../ui';
import { t } from './text';
import { FIRST_PAGE, fromWallTime, isZone, SCOPES, type View, wallTime } from './view';

const STARTS = ['latest', 'earliest', 'offset', 'date'] as const;
type Start = (typeof STARTS)[number];

const ZONES = ['UTC', ...Intl.supportedValuesOf('timeZone').filter((zone) => zone !== 'UTC')];
const HOUR_MS = 3_600_000;

export const select = (changes: QueryValues) => setParams({ ...FIRST_PAGE, ...changes }, { push: true });

/** State that starts again whenever the address gives it a new value. */
function useDraft<T extends object>(applied: T): [T, (changes: Partial<T>) => void] {
  const [draft, setDraft] = useState(applied);
  const key = JSON.stringify(applied);
  useLayoutEffect(() => setDraft(JSON.parse(key)), [key]);
  return [draft, (changes) => setDraft((old) => ({ ...old, ...changes }))];
}

function seekOf({ from, zone, isLive, selection: { end_ms } }: View) {
  const end = end_ms === undefined ? '' : wallTime(end_ms, zone);
  const seek = { start: 'latest' as Start, offset: '', date: '', end, zone, error: '' };
  if (isLive || from === 'latest') return seek;
  if (from === 'earliest') return { ...seek, start: from as Start };
  if (from[0] === '@') return { ...seek, start: 'date' as Start, date: wallTime(Number(from.slice(1)), zone) };
  return { ...seek, start: 'offset' as Start, offset: from };
}

export function PositionForm({ view, partitions, children }: { view: View; partitions: number } & Children) {
  const [seek, change] = useDraft(seekOf(view));
  const go = (from?: string, zone?: string, to?: string) => select({ from, to, zone, live: undefined });
  const apply = ({ start, offset, date, end, zone }: typeof seek) => {
    if (start === 'latest' || start === 'earliest') return go(start === 'latest' ? undefined : start);
    if (start === 'offset')
      return /^\d+$/.test(ungrouped(offset)) ? go(ungrouped(offset)) : change({ error: t.badOffset });
    if (!isZone(zone)) return change({ error: t.badZone });
    const [from, to] = [fromWallTime(date, zone), end ? fromWallTime(end, zone) : null];
    if (from === undefined || to === undefined) return change({ error: t.badDate });
    return to !== null && to <= from
      ? change({ error: t.badEnd })
      : go(`@${from}`, zone, to === null ? undefined : `@${to}`);
  };
  const setStart = (start: Start) => {
    const next = { ...seek, start, error: '', date: seek.date || wallTime(Date.now() - HOUR_MS, view.zone) };
    change(next);
    if (start !== 'offset') apply(next);
  };
  const submit = (event: Event) => {
    event.preventDefault();
    apply(seek);
  };
  // What is typed also counts for a search or an export that follows without Go.
  const applyEdits = ({ target, relatedTarget }: FocusEvent) => {
    const isNextField =
      relatedTarget instanceof HTMLInputElement && relatedTarget.form === (target as HTMLInputElement).form;
    if (target instanceof HTMLInputElement && !isNextField && JSON.stringify(seek) !== JSON.stringify(seekOf(view)))
      apply(seek);
  };
  const { partition, read_committed } = view.selection;
  const numbers = Array.from({ length: partitions }, (_, index) => index);
  if (partition !== undefined && partition >= partitions) numbers.push(partition);
  return (
    <div class="records-position">
      <form onSubmit={submit} onFocusOut={applyEdits}>
        <Toolbar>
          <Select
            label={t.startAt}
            value={seek.start}
            onChange={setStart}
            options={STARTS.map((value) => ({ value, label: t.starts[value] }))}
          />
          {seek.start === 'offset' && (
            <TextField label={t.offset} value={seek.offset} onChange={(offset) => change({ offset, error: '' })} />
          )}
          {seek.start === 'date' && (
            <>
              <TextField
                label={t.date}
                type="datetime-local"
                step={1}
                value={seek.date}
                onChange={(date) => change({ date, error: '' })}
              />
              <TextField
                label={t.end}
                type="datetime-local"
                step={1}
                value={seek.end}
                onChange={(end) => change({ end, error: '' })}
              />
              <TextField
                label={t.zone}
                suggestions={ZONES}
                value={seek.zone}
                onChange={(zone) => change({ zone, error: '' })}
              />
            </>
          )}
          {(seek.start === 'offset' || seek.start === 'date') && <Button submit>{t.go}</Button>}
          <Select
            label={t.partition}
            value={String(partition ?? '')}
            onChange={(value) => select({ partition: value })}
            options={[{ value: '', label: common.all }, ...numbers.map((n) => ({ value: `${n}`, label: `${n}` }))]}
          />
          <Select<string>
            label={t.isolation}
            value={read_committed ? 'read_committed' : ''}
            onChange={(isolation) => select({ isolation })}
            options={[
              { value: '', label: t.readUncommitted },
              { value: 'read_committed', label: t.readCommitted },
            ]}
          />
        </Toolbar>
        {seek.error && (
          <p class="text-bad small" role="alert">
            {seek.error}
          </p>
        )}
      </form>
      <div class="row">{children}</div>
    </div>
  );
}

export function SearchForm({ view, onRepeat }: { view: View; onRepeat: () => void }) {
  const [search, change] = useDraft(view.search);
  const hasName = search.scope === 'header' || search.scope === 'field';
  const submit = (event: Event) => {
    event.preventDefault();
    const { scope, text, name, exact, ignore_case } = search;
    if (view.isFirstPage && JSON.stringify(search) === JSON.stringify(view.search)) onRepeat();
    else
      select({
        in: scope !== 'any' && scope,
        contains: text,
        name: hasName && name,
        exact: exact && 1,
        ignore_case: ignore_case && 1,
      });
  };
  const clear = () =>
    select({ in: undefined, contains: undefined, name: undefined, exact: undefined, ignore_case: undefined });
  return (
    <form class="records-search" onSubmit={submit}>
      <Toolbar>
        <Select
          label={t.searchIn}
          hideLabel
          value={search.scope}
          onChange={(scope) => change({ scope })}
          options={SCOPES.map((value) => ({ value, label: t.scopes[value] }))}
        />
        {hasName && (
          <TextField
            label={search.scope === 'field' ? t.fieldPath : t.headerName}
            hideLabel
            placeholder={search.scope === 'field' ? 'order.items[0].sku' : t.headerName}
            required={search.scope === 'field'}
            value={search.name}
            onChange={(name) => change({ name })}
          />
        )}
        <div class="records-search-text">
          <TextField
            label={t.searchText}
            hideLabel
            type="search"
            placeholder={hasName ? t.anyValue : t.searchHint}
            value={search.text}
            onChange={(text) => change({ text })}
          />
        </div>
        <Checkbox label={t.exact} checked={search.exact} onChange={(exact) => change({ exact })} />
        <Checkbox
          label={t.ignoreCase}
          checked={search.ignore_case}
          onChange={(ignore_case) => change({ ignore_case })}
        />
        <Button submit icon={Search}>
          {t.search}
        </Button>
        {view.selection.search && <Button kind="ghost" icon={X} label={t.clearSearch} onClick={clear} />}
      </Toolbar>
    </form>
  );
}
