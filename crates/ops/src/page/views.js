// The console's views. Each renders one element from API data. Only the group page can change the cluster.
import { callApi, count, el, navigate, history, link, table } from '/console.js';
import { messages } from '/records.js';

const PAGE = 50;

/** Formats a byte count with a suitable unit. */
function bytes(value) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  let at = 0;
  while (value >= 1024 && at < units.length - 1) { value /= 1024; at += 1; }
  return `${value >= 100 || at === 0 ? Math.round(value) : value.toFixed(1)} ${units[at]}`;
}

/** Returns a counter's per-second rate between consecutive overview responses. */
function rates(name) {
  const out = [];
  for (let at = 1; at < history.length; at += 1) {
    const seconds = (history[at].at - history[at - 1].at) / 1000;
    const increase = history[at].traffic[name] - history[at - 1].traffic[name];
    // Counters restart from zero when the node restarts.
    if (seconds > 0.2) out.push(Math.max(0, increase) / seconds);
  }
  return out;
}

function plot(values) {
  const svg = document.createElementNS('http://www.w3.org/2000/svg', 'svg');
  svg.setAttribute('viewBox', '0 0 100 30');
  svg.setAttribute('preserveAspectRatio', 'none');
  svg.setAttribute('aria-hidden', 'true');
  const line = document.createElementNS(svg.namespaceURI, 'polyline');
  const shown = values.slice(-60);
  const max = Math.max(1e-9, ...shown);
  line.setAttribute('points', shown.map((value, at) => `${(at * 100) / Math.max(1, shown.length - 1)},${29 - (27 * value) / max}`).join(' '));
  svg.append(line);
  return svg;
}

function tile(value, label, kind, extra) {
  return el('div', { class: 'tile' }, el('b', { class: kind }, value), el('span', {}, label), extra);
}

function rate(name, label, format) {
  const values = rates(name);
  return tile(values.length ? format(values.at(-1)) + '/s' : '-', label, null, plot(values));
}

const overview = {
  async render(_, { cluster, traffic }) {
    const out = el('section', {}, el('h1', {}, 'Overview'));
    if (cluster) {
      const up = cluster.brokers.filter((broker) => !broker.is_fenced).length;
      const voters = cluster.quorum?.members.filter((member) => member.votes).length ?? 0;
      const survives = cluster.quorum?.survives;
      out.append(el('p', {},
        `${up} of ${cluster.brokers.length} brokers up; `,
        cluster.quorum
          ? `quorum of ${voters}, leader ${cluster.quorum.leader}, `
            + (survives === null ? 'without a majority' : `survives ${survives} controller failure${survives === 1 ? '' : 's'}`)
          : 'quorum status unavailable'));
      const severity = (value) => (value > 0 ? 'bad' : 'good');
      out.append(el('div', { class: 'tiles' },
        tile(count(up), 'brokers up', up < cluster.brokers.length ? 'warn' : null),
        tile(count(cluster.topics), 'topics'),
        tile(count(cluster.partitions), 'partitions'),
        tile(count(cluster.under_replicated), 'under-replicated', severity(cluster.under_replicated)),
        tile(count(cluster.under_min_isr), 'under min.insync.replicas', severity(cluster.under_min_isr)),
        tile(count(cluster.offline), 'offline', severity(cluster.offline))));
    }
    out.append(el('h2', {}, 'This node'), el('div', { class: 'tiles' },
      rate('messages_in', 'records written', (value) => count(Math.round(value))),
      rate('bytes_in', 'bytes written', bytes),
      rate('bytes_out', 'bytes read', bytes),
      rate('requests', 'requests', (value) => count(Math.round(value))),
      tile(count(traffic.connections), 'connections')));
    if (cluster?.troubles.length) {
      out.append(el('h2', {}, 'Unhealthy partitions'), table([
        ['topic', (row) => link(['topics', row.topic, 'partitions'], row.topic)],
        ['partition', (row) => row.partition, 'number'],
        ['status', (row) => row.trouble.replaceAll('_', ' '), 'bad'],
      ], cluster.troubles, ''));
    }
    return out;
  },
};

