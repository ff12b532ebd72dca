// The loading, empty and error states.
import { CircleAlert, type IconNode, Inbox, LoaderCircle } from 'lucide';
import type { ComponentChildren } from 'preact';
import { ApiError, messageOf, type Query } from '../api';
import { common, formatTime } from '../lib';
import { Button, type Children, Icon, Notice } from './basics';
import { t } from './text';

export function Loading() {
  return (
    <div class="state loading" role="status">
      <Icon icon={LoaderCircle} />
      {common.loading}
    </div>
  );
}

export function Empty({ title, icon = Inbox, children }: { title: string; icon?: IconNode } & Children) {
  return (
    <div class="state">
      <span class="state-icon">
        <Icon icon={icon} />
      </span>
      <strong>{title}</strong>
      {children && <div class="state-text">{children}</div>}
    </div>
  );
}

export function ErrorState({ error, onRetry }: { error: unknown; onRetry?: () => void }) {
  const status = error instanceof ApiError ? error.status : 0;
  return (
    <div class="state failed" role="alert">
      <span class="state-icon tone-bad">
        <Icon icon={CircleAlert} />
      </span>
      <strong>{status === 404 ? t.notFound : status === 403 ? t.forbidden : t.failed}</strong>
      <div class="state-text">{messageOf(error)}</div>
      {onRetry && <Button onClick={() => onRetry()}>{common.retry}</Button>}
    </div>
  );
}

/** Renders a query's data, or the reason why there is none. */
export function Loaded<T>({ query, children }: { query: Query<T>; children: (data: T) => ComponentChildren }) {
  const { data, error, loadedAt, loading, refresh } = query;
  if (data === undefined) return error ? <ErrorState error={error} onRetry={refresh} /> : <Loading />;
  return (
    <div class="stack loaded" aria-busy={loading}>
      {error && (
        <div role="status">
          <Notice
            tone="warn"
            title={t.stale}
            actions={
              <Button small onClick={refresh}>
                {common.retry}
              </Button>
            }
          >
            {t.loadedAt(formatTime(loadedAt))} {error.message}
          </Notice>
        </div>
      )}
      {children(data)}
    </div>
  );
}
