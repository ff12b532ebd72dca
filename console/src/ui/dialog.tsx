// Dialogs and menus. The browser's own elements provide the focus handling and the Escape key.
import { ChevronDown, Ellipsis, type IconNode, X } from 'lucide';
import type { ComponentChildren } from 'preact';
import { useId, useLayoutEffect, useRef } from 'preact/hooks';
import { common } from '../lib';
import { Button, type Children, classes, Icon, useChangeDenied } from './basics';

interface ModalProps extends Children {
  label: string;
  onClose: () => void;
  kind?: string;
  /** Whether a click beside the dialog closes it. A form does not, so that no input is lost. */
  lightDismiss?: boolean;
}

/** Focuses the first field of a dialog. Without one it focuses the content, so that a stray Enter confirms nothing. */
export function focusFirstField(dialog: Element | null | undefined) {
  const field = dialog?.querySelector<HTMLElement>(
    ':is(input:not([type=radio]:not(:checked)), select, textarea):not(:disabled, [hidden] *)',
  );
  (field ?? dialog?.querySelector<HTMLElement>('.dialog-body'))?.focus();
}

export function Modal({ label, onClose, kind, lightDismiss, children }: ModalProps) {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    focusFirstField(dialog);
    // Closing returns the focus to the element that opened the dialog.
    return () => dialog?.close();
  }, []);
  return (
    <dialog
      ref={ref}
      class={classes('dialog', kind)}
      aria-label={label}
      onClose={() => ref.current?.isConnected && onClose()}
      onMouseDown={(event) => lightDismiss && event.target === ref.current && onClose()}
    >
      {children}
    </dialog>
  );
}

interface DialogProps extends Children {
  title: string;
  onClose: () => void;
  footer?: ComponentChildren;
  wide?: boolean;
}

export function DialogContent({ title, onClose, footer, children }: DialogProps) {
  return (
    <>
      <div class="dialog-head">
        <h2>{title}</h2>
        <Button kind="ghost" small icon={X} label={common.close} onClick={onClose} />
      </div>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll long content */}
      <div class="dialog-body" tabIndex={0}>
        {children}
      </div>
      {footer && <div class="dialog-foot">{footer}</div>}
    </>
  );
}

export function Dialog(props: DialogProps) {
  return (
    <Modal label={props.title} onClose={props.onClose} kind={classes(props.wide && 'wide')}>
      <DialogContent {...props} />
    </Modal>
  );
}

export function Drawer(props: DialogProps) {
  return (
    <Modal label={props.title} onClose={props.onClose} kind={classes('drawer', props.wide && 'wide')} lightDismiss>
      <DialogContent {...props} />
    </Modal>
  );
}

export interface MenuItem {
  label: string;
  onSelect: () => void;
  icon?: IconNode;
  danger?: boolean;
  disabled?: boolean;
  /** The item starts a change, so it is disabled if the user cannot make one. */
  change?: boolean;
}

export function Menu({
  label,
  iconOnly,
  items,
}: {
  label: string;
  iconOnly?: boolean;
  items: readonly (MenuItem | false | null | undefined)[];
}) {
  const id = useId();
  const denied = useChangeDenied();
  const menu = useRef<HTMLDivElement>(null);
  const shown = items.filter((item) => !!item);
  const place = (button: HTMLElement) => {
    const { top, bottom, right } = button.getBoundingClientRect();
    const { clientWidth, clientHeight } = document.documentElement;
    const isAbove = bottom + shown.length * 34 + 16 > clientHeight;
    const isLeft = right < 240;
    Object.assign(menu.current?.style ?? {}, {
      top: isAbove ? 'auto' : `${bottom + 4}px`,
      bottom: isAbove ? `${clientHeight - top + 4}px` : 'auto',
      left: isLeft ? '12px' : 'auto',
      right: isLeft ? 'auto' : `${clientWidth - right}px`,
    });
  };
  return (
    <>
      <button
        type="button"
        class={classes('button', iconOnly && 'ghost compact icon-only')}
        aria-label={iconOnly ? label : undefined}
        popovertarget={id}
        onClick={(event) => place(event.currentTarget)}
      >
        {!iconOnly && label}
        <Icon icon={iconOnly ? Ellipsis : ChevronDown} />
      </button>
      <div ref={menu} id={id} class="menu" popover="auto">
        {shown.map((item) => (
          <button
            key={item.label}
            type="button"
            class={classes(item.danger && 'text-bad')}
            disabled={item.disabled || (item.change && !!denied)}
            title={item.change ? denied : undefined}
            onClick={() => {
              menu.current?.hidePopover();
              item.onSelect();
            }}
          >
            {item.icon && <Icon icon={item.icon} />}
            {item.label}
          </button>
        ))}
      </div>
    </>
  );
}
