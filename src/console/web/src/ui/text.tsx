// Small pieces of text: messages, commands and times.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { now } from "../state/connection";
import { span, visible } from "./format";
import { Icon } from "./icon";

/** A message in which backticks enclose code. */
export function Prose({ text }: { text: string }): JSX.Element {
  const parts = visible(text).split(/`([^`]+)`/);
  return <>{parts.map((part, index) => (index % 2 ? <code>{part}</code> : part))}</>;
}

export function Command({ text }: { text: string }): JSX.Element {
  const [copied, setCopied] = useState("");
  const copy = (): void => void navigator.clipboard.writeText(text).then(() => setCopied(text));
  return (
    <div class="command">
      <code>{text}</code>
      <button type="button" class="plain" aria-label={copied === text ? "Copied" : "Copy the command"} onClick={copy}>
        <Icon name={copied === text ? "good" : "copy"} />
      </button>
    </div>
  );
}

/** A time relative to now. */
export function When({ ms, future }: { ms: number; future?: boolean }): JSX.Element {
  const [date, age] = [new Date(ms), now.value - ms];
  const text = future && age < 0 ? `in ${span(-age)}` : age < 2000 ? "just now" : `${span(age)} ago`;
  return (
    <time dateTime={date.toISOString()} title={date.toLocaleString()}>
      {text}
    </time>
  );
}
