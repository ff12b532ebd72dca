// Icons, links, buttons, badges and bars.
import { CircleAlert, CircleCheck, type IconNode, Info, LoaderCircle, TriangleAlert } from 'lucide';
import { type ComponentChildren, h } from 'preact';
import { useSession } from '../api';
import { formatPercent, href, type Parts, type QueryValues } from '../lib';
import { t } from './text';

export type Tone = 'neutral' | 'good' | 'warn' | 'bad' | 'info';

export interface Children {
  children?: ComponentChildren;
}

export const classes = (...names: unknown[]) => names.filter(Boolean).join(' ');

/** Without a label, an icon is decoration. */
export function Icon({ icon, label }: { icon: IconNode; label?: string }) {
  return (
    <svg
      class={classes('icon', icon === LoaderCircle && 'spin')}
      viewBox="0 0 24 24"
      role="img"
      aria-label={label}
      aria-hidden={!label}
    >
      {label && <title>{label}</title>}
      {icon.map(([tag, attributes]) => h(tag, attributes))}
    </svg>
  );
}

export function Link({ to, query, children }: { to: Parts; query?: QueryValues } & Children) {
  return <a href={href(to, query)}>{children}</a>;
}

export interface ButtonProps extends Children {
  onClick?: (event: MouseEvent) => void;
  kind?: 'primary' | 'danger' | 'ghost';
  icon?: IconNode;
  /** The accessible name, if it differs from the content. */
  label?: string;
  title?: string;
  small?: boolean;
  /** Shows a spinner and ignores clicks, but keeps the focus. */
  busy?: boolean;
  disabled?: boolean;
  pressed?: boolean;
  submit?: boolean;
}

export function Button({
  onClick,
  kind,
  icon,
  label,
  title,
  small,
  busy,
  disabled,
  pressed,
  submit,
  children,
}: ButtonProps) {
  const shown = busy ? LoaderCircle : icon;
  return (
    <button
      type={submit ? 'submit' : 'button'}
      class={classes('button', kind, small && 'compact', !children && 'icon-only')}
      aria-label={label}
      aria-pressed={pressed}
      aria-disabled={busy || undefined}
      title={title ?? (children ? undefined : label)}
      disabled={disabled}
      onClick={(event) => (busy ? event.preventDefault() : onClick?.(event))}
    >
      {shown && <Icon icon={shown} />}
      {children}
    </button>
  );
}

/** Returns the reason why the user cannot make changes, if there is one. */
export function useChangeDenied(): string | undefined {
  const session = useSession();
  if (session.can_change) return undefined;
  return session.is_read_only ? t.readOnly : t.needsToken;
}

export function ChangeButton(props: ButtonProps) {
  const denied = useChangeDenied();
  return <Button {...props} disabled={props.disabled || !!denied} title={denied ?? props.title} />;
}

export function Badge({ tone = 'neutral', title, children }: { tone?: Tone; title?: string } & Children) {
  return (
    <span class={`badge tone-${tone}`} title={title}>
      {children}
    </span>
  );
}

const NOTICE_ICONS = { neutral: Info, info: Info, good: CircleCheck, warn: TriangleAlert, bad: CircleAlert };

export function Notice({
  tone = 'info',
  title,
  actions,
  children,
}: { tone?: Tone; title?: ComponentChildren; actions?: ComponentChildren } & Children) {
  return (
    <div class={`notice tone-${tone}`} role={tone === 'bad' ? 'alert' : undefined}>
      <Icon icon={NOTICE_ICONS[tone]} />
      <div class="notice-text">
        {title && <strong class="notice-title">{title}</strong>}
        {children}
      </div>
      {actions && <div class="row">{actions}</div>}
    </div>
  );
}

interface BarProps {
  label: string;
  value?: number | null;
  max: number;
  text?: ComponentChildren;
  tone?: Tone;
}

const shareOf = (value: number, max: number) => (max > 0 ? Math.min(1, Math.max(0, value / max)) : 0);

function Bar({ label, value, max, text, tone, role }: BarProps & { role: 'progressbar' | 'meter' }) {
  const share = value == null ? undefined : shareOf(value, max);
  const aria = {
    role,
    'aria-label': label,
    'aria-valuenow': share === undefined ? undefined : Math.round(share * 100),
  };
  return (
    <div class="bar">
      <div class={classes('bar-track', tone && `tone-${tone}`)} {...aria}>
        <div
          class={classes('bar-fill', share === undefined && 'indeterminate')}
          style={{ width: `${(share ?? 0.3) * 100}%` }}
        />
      </div>
      {text && <span class="bar-text">{text}</span>}
    </div>
  );
}

export const Progress = (props: BarProps) => <Bar {...props} role="progressbar" />;

export function Usage({ value, max, text, tone, label }: BarProps) {
  const share = shareOf(value ?? 0, max);
  const level = share >= 0.9 ? 'bad' : share >= 0.8 ? 'warn' : undefined;
  const shown = text ?? formatPercent(value == null ? null : share);
  return <Bar role="meter" label={label} value={value ?? 0} max={max} tone={tone ?? level} text={shown} />;
}