function ago(ms) {
  if (!(ms > 0)) return 'unknown';
  const seconds = Math.max(0, (Date.now() - ms) / 1000);
  return seconds < 2 ? 'now' : seconds < 120 ? `${Math.round(seconds)} s ago` : `${Math.round(seconds / 60)} min ago`;
}

const nodes = {
  async render({ parts }, { cluster }) {
    if (parts[1]) return configs(`Node ${parts[1]}`, await callApi(['nodes', parts[1], 'configs']));
    if (!cluster) return el('p', { class: 'empty' }, 'The cluster is unreachable.');
    const out = el('section', {}, el('h1', {}, 'Nodes'), el('h2', {}, 'Brokers'), table([
      ['id', (row) => link(['nodes', row.id], row.id), 'number'],
      ['address', (row) => row.address, 'mono'],
      ['state', (row) => el('span', { class: row.is_fenced ? 'bad' : 'good' }, row.is_fenced ? 'fenced' : 'up')],
      ['leaders', (row) => count(row.leads), 'number'],
      ['replicas', (row) => count(row.replicas), 'number'],
      ['out of sync', (row) => count(row.behind), 'number'],
      ['rack', (row) => row.rack ?? '-'],
    ], cluster.brokers, 'No brokers.'));
    if (cluster.quorum) {
      out.append(el('h2', {}, 'Metadata quorum'),
        el('p', {}, `epoch ${cluster.quorum.epoch}, high watermark ${count(cluster.quorum.high_watermark)}`), table([
          ['id', (row) => row.id, 'number'],
          ['role', (row) => (row.leads ? 'leader' : row.votes ? 'voter' : 'observer')],
          ['lag', (row) => count(row.lag), 'number'],
          ['caught up', (row) => ago(row.caught_up_ms)],
        ], cluster.quorum.members, 'No quorum members.'));
    }
    return out;
  },
};

/** Renders the pagination buttons. */
function pages(parts, params, all) {
  const offset = Number(params.offset ?? 0);
  const to = (value, text) => el('button', { type: 'button', onclick: () => navigate(parts, { ...params, offset: value || '' }) }, text);
  if (all <= PAGE) return null;
  return el('p', {},
    offset > 0 ? to(Math.max(0, offset - PAGE), 'previous') : null, ' ',
    `${offset + 1} to ${Math.min(all, offset + PAGE)} of ${count(all)}`, ' ',
    offset + PAGE < all ? to(offset + PAGE, 'next') : null);
}

/** Creates a form whose fields become query parameters of the URL fragment. */
export function filter(parts, ...fields) {
  const form = el('form', {}, fields, el('button', {}, 'show'));
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    navigate(parts, Object.fromEntries(new FormData(form)));
  });
  return form;
}

export const field = (name, label, value, more = {}) => el('label', {}, label, el('input', { name, value: value ?? '', ...more }));

const topics = {
  // Records are reloaded only on request, not by the refresh timer.
  refreshes: ({ parts }) => !(parts[1] && (parts[2] ?? 'messages') === 'messages'),
  async render({ parts, params }) {
    if (parts[1]) return topic(parts, params);
    const response = await callApi(['topics'], { ...params, limit: PAGE });
    const internal = el('label', {}, 'internal topics', el('input', { type: 'checkbox', name: 'internal', value: 'yes', checked: params.internal }));
    const sort = el('label', {}, 'sort by', el('select', { name: 'sort' }, ['name', 'partitions', 'trouble'].map((by) =>
      el('option', { value: by, selected: params.sort === by }, by === 'trouble' ? 'status' : by))));
    return el('section', {}, el('h1', {}, 'Topics'),
      filter(['topics'], field('search', 'name contains', params.search, { type: 'search' }), sort, internal), table([
        ['topic', (row) => link(['topics', row.name], row.name)],
        ['partitions', (row) => count(row.partitions), 'number'],
        ['replicas', (row) => count(row.replication_factor), 'number'],
        ['records (approx.)', (row) => count(row.records), 'number'],
        ['status', (row) => row.offline ? el('span', { class: 'bad' }, `${row.offline} offline`)
          : row.under_replicated ? el('span', { class: 'warn' }, `${row.under_replicated} under-replicated`) : '-'],
      ], response.topics, params.search ? 'No matching topics.' : 'No topics yet: ottla topic create orders'),
      pages(['topics'], params, response.all));
  },
};

