// The console shell: API calls, rendering and navigation. To prevent XSS, cluster data is only ever inserted as text nodes.
import { views } from '/views.js';

/** Creates an element: el('td', {class: 'number'}, 7). Children are elements or text; null, undefined and false are skipped. */
export function el(name, attributes = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (key.startsWith('on')) element.addEventListener(key.slice(2), value);
    else if (value !== null && value !== undefined && value !== false) element.setAttribute(key, value === true ? '' : value);
  }
  element.append(...children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false));
  return element;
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
class UnauthorizedError extends Error {}

const API_HEADERS = { accept: 'application/json', 'x-ottla-console': '1' };

/** Calls the JSON API. Throws the node's error message if the request fails. */
export async function callApi(path, params = {}, method = 'GET') {
  const query = new URLSearchParams(Object.entries(params).filter(([, value]) => value !== '' && value !== null && value !== undefined));
  const target = '/api/' + path.map(encodeURIComponent).join('/') + (query.size ? '?' + query : '');
  const response = await fetch(target, { method, headers: API_HEADERS });
  const body = await response.json();
  if (response.status === 401) throw new UnauthorizedError(body.error);
  if (!response.ok) throw new Error(body.error ?? response.statusText);
  return body;
}

/** Parses the URL fragment into path segments and query parameters. */
export function currentRoute() {
  const [path, query] = location.hash.replace(/^#\/?/, '').split('?');
  const parts = path === '' ? [] : path.split('/').map(decodeURIComponent);
  return { parts, params: Object.fromEntries(new URLSearchParams(query ?? '')) };
}

export function navigate(parts, params = {}) {
  const query = new URLSearchParams(Object.entries(params).filter(([, value]) => value !== ''));
  location.hash = '/' + parts.map(encodeURIComponent).join('/') + (query.size ? '?' + query : '');
}

const main = document.getElementById('main');
const refreshSelect = document.getElementById('every');
/** The most recent overview responses, used to compute rates. */
export const history = [];
let latestRender = 0;
let timer = 0;

/** Renders the view that the URL selects. A later call cancels an earlier one. */
async function render(trigger) {
  clearTimeout(timer);
  const thisRender = ++latestRender;
  const route = currentRoute();
  const name = route.parts[0] ?? 'overview';
  const view = views[name] ?? views.missing;
  document.title = [...route.parts.slice(0, 2).reverse(), 'Ottla'].join(' - ');
  document.getElementById('nav').replaceChildren(...['overview', 'topics', 'groups', 'nodes', 'clients'].map((item) =>
    el('a', { href: '#/' + (item === 'overview' ? '' : item), 'aria-current': item === name ? 'page' : null }, item)));
  try {
    const overview = await callApi(['overview']);
    if (thisRender !== latestRender) return;
    history.push({ at: performance.now(), ...overview });
    if (history.length > 600) history.shift();
    renderHeader(overview);
    if (trigger !== 'timer' || (view.refreshes?.(route) ?? true)) {
      const content = await view.render(route, overview);
      if (thisRender !== latestRender) return;
      // Do not replace a form while the user is typing in it.
      const typing = main.contains(document.activeElement) && document.activeElement.matches('input, select');
      if (trigger !== 'timer' || !typing) main.replaceChildren(content);
    }
    document.body.classList.remove('stale');
  } catch (error) {
    if (thisRender !== latestRender) return;
    if (error instanceof UnauthorizedError) return showLogin(error.message);
    document.body.classList.add('stale');
    if (trigger !== 'timer') main.replaceChildren(el('p', { class: 'empty' }, error.message));
    if (error instanceof TypeError) setHealth('unreachable', 'bad');
  }
  if (refreshSelect.value !== '0') timer = setTimeout(() => render('timer'), Number(refreshSelect.value));
}

/** Shows the login form. Credentials are sent once; only an HttpOnly session cookie is kept. */
function showLogin(message) {
  const input = (name, kind, autocomplete) =>
    el('input', { name, type: kind, autocomplete, placeholder: name, 'aria-label': name, required: true });
  const [user, password] = [input('user', 'text', 'username'), input('password', 'password', 'current-password')];
  Object.assign(user, { required: false, placeholder: 'user (none for a token)' });
  password.placeholder = 'password or token';
  const statusLine = el('p', { class: 'empty', role: 'alert' }, message);
  const logIn = async (event) => {
    event.preventDefault();
    const bytes = new TextEncoder().encode(`${user.value}:${password.value}`);
    const authorization = user.value ? 'Basic ' + btoa(String.fromCharCode(...bytes)) : 'Bearer ' + encodeURI(password.value.trim());
    const response = await fetch('/login', { method: 'POST', headers: { ...API_HEADERS, authorization } });
    if (response.ok) return render('navigation');
    password.value = '';
    statusLine.textContent = (await response.json()).error;
  };
  history.length = 0;
  document.getElementById('notices').replaceChildren();
  setHealth('log in', 'warn');
  main.replaceChildren(statusLine, el('form', { onsubmit: logIn }, user, password, el('button', {}, 'log in')));
  user.focus();
}

async function logOut() {
  await fetch('/logout', { method: 'POST', headers: API_HEADERS });
  render('navigation');
}

function setHealth(text, kind) {
  const health = document.getElementById('health');
  health.textContent = text;
  health.className = 'pill ' + kind;
}

/** Renders the header: node identity, cluster health and warnings. */
function renderHeader({ user, node, cluster, error }) {
  document.getElementById('user').replaceChildren(...(user ? [user, ' ', el('button', { onclick: logOut }, 'log out')] : []));
  document.getElementById('where').textContent =
    `node ${node.node_id} (${node.roles.join(', ')})` + (node.cluster_id ? `, cluster ${node.cluster_id}` : '');
  const health = cluster?.health ?? (node.is_ready ? 'ready' : 'not ready');
  setHealth(health, { healthy: 'good', ready: 'good', degraded: 'warn' }[health] ?? 'bad');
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
  const response = await fetch('/api/watch', { headers: API_HEADERS });
  if (!response.ok) return;
  const lines = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let part = await lines.read(); !part.done; part = await lines.read()) {
    if (refreshSelect.value === '0' || document.hidden) continue;
    clearTimeout(timer);
    timer = setTimeout(() => render('timer'), 200);
  }
}

/** Starts the watch after a delay, so that a brief visit opens no stream, and reconnects after it ends. */
const scheduleWatch = () => setTimeout(() => watch().catch(() => {}).finally(scheduleWatch), 10_000);
scheduleWatch();

addEventListener('hashchange', () => render('navigation'));
refreshSelect.addEventListener('change', () => render('navigation'));
document.addEventListener('visibilitychange', () => (document.hidden ? clearTimeout(timer) : render('timer')));
addEventListener('keydown', (event) => {
  if (event.key === '/' && !event.target.matches('input, select')) {
    const search = main.querySelector('input');
    if (search) { event.preventDefault(); search.focus(); }
  }
});
render('navigation');
