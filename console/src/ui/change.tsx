// The dialog that every change goes through: form, review of the dry run, confirmation.
import { type ComponentChildren, toChildArray } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { ApiError, messageOf, type Previewed, refreshAll } from '../api';
import { common } from '../lib';
import { Button, type Children, classes, Notice } from './basics';
import { Code, toast } from './copy';
import { DialogContent, focusFirstField, Modal } from './dialog';
import { TextField } from './fields';
import { Loading } from './states';
import { t } from './text';

interface ChangeDialogProps<R> extends Children {
  title: string;
  /** The label of the confirming button. */
  action: string;
  /** Makes the dry run or, given its result, the change. */
  run: (previewed?: Previewed) => Promise<R>;
  preview?: (result: R) => ComponentChildren;
  done?: string | ((result: R) => string);
  onDone?: (result: R) => void;
  onClose: () => void;
  danger?: boolean;
  /** A name that the user must type to confirm. */
  confirmName?: string;
  wide?: boolean;
  /** Disables the step from the form to the review. */
  invalid?: boolean;
  /** Disables the confirmation, for a preview that shows nothing to do. */
  blocked?: (result: R) => boolean;
}

export function ChangeDialog<R extends Previewed>(props: ChangeDialogProps<R>) {
  const { title, action, preview, done = t.changed, onClose, danger, confirmName, children } = props;
  const hasForm = toChildArray(children).length > 0;
  // The confirmation runs the function that was reviewed, even if a refresh has changed the page's data since.
  const [review, setReview] = useState<{ result: R; run: typeof props.run }>();
  const [error, setError] = useState<string>();
  const [busy, setBusy] = useState(false);
  const [typed, setTyped] = useState('');
  const form = useRef<HTMLFormElement>(null);

  const submit = async () => {
    setBusy(true);
    setError(undefined);
    try {
      if (!review) return setReview({ result: await props.run(), run: props.run });
      const result = await review.run(review.result).finally(refreshAll);
      toast(typeof done === 'string' ? done : done(result));
      if (!form.current) return;
      props.onDone?.(result);
      onClose();
    } catch (cause) {
      const isOutdated = cause instanceof ApiError && cause.status === 412;
      if (isOutdated) {
        setReview(undefined);
        setTyped('');
      }
      if (form.current) setError(isOutdated ? t.outdated : messageOf(cause));
      // The dialog was closed while the change was running.
      else if (review) toast(`${title}: ${messageOf(cause)}`, 'bad');
    } finally {
      setBusy(false);
    }
  };

  useLayoutEffect(() => {
    if (!hasForm && !review && !error) submit();
    focusFirstField(form.current);
  }, [review]);

  const back = () => {
    setReview(undefined);
    setError(undefined);
  };
  const isBlocked = review
    ? (confirmName !== undefined && typed !== confirmName) || props.blocked?.(review.result)
    : props.invalid;

  const footer = (
    <>
      {error && <Notice tone="bad">{error}</Notice>}
      {review && hasForm && (
        <Button disabled={busy} onClick={back}>
          {common.back}
        </Button>
      )}
      <span class="spacer" />
      <Button kind="ghost" onClick={onClose}>
        {common.cancel}
      </Button>
      {(review || hasForm || error) && (
        <Button
          key={review ? 'confirm' : 'review'}
          submit
          kind={review && danger ? 'danger' : 'primary'}
          busy={busy}
          disabled={isBlocked}
        >
          {review ? action : hasForm ? t.review : common.retry}
        </Button>
      )}
    </>
  );

  return (
    <Modal label={title} onClose={onClose} kind={classes(props.wide && 'wide')}>
      <form
        ref={form}
        onSubmit={(event) => {
          event.preventDefault();
          if (!busy && !isBlocked) submit();
        }}
        // The second click of a double click on Review must not confirm.
        onClickCapture={(event) =>
          event.detail > 1 && (event.target as Element).closest('[type=submit]') && event.preventDefault()
        }
      >
        <DialogContent title={title} onClose={onClose} footer={footer}>
          {hasForm && (
            <fieldset class="stack" hidden={!!review} disabled={!!review}>
              {children}
            </fieldset>
          )}
          {!hasForm && !review && !error && <Loading />}
          {review && (
            <>
              {preview?.(review.result)}
              <div class="field command">
                <span class="field-label">{t.command}</span>
                <Code text={review.result.command} label={t.copyCommand} />
              </div>
              {confirmName !== undefined && (
                <TextField label={t.typeName(confirmName)} value={typed} onChange={setTyped} mono />
              )}
            </>
          )}
        </DialogContent>
      </form>
    </Modal>
  );
}