async function topic(parts, params) {
  const [, name, tab = 'messages'] = parts;
  const tabs = el('div', { class: 'tabs' }, ['messages', 'partitions', 'configs'].map((item) => {
    const to = link(['topics', name, item], item);
    if (item === tab) to.setAttribute('aria-current', 'page');
    return to;
  }));
  const body = tab === 'partitions' ? partitions(await callApi(['topics', name], { limit: 1000 }))
    : tab === 'configs' ? configs(null, await callApi(['topics', name, 'configs']))
    : await messages(name, params);
  return el('section', {}, el('h1', {}, name), tabs, body);
}

function partitions(response) {
  const chip = (row, id) => el('span', {
    class: 'chip ' + (id === row.leader ? 'leader' : row.in_sync.includes(id) ? '' : 'behind'),
    title: id === row.leader ? 'leader' : row.in_sync.includes(id) ? 'in sync' : 'not in sync',
  }, id);
  return table([
    ['partition', (row) => row.partition, 'number'],
    ['leader', (row) => (row.leader < 0 ? el('span', { class: 'bad' }, 'none') : row.leader), 'number'],
    ['replicas', (row) => row.replicas.map((id) => chip(row, id))],
    ['ISR', (row) => row.in_sync.join(', '), 'mono'],
    ['start offset', (row) => count(row.first_offset), 'number'],
    ['end offset', (row) => count(row.next_offset), 'number'],
    ['leader epoch', (row) => row.leader_epoch, 'number'],
  ], response.partitions, 'No partitions.');
}

/** Allows a line break after each dot of a name. */
const dotted = (name) => name.split(/(?<=\.)/).flatMap((part) => [part, el('wbr')]);

function configs(title, rows) {
  const sorted = [...rows].sort((a, b) => a.is_default - b.is_default || a.name.localeCompare(b.name));
  return el('section', {}, title ? el('h1', {}, title) : null, table([
    ['key', (row) => el('span', { class: row.is_default ? 'faint' : null, title: row.meaning }, dotted(row.name)), 'mono name'],
    ['value', (row) => (row.is_sensitive ? el('span', { class: 'faint' }, 'hidden') : row.value ?? '-'), 'mono wide'],
    ['source', (row) => row.source],
    ['description', (row) => el('span', { class: 'faint' }, row.meaning ?? '')],
  ], sorted, 'Nothing is configured.'));
}

const groups = {
  async render({ parts, params }) {
    if (parts[1]) return group(await callApi(['groups', parts[1]]));
    const response = await callApi(['groups'], { ...params, limit: PAGE });
    return el('section', {}, el('h1', {}, 'Groups'),
      filter(['groups'], field('search', 'name contains', params.search, { type: 'search' })),
      response.notices.map((line) => el('p', { class: 'warn' }, line)), table([
        ['group', (row) => link(['groups', row.name], row.name)],
        ['state', (row) => row.state],
        ['type', (row) => row.type],
        ['coordinator', (row) => row.coordinator, 'number'],
        ['topics', (row) => row.topics.join(', ')],
        ['lag', (row) => count(row.lag), 'number'],
        ['max partition lag', (row) => count(row.most_lag), 'number'],
      ], response.groups, 'No groups yet: a consumer with a group.id creates one.'),
      pages(['groups'], params, response.all));
  },
};

/** Share group columns: in-flight records, the age of the oldest, and the highest delivery count. */
const shareColumns = [
  ['in flight', (row) => count(row.in_flight), 'number'],
  ['held for', (row) => (row.in_flight ? `${Math.round(row.held_ms / 1000)} s` : '-'), 'number'],
  ['deliveries', (row) => (row.in_flight ? row.deliveries : '-'), 'number'],
];

