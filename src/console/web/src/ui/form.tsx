// The fields of forms.

import type { ComponentChildren, JSX } from "preact";
import { useId } from "preact/hooks";
import { Prose } from "./text";

interface TextFieldProps {
  label: string;
  value: string;
  onChange: (value: string) => void;
  help?: string;
  placeholder?: string;
  required?: boolean;
  pattern?: string;
  isSecret?: boolean;
  /** With it, the text can have several lines. */
  rows?: number;
}

export function TextField({ label, onChange, help, isSecret, rows, pattern, ...rest }: TextFieldProps): JSX.Element {
  const id = useId();
  const shared = {
    ...rest,
    id,
    spellcheck: false,
    autocomplete: isSecret ? "new-password" : "off",
    "aria-describedby": help && `${id}-help`,
    onInput: (event: { currentTarget: { value: string } }) => onChange(event.currentTarget.value),
  };
  return (
    <div class="text-field">
      <label for={id}>{label}</label>
      {rows ? (
        <textarea {...shared} rows={rows} wrap="off" />
      ) : (
        <input {...shared} type={isSecret ? "password" : "text"} pattern={pattern} />
      )}
      {help && (
        <small id={`${id}-help`}>
          <Prose text={help} />
        </small>
      )}
    </div>
  );
}

interface FormProps {
  class?: string;
  onSubmit: () => void;
  children: ComponentChildren;
}

export function Form({ onSubmit, ...rest }: FormProps): JSX.Element {
  const submit = (event: Event): void => {
    event.preventDefault();
    onSubmit();
  };
  return <form {...rest} onSubmit={submit} />;
}
