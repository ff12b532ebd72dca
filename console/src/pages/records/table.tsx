// The table of records, one line for each.
import { useMemo } from 'preact/hooks';
import { formatBytes, formatTime, href, setParams, useLocation } from '../../lib';
import { Badge, Table } from '../../ui';
import { type Field, type Format, preview, type Row } from './bytes';
import { LIVE_ROWS } from './reading';
import { t } from './text';
import type { View } from './view';

const TONES = { aborted: 'bad', open: 'warn', unstable: 'warn' } as const;

/** Marks a record that a consumer may not get as it is shown. */
export function Marks({ row }: { row: Row }) {
  const outcome = row.transaction;
  return (
    <>
      {outcome && outcome !== 'committed' && (
        <Badge tone={TONES[outcome]} title={t.outcomeHints[outcome]}>
          {t.outcomes[outcome]}
        </Badge>
      )}
      {row.unreadable && <Badge tone="bad">{t.unreadable}</Badge>}
      {!row.unreadable && !row.value && <Badge title={t.tombstoneHint}>{t.tombstone}</Badge>}
    </>
  );
}

function Preview({ field, format }: { field: Field; format: Format }) {
  const { text, isHex } = useMemo(() => preview(field, format), [field, format]);
  if (field.size === 0) return <span class="records-absent">{t.empty}</span>;
  return (
    <>
      {field.decode_error && format === 'auto' && (
        <Badge tone="warn" title={field.decode_error}>
          {t.notDecoded}
        </Badge>
      )}
      {field.decoded && format === 'auto' && <Badge tone="info">{t.schemaFormats[field.decoded.format]}</Badge>}
      {isHex && format !== 'hex' && <Badge>{t.formats.hex}</Badge>}
      <span class="mono truncate">{text}</span>
    </>
  );
}

export const timeOf = (row: Row, zone: string) =>
  row.exact_timestamp ?? formatTime(row.timestamp, { millis: true, zone });

export function RecordTable({ rows, view }: { rows: Row[]; view: View }) {
  const { parts, query } = useLocation();
  const place = (row: Row) => `${row.partition}-${row.offset}`;
  // A click anywhere on a row follows its link, which is what the keyboard uses.
  const onClick = (event: MouseEvent) => {
    const target = event.target as Element;
    const record = target.closest('tr')?.querySelector('a')?.dataset.record;
    if (record && !target.closest('a') && getSelection()?.isCollapsed !== false) setParams({ record }, { push: true });
  };
  return (
    // biome-ignore lint/a11y/noStaticElementInteractions lint/a11y/useKeyWithClickEvents: each row has a link
    <div class="records-table" onClick={onClick}>
      <Table
        label={t.records}
        rows={rows}
        rowKey={place}
        pageSize={LIVE_ROWS}
        columns={[
          { id: 'time', header: t.timestamp, secondary: true, wrap: false, cell: (row) => timeOf(row, view.zone) },
          { id: 'partition', header: t.partition, numeric: true, secondary: true, cell: (row) => row.partition },
          {
            id: 'offset',
            header: t.offset,
            numeric: true,
            cell: (row) => (
              <a
                href={href(parts, { ...query, record: place(row) })}
                data-record={place(row)}
                aria-label={t.recordAt(row.partition, row.offset)}
              >
                <span class="records-phone">{row.partition}:</span>
                {row.offset}
              </a>
            ),
          },
          {
            id: 'key',
            header: t.key,
            cell: (row) => (
              <div class="records-cell records-key">
                {row.key && <Preview field={row.key} format={view.keyFormat} />}
                {!row.key && !row.unreadable && <span class="records-absent">null</span>}
              </div>
            ),
          },
          {
            id: 'value',
            header: t.value,
            cell: (row) => (
              <div class="records-cell records-value">
                <Marks row={row} />
                {row.value && <Preview field={row.value} format={view.valueFormat} />}
                {row.unreadable && <span class="truncate">{row.unreadable.reason}</span>}
              </div>
            ),
          },
          { id: 'headers', header: t.headers, numeric: true, secondary: true, cell: (row) => row.header_count || '' },
          { id: 'size', header: t.size, numeric: true, secondary: true, cell: (row) => formatBytes(row.size) },
        ]}
      />
    </div>
  );
}