/** Creates the form that resets the offsets of an empty group, after the user confirms a dry run. */
function reset(name) {
  const statusLine = el('span', { role: 'status' });
  const form = el('form', {},
    field('to', 'reset to', 'earliest', { required: true, title: 'earliest, latest, an offset, or @ and milliseconds since 1970' }),
    el('button', {}, 'reset offsets'), statusLine);
  form.addEventListener('submit', async (event) => {
    event.preventDefault();
    const params = Object.fromEntries(new FormData(form));
    const move = (more) => callApi(['groups', name, 'offsets'], { ...params, ...more }, 'POST');
    try {
      const { partitions, left_out: leaderless } = await move({ dry_run: 'yes' });
      if (leaderless.length > 0) throw new Error(`no leader for ${leaderless.join(', ')}`);
      const lines = partitions.slice(0, 20).map((row) => `${row.topic}-${row.partition}: ${row.from} to ${row.to}`);
      const rest = partitions.length > lines.length ? [`and ${partitions.length - lines.length} more`] : [];
      if (!confirm([`Reset the offsets of ${name}?`, ...lines, ...rest].join('\n'))) return;
      statusLine.textContent = `offsets reset in ${(await move({})).partitions.length} partitions`;
    } catch (error) {
      statusLine.textContent = error.message;
    }
  });
  return form;
}

function group(response) {
  const epoch = response.epoch === null ? '' : `, epoch ${response.epoch} (assignment epoch ${response.assignment_epoch})`;
  const shared = response.protocol === 'share' ? shareColumns : [];
  return el('section', {}, el('h1', {}, response.name), el('p', {}, `${response.state}, ${response.assignor || 'no assignor'}${epoch}`),
    response.notices.map((line) => el('p', { class: 'warn' }, line)),
    el('h2', {}, 'Partitions'), table([
      ['topic', (row) => link(['topics', row.topic], row.topic)],
      ['partition', (row) => row.partition, 'number'],
      ['committed', (row) => count(row.committed), 'number'],
      ['end offset', (row) => count(row.next_offset), 'number'],
      ['lag', (row) => count(row.lag), 'number'],
      ...shared,
      ['member', (row) => row.member ?? '-', 'mono'],
    ], response.partitions, 'No committed offsets.'),
    response.state === 'Empty' && response.partitions.length > 0 ? reset(response.name) : null,
    el('h2', {}, 'Members'), table([
      ['member', (row) => row.id, 'mono'],
      ['client', (row) => row.client],
      ['host', (row) => row.host, 'mono'],
      ['epoch', (row) => row.epoch ?? '-', 'number'],
      ...shared,
      ['partitions', (row) => row.partitions.join(', '), 'mono'],
    ], response.members, 'No members.'));
}

const clients = {
  async render({ parts, params }) {
    if (parts[1]) return client(await callApi(['clients', parts[1]]));
    const response = await callApi(['clients'], { ...params, limit: PAGE });
    return el('section', {}, el('h1', {}, 'Clients'),
      el('p', {}, 'Clients that push their metrics to this node (KIP-714). Each client pushes to one broker.'),
      filter(['clients'], field('search', 'name contains', params.search, { type: 'search' })), table([
        ['client', (row) => link(['clients', row.id], row.name || row.id)],
        ['software', (row) => row.software],
        ['address', (row) => row.address, 'mono'],
        ['last push', (row) => `${Math.round(row.age_seconds)} s ago`],
        ['metrics', (row) => count(row.metrics), 'number'],
      ], response.clients, 'No clients. To subscribe to their metrics, run: bin/kafka-client-metrics.sh --alter --generate-name --metrics org.apache.kafka.producer.'),
      pages(['clients'], params, response.all));
  },
};

function client({ client, metrics }) {
  const labels = (row) => Object.entries(row.labels).map(([key, value]) => `${key}=${value}`).join(', ');
  const formatValue = (row) => (Number.isInteger(row.value) && row.value >= 0 ? count(row.value) : row.value?.toPrecision(4) ?? '-');
  return el('section', {}, el('h1', {}, client.name || client.id),
    el('p', {}, `${client.software} at ${client.address}, instance ${client.id}`), table([
      ['metric', (row) => dotted(row.name), 'mono name'],
      ['labels', labels, 'mono'],
      ['value', formatValue, 'number'],
      ['', (row) => (row.is_total ? 'total' : '')],
    ], metrics, 'No metrics received yet.'));
}

const missing = { async render() { return el('p', { class: 'empty' }, 'No such view.'); } };

export const views = { overview, topics, groups, nodes, clients, missing };
