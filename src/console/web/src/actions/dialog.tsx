// The button of an action, the dialog with its plan, and the message with its result.

import { signal } from "@preact/signals";
import type { JSX, TargetedMouseEvent } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../api/http";
import { staleSince } from "../state/connection";
import { watched } from "../state/resource";
import { Select } from "../ui/page";
import { Failure, Notice, Skeleton, Warning } from "../ui/states";
import { Command, Prose } from "../ui/text";
import { type Action, type Field, type Prepared, commandLine, switchesIn } from "./action";

const RESULT_SHOWN_MS = 6000;

const opened = signal<Action | null>(null);
const result = signal<string | ApiError | null>(null);

export function openAction(action: Action): void {
  opened.value = action;
}

export function ActionButton({ action, primary }: { action: Action; primary?: boolean }): JSX.Element {
  return (
    <button
      type="button"
      class={primary ? "primary" : undefined}
      aria-label={action.label ?? `${action.verb}${action.title ? ":" : ""} ${action.subject}`}
      disabled={staleSince.value !== null}
      onClick={() => openAction(action)}
    >
      {action.label ?? action.verb}
    </button>
  );
}

/** The plan for a value, and a function that asks for it again. */
function usePlan(action: Action, value: string): [Prepared | undefined, () => void] {
  const [attempt, setAttempt] = useState(0);
  const [planned, setPlanned] = useState<{ action: Action; key: string; prepared: Prepared }>();
  const key = `${attempt} ${value}`;
  useEffect(() => {
    let isCurrent = true;
    void Promise.resolve(action.prepare(value))
      .catch((error: unknown) => ({ plan: null, failure: ApiError.from(error) }))
      .then((prepared) => {
        if (isCurrent) setPlanned({ action, key, prepared });
      });
    return () => (isCurrent = false);
  }, [action, key]);
  return [
    planned?.action === action && planned.key === key ? planned.prepared : undefined,
    () => setAttempt(attempt + 1),
  ];
}

interface FieldProps {
  field: Field;
  value: string;
  onChange: (value: string) => void;
}

function FieldInput({ field, value, onChange }: FieldProps): JSX.Element {
  if (field.kind === "switches") {
    const on = switchesIn(value);
    const toggle = (name: string): void =>
      onChange((on.includes(name) ? on.filter((it) => it !== name) : [...on, name]).join(" "));
    return (
      <>
        {field.options.map(([name, label]) => (
          <label key={name}>
            <input type="checkbox" checked={on.includes(name)} onChange={() => toggle(name)} />
            {label}
          </label>
        ))}
      </>
    );
  }
  return (
    <label class="field">
      {field.label}
      {field.kind === "choice" ? (
        <Select label={field.label} value={value} options={field.options} onChange={onChange} />
      ) : (
        <input type="number" min={0} required value={value} onInput={(event) => onChange(event.currentTarget.value)} />
      )}
    </label>
  );
}

function Obstacle({ text, remedy }: NonNullable<Prepared["obstacle"]>): JSX.Element {
  const choose = (event: TargetedMouseEvent<HTMLButtonElement>): void => {
    // The button disappears with this plan.
    event.currentTarget.closest("dialog")?.focus();
    if (remedy) openAction(remedy.choose());
  };
  return (
    <Notice tone="warning">
      <div class="rollout">
        <span>
          <Prose text={text} />
        </span>
        {remedy && (
          <button type="button" onClick={choose}>
            {remedy.label}
          </button>
        )}
      </div>
    </Notice>
  );
}

function Dialog({ action }: { action: Action }): JSX.Element {
  const element = useRef<HTMLDialogElement>(null);
  const { field } = action;
  const [value, setValue] = useState(field?.initial ?? "");
  const [progress, setProgress] = useState<"planned" | "running" | ApiError>("planned");
  const [prepared, planAgain] = usePlan(action, value);
  const run = prepared?.run;
  useEffect(() => element.current?.showModal(), []);
  const submit = async (): Promise<void> => {
    setProgress("running");
    const outcome = await run?.().catch((error: unknown) => ApiError.from(error));
    watched.forEach((resource) => resource.refresh());
    if (outcome instanceof ApiError && opened.value === action) {
      setProgress(outcome);
      return;
    }
    result.value = outcome ?? null;
    element.current?.close();
  };
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    void submit();
  };
  return (
    <dialog ref={element} aria-labelledby="action-title" onClose={() => (opened.value = null)}>
      <form onSubmit={onSubmit}>
        <h2 id="action-title">{action.title ?? `${action.verb} ${action.subject}`}</h2>
        {field && <FieldInput field={field} value={value} onChange={setValue} />}
        <h3>Plan</h3>
        <div class="plan" aria-live="polite">
          {prepared?.failure && <Failure error={prepared.failure} onRetry={planAgain} />}
          {prepared?.obstacle && <Obstacle {...prepared.obstacle} />}
          {prepared ? prepared.plan : <Skeleton />}
        </div>
        <h3>Equivalent command</h3>
        <Command text={commandLine(action.command(value))} />
        {progress instanceof ApiError && <Failure error={progress} />}
        {progress instanceof ApiError && progress.isUncertain && (
          <Warning text="Fizz may have carried out the action. Check the state before you try again." />
        )}
        <footer>
          <button type="button" onClick={() => element.current?.close()}>
            {progress === "planned" ? "Cancel" : "Close"}
          </button>
          <button
            class={action.isDisruptive ? "primary danger" : "primary"}
            disabled={!run || progress !== "planned" || staleSince.value !== null}
          >
            {progress === "running" ? "Working…" : action.verb}
          </button>
        </footer>
      </form>
    </dialog>
  );
}

/** Shows the open action, and the result of the last one. A failure stays until it is dismissed. */
export function Actions(): JSX.Element {
  const shown = result.value;
  useEffect(() => {
    const timer = typeof shown === "string" ? setTimeout(() => (result.value = null), RESULT_SHOWN_MS) : undefined;
    return () => clearTimeout(timer);
  }, [shown]);
  useEffect(() => () => (opened.value = result.value = null), []);
  return (
    <>
      {opened.value && <Dialog action={opened.value} />}
      {shown !== null && (
        <div class="toast">
          {shown instanceof ApiError ? <Failure error={shown} /> : <Notice tone="good">{shown}</Notice>}
          <button onClick={() => (result.value = null)}>Dismiss</button>
        </div>
      )}
    </>
  );
}
