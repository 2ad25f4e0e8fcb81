// An action: a change that the user confirms after seeing its plan and the equivalent command.

import type { ComponentChildren } from "preact";
import type { ApiError } from "../api/http";

/** The one value that an action asks for. That of a switch is empty while it is off. */
export type Field = { label: string; initial: string } & (
  { kind: "count" | "switch" } | { kind: "choice"; options: [value: string, label: string][] }
);

export interface Prepared {
  plan: ComponentChildren;
  /** Why a part of the plan is missing. The user can ask for it again. */
  failure?: ApiError;
  /** Carries out the plan, and returns what to tell the user. Without it, the plan can't be carried out. */
  run?: () => Promise<string>;
}

export interface Action {
  /** The text of its buttons. */
  verb: string;
  subject: string;
  /** The heading of its dialog, if the verb and the subject make no phrase. */
  title?: string;
  /** Whether it interrupts or discards something. */
  isDisruptive?: boolean;
  field?: Field;
  /** The arguments of `fizz` that do the same. */
  command: (value: string) => string[];
  prepare: (value: string) => Prepared | Promise<Prepared>;
}

/** A command line for a POSIX shell. */
export function commandLine(words: string[]): string {
  const quote = (word: string): string => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return ["fizz", ...words].map(quote).join(" ");
}
