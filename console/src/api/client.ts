// Requests to the node's JSON API, typed by its OpenAPI description.
import { defineText, queryString } from '../lib';
import { Store } from '../lib/store';
import { changeToken } from '../lib/token';
import type { components, paths } from './schema';

type Method = 'get' | 'post';
type PathOf<M extends Method> = {
  [P in keyof paths]: paths[P][M] extends { responses: unknown } ? P : never;
}[keyof paths];
type Content<Operation, Type extends string> = Operation extends {
  responses: { 200: { content: Record<Type, infer T> } };
}
  ? T
  : never;
type Fields<T> = [NonNullable<T>] extends [never] ? unknown : NonNullable<T>;
type ParamsOf<Operation> = Operation extends { parameters: { path?: infer Path; query?: infer Query } }
  ? Fields<Path> & Fields<Query> & object
  : never;

export type Schema<Name extends keyof components['schemas']> = components['schemas'][Name];
export type GetPath = PathOf<'get'>;
export type PostPath = PathOf<'post'>;
export type GetParams<P extends GetPath> = ParamsOf<paths[P]['get']>;
export type PostParams<P extends PostPath> = ParamsOf<paths[P]['post']>;
export type GetResponse<P extends GetPath> = Content<paths[P]['get'], 'application/json'>;
export type PostResponse<P extends PostPath> = Content<paths[P]['post'], 'application/json'>;
export type PostBody<P extends PostPath> = paths[P]['post'] extends {
  requestBody?: { content: { 'application/json': infer T } };
}
  ? T
  : never;

const t = defineText(
  {
    unreachable: 'This node does not respond. Check that it is running, or open the console of another node.',
    uncertain: 'The connection to this node was lost. The change may have taken effect, so check before you try again.',
    proxyStatus: (status: number) => `The proxy responded with HTTP ${status}.`,
    proxyLimit: 'The request is too large for the proxy. In nginx, raise client_max_body_size.',
  },
  {
    unreachable: '이 노드가 응답하지 않습니다. 노드가 실행 중인지 확인하거나 다른 노드의 콘솔을 여세요.',
    uncertain: '이 노드와의 연결이 끊어졌습니다. 변경이 적용되었을 수 있으니 확인한 뒤 다시 시도하세요.',
    proxyStatus: (status) => `프록시가 HTTP ${status} 오류로 응답했습니다.`,
    proxyLimit: '요청이 프록시의 크기 제한을 넘습니다. nginx에서는 client_max_body_size를 늘리세요.',
  },
);

export class ApiError extends Error {
  /** `status` is the HTTP status, or 0 if there was no response. */
  constructor(
    message: string,
    readonly status: number,
  ) {
    super(message);
  }
}

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

/** Whether the node has rejected a request for lack of a valid login. */
export const needsLogin = new Store(false);

function address(path: string, params: object = {}): string {
  const query: Record<string, unknown> = { ...params };
  /** The node reads a segment `-` from the query parameter of the same name. */
  const moved: string[] = [];
  const filled = path.replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = String(query[name]);
    delete query[name];
    // Browsers resolve dot segments even if they are percent-encoded, and proxies decode and merge slashes.
    if (!/^\.{0,2}$|[/\\]/.test(value)) return encodeURIComponent(value);
    moved.push(`${name}=${encodeURIComponent(value)}`);
    return '-';
  });
  const search = [...moved, queryString(query).slice(1)].filter(Boolean).join('&');
  return search ? `${filled}?${search}` : filled;
}

export const apiUrl = <P extends GetPath>(path: P, params?: GetParams<P>) => `.${address(path, params)}`;

function unreachable(): never {
  throw new ApiError(t.unreachable, 0);
}

/** Parses JSON. An integer that a number cannot hold exactly, such as a huge offset, becomes its decimal string. */
function parse(text: string) {
  const keepDigits = (_key: string, value: unknown, { source = '' }: { source?: string } = {}) =>
    typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? source : value;
  return JSON.parse(text, /[:,[]-?\d{16}/.test(text) ? keepDigits : undefined);
}

/** The guard responds in plain text, and a proxy may respond with anything. */
async function errorOf(response: Response): Promise<ApiError> {
  const text = await response.text().catch(() => '');
  const type = response.headers.get('content-type') ?? '';
  let message: unknown = type.startsWith('text/plain') ? text.trim() : '';
  try {
    message = JSON.parse(text).error;
  } catch {
    // Not JSON.
  }
  if (!message && [502, 503, 504].includes(response.status))
    return new ApiError(`${t.unreachable} ${t.proxyStatus(response.status)}`, 0);
  if (!message && response.status === 413) message = t.proxyLimit;
  return new ApiError(String(message || `HTTP ${response.status} ${response.statusText}`), response.status);
}

/** Returns the time limit of a request in seconds, which is a little above the node's own limit for the route. */
function timeLimit(path: string): number {
  if (path === '/api/session') return 10;
  if (path === '/api/problems') return 15;
  return /^\/api\/(reassignments\/|nodes\/\d+\/undrain)/.test(path) ? 130 : 40;
}

/** Sends a request, and throws an `ApiError` unless it succeeds. `path` is below the page, which a proxy may move. */
export async function send(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = { 'x-ottla-console': changeToken() ?? '1', ...init.headers };
  const signal = AbortSignal.any([AbortSignal.timeout(timeLimit(path) * 1000), ...(init.signal ? [init.signal] : [])]);
  const response = await fetch(`.${path}`, { ...init, headers, signal }).catch(unreachable);
  if (response.status === 401) needsLogin.set(true);
  if (!response.ok) throw await errorOf(response);
  return response;
}

export async function get<P extends GetPath>(
  path: P,
  params?: GetParams<P>,
  signal?: AbortSignal,
): Promise<GetResponse<P>> {
  return (await send(address(path, params), { signal })).text().then(parse, unreachable);
}

export async function post<P extends PostPath>(
  path: P,
  params: PostParams<P>,
  body: PostBody<P>,
  signal?: AbortSignal,
): Promise<PostResponse<P>> {
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body), signal };
  return (await send(address(path, params), init)).text().then(parse, unreachable);
}

/** The response to the dry run of a change. */
export interface Previewed {
  command: string;
  state?: string | null;
}

/** Validates and previews a change. Given that preview, it makes the change, unless what the preview showed has changed. */
export async function change<P extends PostPath>(
  path: P,
  params: PostParams<P>,
  body: PostBody<P>,
  previewed?: Previewed,
): Promise<PostResponse<P>> {
  try {
    return await post(path, Object.assign({}, params, { dry_run: !previewed, if_state: previewed?.state }), body);
  } catch (error) {
    throw previewed && error instanceof ApiError && error.status === 0 ? new ApiError(t.uncertain, 0) : error;
  }
}
