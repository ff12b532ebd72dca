// Form fields. Each has a label, and reports its value as text.
import { Search } from 'lucide';
import type { ComponentChildren } from 'preact';
import { useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type Children, classes, Icon } from './basics';

interface FieldProps {
  label: string;
  hint?: ComponentChildren;
  error?: ComponentChildren;
  hideLabel?: boolean;
  required?: boolean;
  disabled?: boolean;
}

interface TextProps extends FieldProps {
  value: string;
  onChange: (value: string) => void;
  placeholder?: string;
  mono?: boolean;
}

/** Returns the attributes of a control, and a function that puts it between its label and its hint. */
function useField({ label, hint, error, hideLabel, required, disabled }: FieldProps) {
  const id = useId();
  const note = error || hint;
  const control = {
    id,
    required,
    disabled,
    'aria-invalid': !!error,
    'aria-describedby': note ? `${id}-note` : undefined,
  };
  const frame = (input: ComponentChildren) => (
    <div class="field">
      <label for={id} class={classes(hideLabel && 'sr-only')}>
        {label}
      </label>
      {input}
      {note && (
        <div id={`${id}-note`} class={classes('field-note', error && 'text-bad')}>
          {note}
        </div>
      )}
    </div>
  );
  return { control, frame };
}

const textAttributes = ({ value, onChange, placeholder, mono }: TextProps) => ({
  class: classes('input', mono && 'mono'),
  value,
  placeholder,
  spellcheck: false,
  autocapitalize: 'off' as const,
  onInput: (event: { currentTarget: { value: string } }) => onChange(event.currentTarget.value),
});

interface TextFieldProps extends TextProps {
  type?: 'text' | 'number' | 'password' | 'datetime-local' | 'search';
  min?: number;
  max?: number;
  step?: number | 'any';
  suggestions?: readonly string[];
  autocomplete?: string;
}

export function TextField(props: TextFieldProps) {
  const { type = 'text', min, max, step, suggestions } = props;
  const { control, frame } = useField(props);
  const list = suggestions && `${control.id}-list`;
  // Without `new-password`, a browser fills in the user's own password.
  const autocomplete = props.autocomplete ?? (type === 'password' ? 'new-password' : 'off');
  return frame(
    <>
      <input
        {...control}
        {...textAttributes(props)}
        {...{ min, max, step, list, autocomplete }}
        type={type as 'text'}
      />
      {suggestions && (
        <datalist id={list}>
          {suggestions.map((value) => (
            <option key={value} value={value} />
          ))}
        </datalist>
      )}
    </>,
  );
}

export function TextArea(props: TextProps & { rows?: number }) {
  const { control, frame } = useField(props);
  return frame(<textarea {...control} {...textAttributes(props)} rows={props.rows ?? 5} />);
}

interface ChoiceProps<T extends string> extends FieldProps {
  value: T;
  onChange: (value: NoInfer<T>) => void;
  options: readonly { value: NoInfer<T>; label: string; disabled?: boolean }[];
}

export function Select<T extends string>(props: ChoiceProps<T>) {
  const { control, frame } = useField(props);
  return frame(
    <select
      {...control}
      class="input"
      value={props.value}
      onChange={(event) => props.onChange(event.currentTarget.value as T)}
    >
      {props.options.map(({ value, label, disabled }) => (
        <option key={value} value={value} disabled={disabled}>
          {label}
        </option>
      ))}
    </select>,
  );
}

export function Segmented<T extends string>({
  label,
  hideLabel,
  hint,
  disabled,
  value,
  onChange,
  options,
}: ChoiceProps<T>) {
  const name = useId();
  return (
    <fieldset class="field" disabled={disabled}>
      <legend class={classes(hideLabel && 'sr-only')}>{label}</legend>
      <div class="segmented">
        {options.map((option) => (
          <label key={option.value}>
            <input
              type="radio"
              name={name}
              checked={option.value === value}
              disabled={option.disabled}
              onChange={() => onChange(option.value)}
            />
            {option.label}
          </label>
        ))}
      </div>
      {hint && <div class="field-note">{hint}</div>}
    </fieldset>
  );
}

export function Checkbox(props: FieldProps & { checked: boolean; onChange: (checked: boolean) => void }) {
  const { control } = useField(props);
  return (
    <div class="checkbox">
      <input
        {...control}
        type="checkbox"
        checked={props.checked}
        onChange={(event) => props.onChange(event.currentTarget.checked)}
      />
      <div>
        <label for={control.id} class={classes(props.hideLabel && 'sr-only')}>
          {props.label}
        </label>
        {props.hint && (
          <div id={control['aria-describedby']} class="field-note">
            {props.hint}
          </div>
        )}
      </div>
    </div>
  );
}

export const FormRow = ({ children }: Children) => <div class="form-row">{children}</div>;

const DEBOUNCE_MS = 150;

/** A search field that reports its text once typing pauses. */
export function FilterBox({
  label,
  value,
  onChange,
  placeholder,
}: Pick<TextProps, 'label' | 'value' | 'onChange' | 'placeholder'>) {
  const [text, setText] = useState(value);
  const timer = useRef<number>();
  const report = useRef(onChange);
  report.current = onChange;
  useLayoutEffect(() => {
    if (timer.current === undefined) setText(value);
  }, [value]);
  useEffect(() => () => clearTimeout(timer.current), []);
  const onInput = (next: string) => {
    setText(next);
    clearTimeout(timer.current);
    timer.current = setTimeout(() => {
      timer.current = undefined;
      report.current(next);
    }, DEBOUNCE_MS);
  };
  return (
    <div class="filter-box">
      <Icon icon={Search} />
      <input
        {...textAttributes({ label, value: text, onChange: onInput, placeholder: placeholder ?? label })}
        type="search"
        aria-label={label}
        autocomplete="off"
      />
      {!text && <kbd>/</kbd>}
    </div>
  );
}
