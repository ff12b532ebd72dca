// The structure of a page.
import { ChevronRight } from 'lucide';
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { formatCount, href, type Parts, type QueryValues } from '../lib';
import { type Children, classes, Icon, Link, type Tone } from './basics';
import { t } from './text';

interface PageProps extends Children {
  title: string;
  parents?: readonly { label: string; to: Parts }[];
  badges?: ComponentChildren;
  description?: ComponentChildren;
  actions?: ComponentChildren;
}

export function Page({ title, parents = [], badges, description, actions, children }: PageProps) {
  const tabTitle = [title, ...parents.map(({ label }) => label).reverse(), 'Ottla'].join(' · ');
  useLayoutEffect(() => {
    document.title = tabTitle;
  }, [tabTitle]);
  return (
    <div class="page">
      <div class="page-head">
        <div class="page-title">
          {parents.length > 0 && (
            <nav class="breadcrumb" aria-label={t.breadcrumb}>
              {parents.map(({ label, to }) => (
                <span key={label}>
                  <Link to={to}>{label}</Link>
                  <Icon icon={ChevronRight} />
                </span>
              ))}
            </nav>
          )}
          <div class="row">
            <h1>{title}</h1>
            {badges}
          </div>
          {description && <div class="muted">{description}</div>}
        </div>
        {actions && <div class="row">{actions}</div>}
      </div>
      {children}
    </div>
  );
}

interface Tab {
  id: string;
  label: string;
  to: Parts;
  query?: QueryValues;
  count?: number | null;
}

/** Tabs are links, so that each has an address. */
export function Tabs({ label, current, tabs }: { label: string; current: string; tabs: readonly Tab[] }) {
  const bar = useRef<HTMLElement>(null);
  // On a phone, the current tab may be beyond the edge.
  useLayoutEffect(() => {
    const tab = bar.current?.querySelector<HTMLElement>('[aria-current]');
    if (tab) bar.current?.scrollTo(tab.offsetLeft - bar.current.clientWidth / 2, 0);
  }, [current]);
  return (
    <nav ref={bar} class="tabs" aria-label={label}>
      {tabs.map((tab) => (
        <a key={tab.id} href={href(tab.to, tab.query)} aria-current={tab.id === current ? 'page' : undefined}>
          {tab.label}
          {tab.count != null && <span class="tab-count">{formatCount(tab.count)}</span>}
        </a>
      ))}
    </nav>
  );
}

interface CardProps extends Children {
  title?: ComponentChildren;
  description?: ComponentChildren;
  actions?: ComponentChildren;
  flush?: boolean;
}

export function Card({ title, description, actions, flush, children }: CardProps) {
  return (
    <section class="card">
      {(title || actions) && (
        <div class="card-head">
          <div>
            {title && <h2>{title}</h2>}
            {description && <div class="muted small">{description}</div>}
          </div>
          {actions && <div class="row">{actions}</div>}
        </div>
      )}
      <div class={classes('card-body', flush && 'flush')}>{children}</div>
    </section>
  );
}

export const Stats = ({ children }: Children) => <dl class="stats">{children}</dl>;

interface StatProps {
  label: string;
  value: ComponentChildren;
  hint?: ComponentChildren;
  tone?: Tone;
  to?: Parts;
}

export function Stat({ label, value, hint, tone, to }: StatProps) {
  return (
    <div class="stat">
      <dt>{label}</dt>
      <dd class={classes('stat-value', tone && `text-${tone}`)}>{to ? <Link to={to}>{value}</Link> : value}</dd>
      {hint && <dd class="stat-hint">{hint}</dd>}
    </div>
  );
}

export const Grid = ({ children }: Children) => <div class="grid">{children}</div>;
export const Stack = ({ children }: Children) => <div class="stack">{children}</div>;
export const Row = ({ children }: Children) => <div class="row">{children}</div>;
export const Toolbar = ({ children }: Children) => <div class="toolbar">{children}</div>;

export type Fact = readonly [label: string, value: ComponentChildren];

export function Facts({ items }: { items: readonly (Fact | false | null | undefined)[] }) {
  return (
    <dl class="facts">
      {items.map(
        (item) =>
          item && (
            <div key={item[0]}>
              <dt>{item[0]}</dt>
              <dd>{item[1]}</dd>
            </div>
          ),
      )}
    </dl>
  );
}
