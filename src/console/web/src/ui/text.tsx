// Small pieces of text: messages, commands and times.

import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { now } from "../state/connection";
import { span, visible } from "./format";
import { Icon } from "./icon";

/** A message in which backticks enclose code. */
export function Prose({ text }: { text: string }): JSX.Element {
  const parts = visible(text).split(/`([^`]+)`/);
  return <>{parts.map((part, index) => (index % 2 ? <code>{part}</code> : part))}</>;
}

/** A text to copy. */
export function Command({ text, noun = "command" }: { text: string; noun?: string }): JSX.Element {
  const [copied, setCopied] = useState("");
  const copy = (): void => void navigator.clipboard.writeText(text).then(() => setCopied(text));
  return (
    <div class="command">
      <code>{text}</code>
      <button type="button" class="plain" aria-label={copied === text ? "Copied" : `Copy the ${noun}`} onClick={copy}>
        <Icon name={copied === text ? "good" : "copy"} />
      </button>
    </div>
  );
}

/** A link to another site. */
export function ExternalLink({ href, children }: { href: string; children: ComponentChildren }): JSX.Element {
  return (
    <a class="external" href={href} target="_blank" rel="noreferrer">
      {children}
      <Icon name="external" />
    </a>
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
