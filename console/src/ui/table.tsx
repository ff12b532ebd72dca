// A table that sorts and pages, by itself or through the server.
import { ArrowDown, ArrowUp, ChevronDown, ChevronFirst, ChevronLast, ChevronLeft, ChevronRight } from 'lucide';
import { type ComponentChildren, Fragment } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { common, formatCount, type ListState } from '../lib';
import { Button, classes, Icon } from './basics';
import { Empty } from './states';
import { t } from './text';

type SortValue = string | number | bigint | boolean | null | undefined;

export interface Column<T> {
  id: string;
  header: string;
  cell: (row: T) => ComponentChildren;
  numeric?: boolean;
  /** The server sorts by this column's id. */
  sortable?: boolean;
  /** The table sorts by this value. */
  sortBy?: (row: T) => SortValue;
  /** Hidden on a phone. */
  secondary?: boolean;
  wrap?: boolean;
  actions?: boolean;
}

type Order = Omit<ListState, 'search' | 'setSearch'>;

interface TableProps<T> {
  label: string;
  rows: readonly T[];
  rowKey: (row: T) => string | number;
  columns: readonly (Column<T> | false | null | undefined)[];
  empty?: ComponentChildren;
  expand?: (row: T) => ComponentChildren;
  list?: Order;
  /** The number of rows on all pages, if the server sorts and pages. */
  total?: number;
  defaultSort?: { sort: string; descending?: boolean };
  pageSize?: number;
}

const collator = new Intl.Collator('en', { numeric: true });

/** Unknown values come last in both directions. */
function compare(a: SortValue, b: SortValue, descending: boolean): number {
  if (a == null || b == null) return Number(a == null) - Number(b == null);
  const order = typeof a === 'string' && typeof b === 'string' ? collator.compare(a, b) : Number(a > b) - Number(a < b);
  return descending ? -order : order;
}

function useLocalOrder(limit: number, initial?: { sort: string; descending?: boolean }): Order {
  const [state, setState] = useState({ sort: '', descending: false, offset: 0, ...initial });
  return {
    ...state,
    limit,
    setSort: (sort, descending) => setState({ sort, descending, offset: 0 }),
    setOffset: (offset) => setState({ ...state, offset }),
  };
}

const cellClass = <T,>(column: Column<T>, index: number) =>
  classes(
    column.numeric && 'numeric',
    column.secondary && 'secondary',
    column.actions && 'actions',
    (column.wrap ?? (index === 0 && !column.numeric)) && 'wrap',
  );

function Header<T>({ column, index, order }: { column: Column<T>; index: number; order: Order }) {
  const canSort = column.sortable || column.sortBy;
  const isSorted = canSort && order.sort === column.id;
  const direction = order.descending ? 'descending' : 'ascending';
  return (
    <th scope="col" class={cellClass(column, index)} aria-sort={isSorted ? direction : undefined}>
      {canSort ? (
        <button type="button" onClick={() => order.setSort(column.id, isSorted ? !order.descending : !!column.numeric)}>
          {column.header}
          {isSorted && <Icon icon={order.descending ? ArrowDown : ArrowUp} />}
        </button>
      ) : (
        <span class={classes(column.actions && 'sr-only')}>{column.header || common.actions}</span>
      )}
    </th>
  );
}

function Pager({ order: { offset, limit, setOffset }, all, last }: { order: Order; all: number; last: number }) {
  const step = (label: string, icon: typeof ChevronLeft, to: number) => (
    <Button small kind="ghost" icon={icon} label={label} disabled={to === offset} onClick={() => setOffset(to)} />
  );
  return (
    <div class="pager">
      <span>{t.range(formatCount(offset + 1), formatCount(Math.min(all, offset + limit)), formatCount(all))}</span>
      {step(t.firstPage, ChevronFirst, 0)}
      {step(t.previousPage, ChevronLeft, Math.max(0, offset - limit))}
      {step(t.nextPage, ChevronRight, offset >= last ? offset : offset + limit)}
      {step(t.lastPage, ChevronLast, Math.max(offset, last))}
    </div>
  );
}

export function Table<T>(props: TableProps<T>) {
  const { label, rows, rowKey, empty, expand, total } = props;
  const local = useLocalOrder(props.pageSize ?? 50, props.defaultSort);
  const order = props.list ?? local;
  const [expanded, setExpanded] = useState<ReadonlySet<string | number>>(new Set());
  const columns = props.columns.filter((column) => !!column);

  const all = total ?? rows.length;
  const last = Math.max(0, Math.ceil(all / order.limit) - 1) * order.limit;
  // Rows can disappear under the current page.
  const isPastEnd = order.offset > 0 && order.offset >= all;
  useEffect(() => {
    if (isPastEnd) order.setOffset(last);
  }, [isPastEnd, last, order]);

  if (all === 0) return <div class="table-frame">{empty ?? <Empty title={t.nothing} />}</div>;

  let shown = rows;
  if (total === undefined) {
    const sortBy = columns.find(({ id }) => id === order.sort)?.sortBy;
    if (sortBy) shown = rows.toSorted((a, b) => compare(sortBy(a), sortBy(b), order.descending));
    shown = shown.slice(order.offset, order.offset + order.limit);
  }

  const toggle = (key: string | number) => {
    const next = new Set(expanded);
    if (!next.delete(key)) next.add(key);
    setExpanded(next);
  };
  const onRowClick = (key: string | number) => (event: MouseEvent) => {
    const isControl = (event.target as Element).closest('a, button, input, select, label, dialog');
    if (!isControl && getSelection()?.isCollapsed !== false) toggle(key);
  };

  return (
    <div class="table-frame">
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll a wide table */}
      <div class="table-scroll" tabIndex={0}>
        <table aria-label={label}>
          <thead>
            <tr>
              {expand && (
                <th scope="col" class="expander">
                  <span class="sr-only">{common.details}</span>
                </th>
              )}
              {columns.map((column, index) => (
                <Header key={column.id} column={column} index={index} order={order} />
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row) => {
              const key = rowKey(row);
              const isOpen = expanded.has(key);
              return (
                <Fragment key={key}>
                  <tr class={classes(expand && 'expandable', isOpen && 'open')} onClick={expand && onRowClick(key)}>
                    {expand && (
                      <td class="expander">
                        <button
                          type="button"
                          class="button ghost compact icon-only"
                          aria-label={common.details}
                          aria-expanded={isOpen}
                          onClick={() => toggle(key)}
                        >
                          <Icon icon={isOpen ? ChevronDown : ChevronRight} />
                        </button>
                      </td>
                    )}
                    {columns.map((column, index) => (
                      <td key={column.id} class={cellClass(column, index)}>
                        {column.cell(row)}
                      </td>
                    ))}
                  </tr>
                  {expand && isOpen && (
                    <tr class="expansion">
                      <td colSpan={columns.length + 1}>
                        <div class="stack">{expand(row)}</div>
                      </td>
                    </tr>
                  )}
                </Fragment>
              );
            })}
          </tbody>
        </table>
      </div>
      {(all > order.limit || order.offset > 0) && <Pager order={order} all={all} last={last} />}
    </div>
  );
}
