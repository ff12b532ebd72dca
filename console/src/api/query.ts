// Hooks that load data and keep it current while the tab is visible.
import { useCallback, useEffect, useRef, useState } from 'preact/hooks';
import { settings } from '../lib/settings';
import { Store } from '../lib/store';
import { ApiError, apiUrl, type GetParams, type GetPath, type GetResponse, get, messageOf } from './client';

export interface Query<T> {
  data: T | undefined;
  /** The failure of the latest attempt. `data` may still hold an earlier result. */
  error: ApiError | undefined;
  /** The time at which `data` arrived. */
  loadedAt?: number;
  /** Whether the first response for the current parameters is outstanding. */
  loading: boolean;
  refresh: () => void;
}

export interface QueryOptions {
  /** The shortest time between refreshes in milliseconds, or false to load only once. */
  every?: number | false;
  enabled?: boolean;
  /** Keeps the previous data while a key loads that differs only after its `?`. */
  keepPrevious?: boolean;
}

const refreshes = new Store(0);

/** Reloads every query that refreshes by itself. */
export const refreshAll = () => refreshes.set(refreshes.value + 1);

const resource = (key: string) => key.split('?')[0];

export function useAsync<T>(
  key: string,
  load: (signal: AbortSignal) => Promise<T>,
  { every = 0, enabled = true, keepPrevious = false }: QueryOptions = {},
): Query<T> {
  const [state, setState] = useState<{ key: string; data?: T; loadedAt?: number; error?: ApiError }>();
  const latestLoad = useRef(load);
  latestLoad.current = load;
  const reload = useRef(() => {});

  useEffect(() => {
    if (!enabled) return;
    let timer: number | undefined;
    let request: AbortController | undefined;
    const run = async () => {
      clearTimeout(timer);
      request?.abort();
      request = new AbortController();
      const { signal } = request;
      try {
        const data = await latestLoad.current(signal);
        if (!signal.aborted) setState({ key, data, loadedAt: Date.now() });
      } catch (cause) {
        const error = cause instanceof ApiError ? cause : new ApiError(messageOf(cause), 0);
        if (!signal.aborted) setState((old) => ({ ...(old?.key === key && old), key, error }));
      }
      // The next request is timed from this response, so that requests to a slow node do not pile up.
      if (!signal.aborted && isPolling())
        timer = setTimeout(poll, Math.max(every || 0, Number(settings.value.refresh) * 1000));
    };
    const isPolling = () => every !== false && settings.value.refresh !== 'off' && !document.hidden;
    const poll = () => isPolling() && run();
    reload.current = run;
    run();
    document.addEventListener('visibilitychange', poll);
    const subscriptions = [settings.subscribe(poll), refreshes.subscribe(() => every !== false && run())];
    return () => {
      clearTimeout(timer);
      request?.abort();
      reload.current = () => {};
      document.removeEventListener('visibilitychange', poll);
      for (const unsubscribe of subscriptions) unsubscribe();
    };
  }, [key, every, enabled]);

  const refresh = useCallback(() => void reload.current(), []);
  if (!enabled) return { data: undefined, error: undefined, loading: false, refresh };
  if (state?.key === key)
    return { data: state.data, loadedAt: state.loadedAt, error: state.error, loading: false, refresh };
  const isKept = keepPrevious && state && resource(state.key) === resource(key);
  return { data: isKept ? state.data : undefined, error: undefined, loading: true, refresh };
}

export function useQuery<P extends GetPath>(
  path: P,
  params?: GetParams<P>,
  options?: QueryOptions,
): Query<GetResponse<P>> {
  return useAsync(apiUrl(path, params), (signal) => get(path, params, signal), options);
}
