// Addresses of the form `#/topics/NAME?search=x`, and the state that pages keep in them.
import type { ComponentChildren } from 'preact';
import { Store, useStore } from './store';
import { takeToken } from './token';

export type Parts = readonly (string | number)[];
export type QueryValues = Record<string, string | number | boolean | null | undefined>;

export interface Route {
  /** A pattern such as `/topics/:topic/:tab?`. */
  path: string;
  render: (params: Record<string, string | undefined>) => ComponentChildren;
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function parse(hash: string): { parts: string[]; query: Record<string, string | undefined> } {
  const [path = '', ...query] = hash.replace(/^#\/?/, '').split('?');
  return {
    parts: path === '' ? [] : path.replace(/\/$/, '').split('/').map(decode),
    query: Object.fromEntries(new URLSearchParams(query.join('?'))),
  };
}

takeToken();
const current = new Store(parse(location.hash));
const readAddress = () => current.set(parse(location.hash));
// A token changes what the session may do.
addEventListener('hashchange', () => (takeToken() ? location.reload() : readAddress()));

export const useLocation = () => useStore(current);

/** Builds `?a=1&b=2`, omitting empty and false values. */
export function queryString(query: Record<string, unknown>): string {
  const pairs = Object.entries(query).filter(([, value]) => value != null && value !== '' && value !== false);
  return pairs.length ? `?${new URLSearchParams(pairs.map(([name, value]) => [name, String(value)]))}` : '';
}

/** One trailing slash is ignored, so an empty last part, such as the group `''`, needs a second one. */
export const href = (parts: Parts, query: QueryValues = {}) =>
  `#/${parts.map(encodeURIComponent).join('/')}${parts.at(-1) === '' ? '/' : ''}${queryString(query)}`;

export function navigate(parts: Parts, query: QueryValues = {}, { replace = false } = {}) {
  history[replace ? 'replaceState' : 'pushState'](null, '', href(parts, query));
  readAddress();
}

/** Changes some query parameters and keeps the others. */
export function setParams(changes: QueryValues, { push = false } = {}) {
  const { parts, query } = parse(location.hash);
  navigate(parts, { ...query, ...changes }, { replace: !push });
}

/** One query parameter. Setting it returns a list to its first page. */
export function useParam<T extends string = string>(name: string, initial?: NoInfer<T>): [T, (value: T) => void] {
  const value = (useLocation().query[name] ?? initial ?? '') as T;
  return [value, (next) => setParams({ offset: undefined, [name]: next === initial ? undefined : next })];
}

export interface ListState {
  search: string;
  sort: string;
  descending: boolean;
  offset: number;
  limit: number;
  setSearch: (search: string) => void;
  setSort: (sort: string, descending: boolean) => void;
  setOffset: (offset: number) => void;
}

/** The filter, order and page of a list, kept in the address. */
export function useList<Sort extends string = string>(
  initial: { sort?: NoInfer<Sort>; descending?: boolean; limit?: number } = {},
): ListState & { sort: Sort } {
  const { query } = useLocation();
  const offset = Number(query.offset);
  return {
    search: query.search ?? '',
    sort: (query.sort ?? initial.sort ?? '') as Sort,
    descending: query.sort ? query.order === 'desc' : (initial.descending ?? false),
    offset: Number.isSafeInteger(offset) && offset > 0 ? offset : 0,
    limit: initial.limit ?? 50,
    setSearch: (search) => setParams({ search, offset: undefined }),
    setSort: (sort, descending) => setParams({ sort, order: descending && 'desc', offset: undefined }),
    setOffset: (next) => setParams({ offset: next || undefined }),
  };
}

/** Finds the first route for an address. `key` changes when the page must be mounted again. */
export function matchRoute(routes: readonly Route[], parts: readonly string[]) {
  for (const route of routes) {
    const pattern = route.path.split('/').filter(Boolean);
    const required = pattern.filter((segment) => !segment.endsWith('?')).length;
    if (parts.length < required || parts.length > pattern.length) continue;
    if (parts.some((part, at) => !pattern[at]?.startsWith(':') && pattern[at] !== part)) continue;
    const named = pattern.flatMap((segment, at) =>
      segment[0] === ':' ? [[segment.replace(/[:?]/g, ''), parts[at]]] : [],
    );
    return { route, params: Object.fromEntries(named), key: route.path + href(parts.slice(0, required)) };
  }
  return undefined;
}
