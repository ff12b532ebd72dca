// The sidebar and the top bar.
import { Keyboard, LogOut, Menu, Search, Settings2, User } from 'lucide';
import { useState } from 'preact/hooks';
import { messageOf, type Query, useQuery, useSession } from '../api';
import { logOut } from '../api/session';
import { formatTime, href, useLocation } from '../lib';
import { verdictOf } from '../pages/overview/problems';
import { wordingOf } from '../pages/overview/wording';
import { Badge, Button, type Children, classes, Icon, Notice, type Tone, toast, useChangeDenied } from '../ui';
import { Palette } from './palette';
import { Preferences } from './preferences';
import { SECTIONS } from './sections';
import { JUMP_KEY, ShortcutHelp, useShortcuts } from './shortcuts';
import { t } from './text';

/** The diagnosis examines every partition, so the top bar requests it less often than a page would. */
const HEALTH_INTERVAL_MS = 10_000;

const HEALTH_TONES: Record<keyof typeof t.health, Tone> = {
  healthy: 'good',
  ready: 'good',
  degraded: 'warn',
  down: 'bad',
  partlyKnown: 'neutral',
  unknown: 'neutral',
  notReady: 'bad',
  unreachable: 'bad',
};

/** Shows the cluster's health, or this node's readiness if it cannot know more. */
function Health({ isReachable }: { isReachable: boolean }) {
  const { node } = useSession();
  const { data, error } = useQuery('/api/problems', {}, { every: HEALTH_INTERVAL_MS, enabled: isReachable });
  let state: keyof typeof t.health;
  if (!isReachable) state = 'unreachable';
  else if (!node.is_ready) state = 'notReady';
  else if (error) state = 'unknown';
  else if (!data) return null;
  else state = data.is_controller_only && verdictOf(data) === 'healthy' ? 'ready' : verdictOf(data);
  return (
    <a
      class={`health tone-${HEALTH_TONES[state]}`}
      href={href([])}
      title={data?.problems.map(({ details }) => wordingOf(details).title).join('\n')}
    >
      <span class="sr-only">{t.cluster}: </span>
      {t.health[state]}
    </a>
  );
}

/** The repeated request for the session shows whether the node responds. */
export function Frame({ session: { error, loadedAt }, children }: { session: Query<unknown> } & Children) {
  const isReachable = error?.status !== 0;
  const { user, node, version } = useSession();
  const denied = useChangeDenied();
  const { parts } = useLocation();
  const [isMenuOpen, setMenuOpen] = useState(false);
  const [dialog, setDialog] = useState<'palette' | 'help' | 'preferences'>();
  const close = () => setDialog(undefined);
  useShortcuts(setDialog);

  return (
    <div class="frame">
      <header class="topbar">
        <button type="button" class="button primary skip" onClick={() => document.querySelector('main')?.focus()}>
          {t.skip}
        </button>
        <button
          type="button"
          class="button ghost icon-only menu-toggle"
          aria-label={t.menu}
          aria-expanded={isMenuOpen}
          onClick={() => setMenuOpen(!isMenuOpen)}
        >
          <Icon icon={Menu} />
        </button>
        <a class="brand" href={href([])}>
          <img src="icon.svg" alt="" />
          <span>Ottla</span>
        </a>
        <button type="button" class="jump" aria-label={t.jump} onClick={() => setDialog('palette')}>
          <Icon icon={Search} />
          <span class="secondary">{t.jump}</span>
          <kbd class="secondary">{JUMP_KEY}</kbd>
        </button>
        <span class="spacer" />
        {denied && <Badge title={denied}>{t.readOnly}</Badge>}
        <Health isReachable={isReachable} />
        <Button kind="ghost" icon={Settings2} label={t.settings} onClick={() => setDialog('preferences')} />
      </header>
      <aside class={classes('sidebar', isMenuOpen && 'open')}>
        <nav aria-label={t.navigation}>
          {SECTIONS.map(({ label, to, icon }) => (
            <a
              key={label}
              href={href(to)}
              aria-current={to[0] === parts[0] ? 'page' : undefined}
              onClick={() => setMenuOpen(false)}
            >
              <Icon icon={icon} />
              {label}
            </a>
          ))}
        </nav>
        {user && (
          <div class="sidebar-row">
            <Icon icon={User} />
            <span class="truncate spacer">{user}</span>
            <Button
              small
              kind="ghost"
              icon={LogOut}
              label={t.logOut}
              onClick={() => logOut().catch((cause) => toast(messageOf(cause), 'bad'))}
            />
          </div>
        )}
        <div class="sidebar-row small">
          <div class="spacer">
            <div title={node.roles.join(', ')}>
              {t.node(node.node_id)} · v{version}
            </div>
            <div class="truncate" title={`${t.cluster} ${node.cluster_id}`}>
              {node.cluster_id}
            </div>
          </div>
          <Button small kind="ghost" icon={Keyboard} label={t.shortcuts} onClick={() => setDialog('help')} />
        </div>
      </aside>
      <main tabIndex={-1}>
        {!isReachable && (
          <Notice tone="bad" title={t.silent(node.node_id, formatTime(loadedAt))}>
            {t.silentText}
          </Notice>
        )}
        {!error && node.obstacles.length > 0 && (
          <Notice tone="warn" title={t.notReady(node.node_id)}>
            {node.obstacles.join('\n')}
          </Notice>
        )}
        {children}
      </main>
      {dialog === 'palette' && <Palette onClose={close} />}
      {dialog === 'help' && <ShortcutHelp onClose={close} />}
      {dialog === 'preferences' && <Preferences onClose={close} />}
    </div>
  );
}
