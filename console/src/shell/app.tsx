// Chooses between the login form and the page that the address selects.
import { Compass } from 'lucide';
import { useErrorBoundary, useLayoutEffect, useRef } from 'preact/hooks';
import { useQuery } from '../api';
import { needsLogin } from '../api/client';
import { SessionContext } from '../api/session';
import { matchRoute, type Route, useLocation } from '../lib';
import { settings } from '../lib/settings';
import { useStore } from '../lib/store';
import { Empty, ErrorState, Loading, Page, Toasts } from '../ui';
import { Frame } from './frame';
import { Login } from './login';
import { ROUTES } from './sections';
import { t } from './text';

export function App() {
  // Logging out unmounts everything, so no data of one user is left for the next.
  return useStore(needsLogin) ? <Login /> : <Console />;
}

function Console() {
  const session = useQuery('/api/session');
  if (!session.data) {
    return (
      <main class="entry">
        {session.error ? <ErrorState error={session.error} onRetry={session.refresh} /> : <Loading />}
      </main>
    );
  }
  return (
    <SessionContext.Provider value={session.data}>
      <Frame session={session}>
        <CurrentPage />
      </Frame>
      <Toasts />
    </SessionContext.Provider>
  );
}

function CurrentPage() {
  // Times are formatted in the zone of the settings.
  useStore(settings);
  const { parts } = useLocation();
  const match = matchRoute(ROUTES, parts);

  // As after a page load, the keyboard and screen readers continue at the top of the new content.
  const shown = useRef(match?.key);
  useLayoutEffect(() => {
    if (shown.current === match?.key) return;
    shown.current = match?.key;
    scrollTo(0, 0);
    document.querySelector('main')?.focus({ preventScroll: true });
  });

  if (match) return <Routed key={match.key} route={match.route} params={match.params} />;
  return (
    <Page title={t.missing}>
      <Empty icon={Compass} title={t.missingText} />
    </Page>
  );
}

/** Keeps the navigation usable if a page throws. */
function Routed({ route, params }: { route: Route; params: Record<string, string> }) {
  const [error, reset] = useErrorBoundary((cause) => reportError(cause));
  if (!error) return <>{route.render(params)}</>;
  return (
    <Page title={t.crashed}>
      <ErrorState error={error} onRetry={reset} />
    </Page>
  );
}
