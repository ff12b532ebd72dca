// The record browser: one line per record, which expands to show the full record.
import { callApi, count, el } from '/console.js';
import { field, filter } from '/views.js';

/** The number of characters of a key or value shown in the summary line. */
const PREVIEW_CHARS = 300;

/** Renders a key, value or header. JSON is pretty-printed. */
function fullValue(data) {
  if (data === null) return el('span', { class: 'faint' }, 'null');
  let text = data.text;
  if (data.encoding === 'utf-8' && !data.is_cut && /^\s*[[{]/.test(text)) {
    try {
      const parsed = JSON.parse(text);
      const bare = (json) => json.replaceAll(/\s/g, '');
      // Reformat only if that is lossless: large integers, duplicate keys and other spellings are left unchanged.
      if (bare(JSON.stringify(parsed)) === bare(text)) text = JSON.stringify(parsed, null, 2);
    } catch { /* not JSON: show it unchanged */ }
  }
  const more = [data.encoding === 'hex' ? 'bytes, in hexadecimal' : null, data.is_cut ? `truncated, ${count(data.size)} bytes in total` : null];
  return [el('pre', {}, text), more.filter(Boolean).map((line) => el('span', { class: 'faint' }, line + ' '))];
}

/** Renders the start of a key or value on one line. */
function preview(data, kind) {
  const text = data === null ? 'null' : data.text.slice(0, PREVIEW_CHARS).replaceAll(/\s+/g, ' ');
  return el('span', { class: data === null ? kind + ' faint' : kind }, text);
}

const time = (ms) => (ms < 0 ? '-' : new Date(ms).toISOString().replace('T', ' ').replace('Z', ''));

function record(row) {
  const entry = (name, value) => [el('dt', {}, name), el('dd', {}, value)];
  const element = el('details', { class: 'record' }, el('summary', {},
    el('span', { class: 'time' }, time(row.timestamp)),
    el('span', { class: 'place' }, `${row.partition}:${row.offset}`),
    preview(row.key, 'key'), preview(row.value, 'value')));
  // Render the details lazily, when the record is expanded.
  element.addEventListener('toggle', () => {
    if (element.open && element.children.length === 1) {
      element.append(el('dl', {},
        entry('time', `${time(row.timestamp)} (${row.timestamp})`),
        entry('partition', row.partition), entry('offset', row.offset), entry('size', `${count(row.size)} bytes`),
        row.headers.map((header) => entry(`header ${header.key}`, fullValue(header.value))),
        entry('key', fullValue(row.key)), entry('value', fullValue(row.value))));
    }
  });
  return element;
}

function searchResults(result) {
  const remarks = [
    result.is_filtered ? `${count(result.matched)} of ${count(result.scanned)} records match` : `${count(result.messages.length)} records shown`,
    result.is_whole ? null : 'the result is incomplete',
    result.partitions_left_out ? `${result.partitions_left_out} partitions were skipped` : null,
    ...result.troubles,
  ];
  const note = el('p', { class: 'faint' }, remarks.filter(Boolean).join('; ') + '. ' + result.note + '.');
  if (result.messages.length === 0) return [note, el('p', { class: 'empty' }, 'No records found.')];
  const head = el('div', { class: 'head', 'aria-hidden': 'true' },
    [['time', 'time'], ['place', 'partition:offset'], ['key', 'key'], ['value', 'value']].map(([kind, name]) =>
      el('span', { class: kind, title: name }, name)));
  return [note, el('div', { class: 'records' }, head, result.messages.map(record))];
}

/** Renders the filter form, followed by the results or an error. */
export async function messages(name, params) {
  const form = filter(['topics', name, 'messages'],
    field('partition', 'partition', params.partition, { inputmode: 'numeric', size: 6, placeholder: 'all' }),
    field('from', 'from', params.from, { size: 16, placeholder: 'latest', list: 'from' }),
    el('datalist', { id: 'from' }, ['latest', 'earliest'].map((value) => el('option', { value }))),
    field('contains', 'contains', params.contains, { size: 18 }),
    field('limit', 'limit', params.limit, { inputmode: 'numeric', size: 5, placeholder: '50' }));
  const results = await callApi(['topics', name, 'messages'], params).then(searchResults, (error) =>
    el('p', { class: 'bad', role: 'alert' }, error.message));
  return el('section', {}, form, results);
}
