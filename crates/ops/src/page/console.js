// The console shell: API calls, rendering and navigation. To prevent XSS, cluster data is only ever inserted as text nodes.
import { views } from '/views.js';

/** Creates an element: el('td', {class: 'number'}, 7). Children are elements or text; null, undefined and false are skipped. */
export function el(name, attributes = {}, ...children) {
  const made = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (key.startsWith('on')) made.addEventListener(key.slice(2), value);
    else if (value !== null && value !== undefined && value !== false) made.setAttribute(key, value === true ? '' : value);
  }
  made.append(...children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false));
  return made;
}

/** Creates a table. Columns are [heading, row => cell, class]. On a narrow screen each row becomes a card. */
export function table(columns, rows, empty) {
  if (rows.length === 0) return el('p', { class: 'empty' }, empty);
  const head = el('tr', {}, columns.map(([name, , kind]) => el('th', { class: kind, scope: 'col' }, name)));
  const body = rows.map((row) =>
    el('tr', {}, columns.map(([name, cell, kind]) => el('td', { class: kind, 'data-name': name }, cell(row)))));
  return el('div', { class: 'scroll' }, el('table', { class: 'cards' }, el('thead', {}, head), el('tbody', {}, body)));
}

/** Formats a number with thin spaces between thousands, or a dash if it is unknown. */
export const count = (value) =>
  value === null || value === undefined || value < 0 ? '-' : value.toLocaleString('en').replaceAll(',', '\u2009');

export const link = (path, text) => el('a', { href: '#/' + path.map(encodeURIComponent).join('/') }, text);

/** Thrown on HTTP 401: the node requires a login. */
class Unnamed extends Error {}

const own = { accept: 'application/json', 'x-ottla-console': '1' };

/** Calls the JSON API. Throws the node's error message if the request fails. */
export async function ask(path, pairs = {}, method = 'GET') {
  const query = new URLSearchParams(Object.entries(pairs).filter(([, value]) => value !== '' && value !== null && value !== undefined));
  const target = '/api/' + path.map(encodeURIComponent).join('/') + (query.size ? '?' + query : '');
  const answer = await fetch(target, { method, headers: own });
  const told = await answer.json();
  if (answer.status === 401) throw new Unnamed(told.error);
  if (!answer.ok) throw new Error(told.error ?? answer.statusText);
  return told;
}

