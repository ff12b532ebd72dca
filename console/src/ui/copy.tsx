// Copying, saving, and the toasts that confirm an action.
import { Check, CircleAlert, CircleCheck, Copy } from 'lucide';
import { useEffect, useState } from 'preact/hooks';
import { common } from '../lib';
import { Store, useStore } from '../lib/store';
import { Button, Icon, type Tone } from './basics';
import { t } from './text';

const TOAST_MS = 6000;
const MAX_TOASTS = 3;

const toasts = new Store<{ id: number; text: string; tone: Tone }[]>([]);
let nextId = 0;

export function toast(text: string, tone: Tone = 'good') {
  const id = nextId++;
  toasts.set([...toasts.value, { id, text, tone }].slice(-MAX_TOASTS));
  setTimeout(() => toasts.set(toasts.value.filter((it) => it.id !== id)), TOAST_MS);
}

export function Toasts() {
  return (
    <div class="toasts" aria-live="polite">
      {useStore(toasts).map(({ id, text, tone }) => (
        <div key={id} class={`toast tone-${tone}`}>
          <Icon icon={tone === 'good' ? CircleCheck : CircleAlert} />
          {text}
        </div>
      ))}
    </div>
  );
}

/** Returns whether the text was copied. */
export async function copyText(text: string): Promise<boolean> {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    // Over plain HTTP there is no clipboard API. The field must be in the open dialog, because the rest is inert.
    const focused = document.activeElement as HTMLElement | null;
    const field = Object.assign(document.createElement('textarea'), { value: text, className: 'sr-only' });
    ([...document.querySelectorAll('dialog[open]')].at(-1) ?? document.body).append(field);
    field.select();
    const isCopied = document.execCommand('copy');
    field.remove();
    focused?.focus();
    return isCopied;
  }
}

export function CopyButton({
  text,
  label = common.copy,
  showLabel,
}: {
  text: string;
  label?: string;
  showLabel?: boolean;
}) {
  const [isCopied, setCopied] = useState(false);
  useEffect(() => {
    const timer = isCopied ? setTimeout(() => setCopied(false), 2000) : undefined;
    return () => clearTimeout(timer);
  }, [isCopied]);
  const copy = async () => ((await copyText(text)) ? setCopied(true) : toast(t.copyFailed, 'bad'));
  return (
    <span class="copy">
      <Button small kind={showLabel ? undefined : 'ghost'} icon={isCopied ? Check : Copy} label={label} onClick={copy}>
        {showLabel && label}
      </Button>
      <span class="sr-only" aria-live="polite">
        {isCopied && t.copied}
      </span>
    </span>
  );
}

const MAX_COMMAND = 4096;

/** Browsers break lines after a hyphen, which would split `--topic`. */
const keepOptionsWhole = (text: string) =>
  text.split(/((?<= )--[a-z-]{1,30})/).map((part, at) =>
    at % 2 ? (
      <span key={at} class="nowrap">
        {part}
      </span>
    ) : (
      part
    ),
  );

export function Code({ text, label }: { text: string; label?: string }) {
  return (
    <div class="code">
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll a long text */}
      <pre tabIndex={0}>{text.length > MAX_COMMAND ? text : keepOptionsWhole(text)}</pre>
      <CopyButton text={text} label={label} />
    </div>
  );
}

/** Saves a file. */
export function download(name: string, content: BlobPart, type = 'text/plain') {
  const url = URL.createObjectURL(new Blob([content], { type }));
  Object.assign(document.createElement('a'), { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}
