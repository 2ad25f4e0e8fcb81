// An action: a change that the user confirms after seeing its plan and the equivalent command.

import type { ComponentChildren } from "preact";
import type { ApiError } from "../api/http";

type Options = [value: string, label: string][];

/** The one value that an action asks for. That of switches lists those that are on: see `switchesIn`. */
export type Field =
  | { kind: "count"; label: string; initial: string }
  | { kind: "choice"; label: string; initial: string; options: Options }
  | { kind: "switches"; initial: ""; options: Options };

export function switchesIn(value: string): string[] {
  return value.split(" ").filter(Boolean);
}

export interface Prepared {
  plan: ComponentChildren;
  /** Why a part of the plan is missing. The user can ask for it again. */
  failure?: ApiError;
  /** What can make the plan possible: a sentence, and a button that plans another action instead. */
  obstacle?: { text: string; remedy?: { label: string; choose: () => Action } };
  /** Carries out the plan, and returns what to tell the user. Without it, the plan can't be carried out. */
  run?: () => Promise<string>;
}

export interface Action {
  /** The text of its buttons. */
  verb: string;
  subject: string;
  /** The text of the button that opens it, if the verb alone would mislead. */
  label?: string;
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
