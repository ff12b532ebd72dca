// The record browser: one line per record, which expands to show the full record.
import { ask, count, el } from '/console.js';
import { field, filter } from '/views.js';

/** The number of characters of a key or value shown in the summary line. */
const LINE = 300;

/** Renders a key, value or header. JSON is pretty-printed. */
function whole(data) {
  if (data === null) return el('span', { class: 'faint' }, 'null');
  let text = data.text;
  if (data.encoding === 'utf-8' && !data.is_cut && /^\s*[[{]/.test(text)) {
    try {
      const read = JSON.parse(text);
      const bare = (json) => json.replaceAll(/\s/g, '');
      // Reformat only if that is lossless: large integers, duplicate keys and other spellings are left unchanged.
      if (bare(JSON.stringify(read)) === bare(text)) text = JSON.stringify(read, null, 2);
    } catch { /* not JSON: show it unchanged */ }
  }
  const more = [data.encoding === 'hex' ? 'bytes, in hexadecimal' : null, data.is_cut ? `truncated, ${count(data.size)} bytes in total` : null];
  return [el('pre', {}, text), more.filter(Boolean).map((line) => el('span', { class: 'faint' }, line + ' '))];
}

/** Renders the start of a key or value on one line. */
function begun(data, kind) {
  const text = data === null ? 'null' : data.text.slice(0, LINE).replaceAll(/\s+/g, ' ');
  return el('span', { class: data === null ? kind + ' faint' : kind }, text);
}

const time = (ms) => (ms < 0 ? '-' : new Date(ms).toISOString().replace('T', ' ').replace('Z', ''));

function record(row) {
  const named = (name, value) => [el('dt', {}, name), el('dd', {}, value)];
  const made = el('details', { class: 'record' }, el('summary', {},
    el('span', { class: 'time' }, time(row.timestamp)),
    el('span', { class: 'place' }, `${row.partition}:${row.offset}`),
    begun(row.key, 'key'), begun(row.value, 'value')));
  // Render the details lazily, when the record is expanded.
  made.addEventListener('toggle', () => {
    if (made.open && made.children.length === 1) {
      made.append(el('dl', {},
        named('time', `${time(row.timestamp)} (${row.timestamp})`),
        named('partition', row.partition), named('offset', row.offset), named('size', `${count(row.size)} bytes`),
        row.headers.map((header) => named(`header ${header.key}`, whole(header.value))),
        named('key', whole(row.key)), named('value', whole(row.value))));
    }
  });
  return made;
}

function found(told) {
  const left = [
    told.is_filtered ? `${count(told.matched)} of ${count(told.scanned)} records match` : `${count(told.messages.length)} records shown`,
    told.is_whole ? null : 'the result is incomplete',
    told.partitions_left_out ? `${told.partitions_left_out} partitions were skipped` : null,
    ...told.troubles,
  ];
  const note = el('p', { class: 'faint' }, left.filter(Boolean).join('; ') + '. ' + told.note + '.');
  if (told.messages.length === 0) return [note, el('p', { class: 'empty' }, 'No records found.')];
  const head = el('div', { class: 'head', 'aria-hidden': 'true' },
    [['time', 'time'], ['place', 'partition:offset'], ['key', 'key'], ['value', 'value']].map(([kind, name]) =>
      el('span', { class: kind, title: name }, name)));
  return [note, el('div', { class: 'records' }, head, told.messages.map(record))];
}

/** Renders the filter form, followed by the results or an error. */
export async function messages(name, pairs) {
  const form = filter(['topics', name, 'messages'],
    field('partition', 'partition', pairs.partition, { inputmode: 'numeric', size: 6, placeholder: 'all' }),
    field('from', 'from', pairs.from, { size: 16, placeholder: 'latest', list: 'from' }),
    el('datalist', { id: 'from' }, ['latest', 'earliest'].map((value) => el('option', { value }))),
    field('contains', 'contains', pairs.contains, { size: 18 }),
    field('limit', 'limit', pairs.limit, { inputmode: 'numeric', size: 5, placeholder: '50' }));
  const below = await ask(['topics', name, 'messages'], pairs).then(found, (error) =>
    el('p', { class: 'bad', role: 'alert' }, error.message));
  return el('section', {}, form, below);
}
