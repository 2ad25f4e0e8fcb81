// What is shown while there is no data, or while it is incomplete.

import type { ComponentChildren, JSX } from "preact";
import type { ApiError } from "../api/http";
import type { Resource } from "../state/resource";
import type { Tone } from "./condition";
import { sentence, visible } from "./format";
import { Icon } from "./icon";
import { Prose } from "./text";

export function Notice({ tone, children }: { tone: Tone; children: ComponentChildren }): JSX.Element {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <Icon name={tone} />
      <div>{children}</div>
    </div>
  );
}

export function Warning({ text }: { text: string }): JSX.Element {
  return (
    <Notice tone="warning">
      <Prose text={sentence(text)} />
    </Notice>
  );
}

export function Failure({ error, onRetry }: { error: ApiError; onRetry?: () => void }): JSX.Element {
  return (
    <Notice tone="bad">
      {error.message.includes("\n") ? (
        <pre>{visible(error.message)}</pre>
      ) : (
        <Prose text={[error.message, error.hint].filter(Boolean).map(sentence).join(" ")} />
      )}{" "}
      {onRetry && (
        <button type="button" class="link" onClick={onRetry}>
          Try again
        </button>
      )}
    </Notice>
  );
}

/** Says what the login's rights do not allow. */
export function Denied({ text }: { text: string }): JSX.Element {
  return (
    <Notice tone="idle">
      <Prose text={sentence(text)} />
    </Notice>
  );
}

interface EmptyProps {
  title: string;
  hint?: string;
  children?: ComponentChildren;
}

export function Empty({ title, hint, children }: EmptyProps): JSX.Element {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {hint && (
        <p>
          <Prose text={hint} />
        </p>
      )}
      {children}
    </div>
  );
}

export function Skeleton(): JSX.Element {
  return (
    <div class="skeleton" role="status" aria-label="Loading">
      <i />
      <i />
      <i />
    </div>
  );
}

interface LoadedProps<T> {
  from: Resource<T>;
  children: (data: T) => ComponentChildren;
  /** Leave the warning about missing nodes to another part of the view. */
  quiet?: boolean;
  /** What to say if the login may not read it. */
  denied?: string;
}

/** The content for a resource. After an error, the last data stays below the message. */
export function Loaded<T>({ from, children, quiet, denied }: LoadedProps<T>): JSX.Element {
  const [data, error, warning] = [from.data.value, from.error.value, from.warning.value];
  if (denied && error?.status === 403) return <Denied text={denied} />;
  return (
    <>
      {error && <Failure error={error} onRetry={() => from.refresh()} />}
      {warning && !quiet && <Warning text={warning} />}
      {data === undefined ? !error && <Skeleton /> : children(data)}
    </>
  );
}
