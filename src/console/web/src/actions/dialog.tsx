// The button of an action, the dialog with its plan, and the message with its result.

import { signal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../api/http";
import { staleSince } from "../state/connection";
import { watched } from "../state/resource";
import { Select } from "../ui/page";
import { Failure, Notice, Skeleton, Warning } from "../ui/states";
import { Command } from "../ui/text";
import { type Action, type Prepared, commandLine } from "./action";

const RESULT_SHOWN_MS = 6000;

const opened = signal<Action | null>(null);
const result = signal<string | ApiError | null>(null);

export function ActionButton({ action, primary }: { action: Action; primary?: boolean }): JSX.Element {
  return (
    <button
      class={primary ? "primary" : undefined}
      aria-label={`${action.verb} ${action.subject}`}
      disabled={staleSince.value !== null}
      onClick={() => (opened.value = action)}
    >
      {action.verb}
    </button>
  );
}

function usePlan(action: Action, value: string): Prepared | ApiError | undefined {
  const [planned, setPlanned] = useState<{ value: string; outcome: Prepared | ApiError }>();
  useEffect(() => {
    let isCurrent = true;
    void Promise.resolve(action.prepare(value))
      .catch((error: unknown) => ApiError.from(error))
      .then((outcome) => {
        if (isCurrent) setPlanned({ value, outcome });
      });
    return () => (isCurrent = false);
  }, [value]);
  return planned?.value === value ? planned.outcome : undefined;
}

function Dialog({ action }: { action: Action }): JSX.Element {
  const element = useRef<HTMLDialogElement>(null);
  const { field } = action;
  const [value, setValue] = useState(field?.initial ?? "");
  const [progress, setProgress] = useState<"planned" | "running" | ApiError>("planned");
  const prepared = usePlan(action, value);
  const run = prepared instanceof ApiError ? undefined : prepared?.run;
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
        <h2 id="action-title">
          {action.verb} {action.subject}
        </h2>
        {field && (
          <label class="field">
            {field.label}
            {field.options ? (
              <Select
                label={field.label}
                value={value}
                options={field.options.map((it) => [it, it])}
                onChange={setValue}
              />
            ) : (
              <input
                type="number"
                min={0}
                required
                value={value}
                onInput={(event) => setValue(event.currentTarget.value)}
              />
            )}
          </label>
        )}
        <h3>Plan</h3>
        <div class="plan" aria-live="polite">
          {prepared instanceof ApiError ? <Failure error={prepared} /> : (prepared?.plan ?? <Skeleton />)}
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