/** Parses the URL fragment into path segments and query parameters. */
export function place() {
  const [path, query] = location.hash.replace(/^#\/?/, '').split('?');
  const parts = path === '' ? [] : path.split('/').map(decodeURIComponent);
  return { parts, pairs: Object.fromEntries(new URLSearchParams(query ?? '')) };
}

export function go(parts, pairs = {}) {
  const query = new URLSearchParams(Object.entries(pairs).filter(([, value]) => value !== ''));
  location.hash = '/' + parts.map(encodeURIComponent).join('/') + (query.size ? '?' + query : '');
}

const main = document.getElementById('main');
const every = document.getElementById('every');
/** The most recent overview responses, used to compute rates. */
export const history = [];
let turn = 0;
let timer = 0;

/** Renders the view that the URL selects. A later call cancels an earlier one. */
async function draw(because) {
  clearTimeout(timer);
  const mine = ++turn;
  const at = place();
  const name = at.parts[0] ?? 'overview';
  const view = views[name] ?? views.missing;
  document.title = [...at.parts.slice(0, 2).reverse(), 'Ottla'].join(' - ');
  document.getElementById('nav').replaceChildren(...['overview', 'topics', 'groups', 'nodes', 'clients'].map((known) =>
    el('a', { href: '#/' + (known === 'overview' ? '' : known), 'aria-current': known === name ? 'page' : null }, known)));
  try {
    const told = await ask(['overview']);
    if (mine !== turn) return;
    history.push({ at: performance.now(), ...told });
    if (history.length > 600) history.shift();
    frame(told);
    if (because !== 'time' || (view.refreshes?.(at) ?? true)) {
      const drawn = await view.draw(at, told);
      if (mine !== turn) return;
      // Do not replace a form while the user is typing in it.
      const typing = main.contains(document.activeElement) && document.activeElement.matches('input, select');
      if (because !== 'time' || !typing) main.replaceChildren(drawn);
    }
    document.body.classList.remove('stale');
  } catch (error) {
    if (mine !== turn) return;
    if (error instanceof Unnamed) return welcome(error.message);
    document.body.classList.add('stale');
    if (because !== 'time') main.replaceChildren(el('p', { class: 'empty' }, error.message));
    if (error instanceof TypeError) pill('unreachable', 'bad');
  }
  if (every.value !== '0') timer = setTimeout(() => draw('time'), Number(every.value));
}

/** Shows the login form. Credentials are sent once; only an HttpOnly session cookie is kept. */
function welcome(why) {
  const input = (name, kind, remembered) =>
    el('input', { name, type: kind, autocomplete: remembered, placeholder: name, 'aria-label': name, required: true });
  const [user, password] = [input('user', 'text', 'username'), input('password', 'password', 'current-password')];
  Object.assign(user, { required: false, placeholder: 'user (none for a token)' });
  password.placeholder = 'password or token';
  const said = el('p', { class: 'empty', role: 'alert' }, why);
  const enter = async (event) => {
    event.preventDefault();
    const bytes = new TextEncoder().encode(`${user.value}:${password.value}`);
    const authorization = user.value ? 'Basic ' + btoa(String.fromCharCode(...bytes)) : 'Bearer ' + encodeURI(password.value.trim());
    const answer = await fetch('/login', { method: 'POST', headers: { ...own, authorization } });
    if (answer.ok) return draw('place');
    password.value = '';
    said.textContent = (await answer.json()).error;
  };
  history.length = 0;
  document.getElementById('notices').replaceChildren();
  pill('log in', 'warn');
  main.replaceChildren(said, el('form', { onsubmit: enter }, user, password, el('button', {}, 'log in')));
  user.focus();
}

async function leave() {
  await fetch('/logout', { method: 'POST', headers: own });
  draw('place');
}

function pill(text, kind) {
  const health = document.getElementById('health');
  health.textContent = text;
  health.className = 'pill ' + kind;
}

/** Renders the header: node identity, cluster health and warnings. */
function frame({ user, node, cluster, error }) {
  document.getElementById('user').replaceChildren(...(user ? [user, ' ', el('button', { onclick: leave }, 'log out')] : []));
  document.getElementById('where').textContent =
    `node ${node.node_id} (${node.roles.join(', ')})` + (node.cluster_id ? `, cluster ${node.cluster_id}` : '');
  const health = cluster?.health ?? (node.is_ready ? 'ready' : 'not ready');
  pill(health, { healthy: 'good', ready: 'good', degraded: 'warn' }[health] ?? 'bad');
  const lines = [
    ...node.obstacles.map((line) => el('p', { class: 'bad' }, line)),
    ...node.notices.map((line) => el('p', {}, line)),
    ...(cluster?.complaints ?? []).map((line) => el('p', {}, line)),
    error && !node.obstacles.includes(error) ? el('p', { class: 'bad' }, error) : null,
  ];
  document.getElementById('notices').replaceChildren(...lines.filter(Boolean));
}

/** Refreshes the view when the node reports a change to a leader, ISR, broker or lag. */
async function watch() {
  const answer = await fetch('/api/watch', { headers: own });
  if (!answer.ok) return;
  const lines = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let part = await lines.read(); !part.done; part = await lines.read()) {
    if (every.value === '0' || document.hidden) continue;
    clearTimeout(timer);
    timer = setTimeout(() => draw('time'), 200);
  }
}

/** Starts the watch after a delay, so that a brief visit opens no stream, and reconnects after it ends. */
const soon = () => setTimeout(() => watch().catch(() => {}).finally(soon), 10_000);
soon();

addEventListener('hashchange', () => draw('place'));
every.addEventListener('change', () => draw('place'));
document.addEventListener('visibilitychange', () => (document.hidden ? clearTimeout(timer) : draw('time')));
addEventListener('keydown', (event) => {
  if (event.key === '/' && !event.target.matches('input, select')) {
    const search = main.querySelector('input');
    if (search) { event.preventDefault(); search.focus(); }
  }
});
draw('place');
