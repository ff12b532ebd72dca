// The export formats. A record is written whole or reported as missing, never truncated.
import { bytesOf, type Field, printable, type Row, utf8 } from './bytes';

/** The largest key or value that the API returns whole. */
export const MAX_FIELD_BYTES = 8 << 20;

const TOO_LARGE = 'the record is larger than 8 MiB, the limit of an export; read it with ottla consume';

/** Returns the reason why a row has no complete data. */
export function omission(row: Row): string | undefined {
  if (row.unreadable) return `offsets ${row.offset} to ${row.unreadable.last_offset}: ${row.unreadable.reason}`;
  return row.is_cut ? TOO_LARGE : undefined;
}

const jsonOf = (field?: Field | null) => (field ? (utf8(bytesOf(field)) ?? { base64: field.base64 }) : null);
const headersOf = (row: Row) => row.headers.map(({ key, value }) => [jsonOf(key), jsonOf(value)]);
const decodedOf = (field?: Field | null) => (field?.decoded?.is_cut === false ? field.decoded : undefined);

/** The format of `ottla consume -J`, which `ottla produce -J` restores, with a few more fields. */
export function jsonLine(topic: string, row: Row): string {
  const error = omission(row);
  const json = JSON.stringify;
  // The values are JSON text, so that numbers keep every digit.
  const fields = {
    topic: json(topic),
    partition: row.partition,
    offset: row.offset,
    ts: row.exact_timestamp ?? row.timestamp,
    transaction: row.transaction && json(row.transaction),
    ...(error
      ? { error: json(error) }
      : {
          key: json(jsonOf(row.key)),
          payload: json(jsonOf(row.value)),
          headers: json(headersOf(row)),
          decoded_key: decodedOf(row.key)?.json.replace(/[\r\n]/g, ' '),
          decoded_payload: decodedOf(row.value)?.json.replace(/[\r\n]/g, ' '),
        }),
  };
  const present = Object.entries(fields).filter(([, value]) => value != null);
  return `{${present.map(([name, value]) => `"${name}":${value}`).join(',')}}`;
}

/** Quotes a cell. An apostrophe keeps a spreadsheet from taking text for a formula. */
function cell(text: string): string {
  const isFormula = /^(?:[\t\r\n]|\s*[=+\-@＝＋－＠])/.test(text) && !/^-\d+(?:\.\d+)?$/.test(text);
  return `"${isFormula ? "'" : ''}${text.replaceAll('"', '""')}"`;
}

/** Returns a field's text and the name of its encoding. */
function encoded(field?: Field | null): [string, string] {
  if (!field) return ['', 'null'];
  const decoded = decodedOf(field);
  if (decoded) return [decoded.json, decoded.format.toLowerCase()];
  const text = printable(bytesOf(field));
  return text === undefined ? [field.base64, 'base64'] : [text, 'text'];
}

/** It starts with a byte order mark, without which Excel does not read UTF-8. */
export const CSV_HEADER =
  '\ufeffpartition,offset,timestamp,transaction,key,key_encoding,value,value_encoding,headers,error';

export function csvLine(row: Row): string {
  const error = omission(row);
  const date = new Date(row.timestamp);
  const time = row.exact_timestamp ?? (row.timestamp < 0 ? '' : (date.toJSON() ?? String(row.timestamp)));
  const data = error
    ? ['', '', '', '', '']
    : [...encoded(row.key), ...encoded(row.value), JSON.stringify(headersOf(row))];
  return [row.partition, row.offset, ...[time, row.transaction ?? '', ...data, error ?? ''].map(cell)].join(',');
}
