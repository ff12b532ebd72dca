// One record in full: its metadata, key, value and headers. It has its own address.
import { Download, Redo2 } from 'lucide';
import { useMemo, useState } from 'preact/hooks';
import { messageOf, useAsync } from '../../api';
import { formatBytes, formatCount, href, setParams } from '../../lib';
import {
  Button,
  ChangeButton,
  CopyButton,
  Drawer,
  download,
  Empty,
  Facts,
  Row as Line,
  Link,
  Loaded,
  Notice,
  Segmented,
  Table,
} from '../../ui';
import {
  bytesOf,
  type Field,
  type Format,
  hex,
  hexDump,
  indentJson,
  isJson,
  lossyText,
  number,
  printable,
  type Row,
  utf8,
} from './bytes';
import { jsonLine, MAX_FIELD_BYTES } from './files';
import { ResendDialog } from './produce';
import { readRecord } from './reading';
import { Marks, timeOf } from './table';
import { t } from './text';
import type { View } from './view';

const SHOWN_BYTES = 256 << 10;
const HEX_BYTES = 16 << 10;
/** Longer JSON is indented but not colored. */
const COLORED_TOKENS = 10_000;

type Shown = Exclude<Format, 'auto'> | 'json';

/** Returns the formats that fit a field, the best first, and its JSON if it has any. */
function analyze(field: Field) {
  const bytes = bytesOf(field);
  const text = printable(bytes, bytes.length < field.size);
  const json = field.decoded?.json ?? (text && /^\s*[[{]/.test(text) && isJson(text) ? text : undefined);
  const formats: Shown[] = text === undefined ? ['hex', 'text'] : ['text', 'hex'];
  if (json !== undefined) formats.unshift('json');
  for (const format of ['integer', 'float'] as const) if (number(bytes, format) !== undefined) formats.push(format);
  return { bytes, json, formats };
}

function Json({ json }: { json: string }) {
  const tokens = useMemo(() => indentJson(json), [json]);
  if (tokens.length > COLORED_TOKENS) return <>{tokens.map(({ text }) => text).join('')}</>;
  return <>{tokens.map(({ text, kind }) => (kind ? <span class={`records-json-${kind}`}>{text}</span> : text))}</>;
}

interface PartProps {
  topic: string;
  row: Row;
  part: 'key' | 'value';
  field: Field;
  preferred: Format;
}

function Part({ topic, row, part, field, preferred }: PartProps) {
  const { bytes, json = '', formats } = useMemo(() => analyze(field), [field]);
  const [format, setFormat] = useState(formats.find((it) => it === preferred) ?? formats[0] ?? 'hex');
  const [error, setError] = useState<string>();
  const { decoded } = field;
  const isWhole = format === 'json' ? !decoded?.is_cut : bytes.length === field.size;
  const shownBytes = format === 'hex' ? Math.min(bytes.length, HEX_BYTES) : bytes.length;
  const { shown, copied } = useMemo(() => {
    if (format === 'json') return { shown: decoded?.is_cut ? json : <Json json={json} />, copied: json };
    if (format === 'hex') return { shown: hexDump(bytes.subarray(0, HEX_BYTES)), copied: hex(bytes) };
    if (format === 'text') return { shown: lossyText(bytes), copied: utf8(bytes) };
    return { shown: number(bytes, format), copied: number(bytes, format) };
  }, [format, bytes, json, decoded]);

  const save = async () => {
    try {
      const whole = (await readRecord(topic, row.partition, String(row.offset), MAX_FIELD_BYTES))?.[part];
      if (!whole) throw new Error(t.missingHint);
      download(`${topic}-${row.partition}-${row.offset}-${part}.bin`, bytesOf(whole), 'application/octet-stream');
    } catch (cause) {
      setError(messageOf(cause));
    }
  };
  const canSave = field.size <= MAX_FIELD_BYTES;
  const command = `ottla consume -t ${topic} -p ${row.partition} -o ${row.offset} -c 1 -f %${part === 'key' ? 'k' : 's'}`;

  return (
    <section class="records-part" aria-label={t[part]}>
      <Line>
        <h3>{t[part]}</h3>
        <span class="muted small">{formatBytes(field.size)}</span>
        {decoded && (
          <Link to={['schemas']} query={{ id: decoded.schema_id }}>
            {t.schemaLink(t.schemaFormats[decoded.format], decoded.schema_id)}
          </Link>
        )}
        <span class="spacer" />
        <Segmented<Shown>
          label={t.formatOf[part]}
          hideLabel
          value={format}
          onChange={setFormat}
          options={formats.map((value) => ({ value, label: t.formats[value] }))}
        />
        {isWhole && copied !== undefined && <CopyButton text={copied} label={t.copyOf[part]} />}
        {canSave && <Button small kind="ghost" icon={Download} label={t.downloadOf[part]} onClick={save} />}
      </Line>
      {error && <Notice tone="bad">{error}</Notice>}
      {field.decode_error && (
        <Notice tone="warn" title={t.notDecoded}>
          {field.decode_error}
        </Notice>
      )}
      {(!isWhole || (format === 'hex' && shownBytes < field.size)) && (
        <Notice title={format === 'json' ? t.jsonCut : t.cut(formatBytes(shownBytes), formatBytes(field.size))}>
          {canSave ? t.cutHint : t.tooLargeHint(formatBytes(MAX_FIELD_BYTES))} {!canSave && <code>{command}</code>}
        </Notice>
      )}
      {field.size > 0 && (
        <div class={format === 'hex' ? 'code records-hex' : 'code'}>
          {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll a long value */}
          <pre tabIndex={0}>{shown}</pre>
        </div>
      )}
    </section>
  );
}

function HeaderText({ field }: { field?: Field | null }) {
  if (!field) return <span class="records-absent">null</span>;
  const bytes = bytesOf(field);
  const isCut = bytes.length < field.size;
  const text = printable(bytes, isCut);
  return (
    <>
      {text === undefined && <span class="records-absent">{t.formats.hex} </span>}
      <span class="mono">{text ?? hex(bytes)}</span>
      {isCut && <span class="records-absent"> {t.cut(formatBytes(bytes.length), formatBytes(field.size))}</span>}
    </>
  );
}

function Contents({ topic, row, view }: { topic: string; row: Row; view: View }) {
  const { transaction: outcome, unreadable } = row;
  const formats = { key: view.keyFormat, value: view.valueFormat };
  return (
    <>
      <Line>
        <Marks row={row} />
      </Line>
      <Facts
        items={[
          [t.timestamp, `${timeOf(row, view.zone)} (${row.is_append_time ? 'LogAppendTime' : 'CreateTime'})`],
          [t.size, formatBytes(row.size)],
          [t.compression, row.compression],
          outcome && [t.transaction, t.outcomeHints[outcome]],
          !unreadable && !row.key && [t.key, 'null'],
          !unreadable && !row.value && [t.value, t.tombstoneHint],
        ]}
      />
      {unreadable && (
        <Notice tone="bad" title={t.unreadableRange(row.offset, unreadable.last_offset)}>
          {unreadable.reason}
        </Notice>
      )}
      {(['key', 'value'] as const).map((part) => {
        const field = row[part];
        return field && <Part key={part} {...{ topic, row, part, field }} preferred={formats[part]} />;
      })}
      {row.header_count > 0 && (
        <section class="records-part" aria-label={t.headers}>
          <h3>{t.headers}</h3>
          {row.headers.length < row.header_count && (
            <Notice>{t.headersCut(formatCount(row.headers.length), formatCount(row.header_count))}</Notice>
          )}
          <Table
            label={t.headers}
            rows={row.headers.map((header, index) => ({ ...header, index }))}
            rowKey={(header) => header.index}
            columns={[
              { id: 'key', header: t.headerName, cell: (header) => <HeaderText field={header.key} /> },
              { id: 'value', header: t.value, wrap: true, cell: (header) => <HeaderText field={header.value} /> },
            ]}
          />
        </section>
      )}
    </>
  );
}

interface DetailProps {
  topic: string;
  view: View;
  partition: number;
  offset: string;
  onProduced: () => void;
}

export function RecordDetail({ topic, view, partition, offset, onProduced }: DetailProps) {
  const [isResending, setResending] = useState(false);
  const record = `${partition}-${offset}`;
  const query = useAsync(record, (signal) => readRecord(topic, partition, offset, SHOWN_BYTES, signal), {
    every: false,
  });
  const row = query.data;
  const isWhole = row && !row.is_cut && !row.key?.decoded?.is_cut && !row.value?.decoded?.is_cut;
  const footer = row && (
    <>
      <CopyButton
        showLabel
        label={t.copyLink}
        text={new URL(href(['topics', topic, 'records'], { record }), location.href).href}
      />
      {isWhole && <CopyButton showLabel label={t.copyRecord} text={jsonLine(topic, row)} />}
      <span class="spacer" />
      {!row.unreadable && (
        <ChangeButton icon={Redo2} onClick={() => setResending(true)}>
          {t.resend}
        </ChangeButton>
      )}
    </>
  );
  return (
    <>
      <Drawer
        wide
        title={t.recordAt(partition, offset)}
        footer={footer}
        onClose={() => setParams({ record: undefined })}
      >
        <Loaded query={query}>
          {(found) =>
            found ? (
              <Contents topic={topic} row={found} view={view} />
            ) : (
              <Empty title={t.missing}>{t.missingHint}</Empty>
            )
          }
        </Loaded>
      </Drawer>
      {isResending && row && (
        <ResendDialog topic={topic} row={row} onDone={onProduced} onClose={() => setResending(false)} />
      )}
    </>
  );
}
