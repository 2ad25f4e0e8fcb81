// An action: a change that the user confirms after seeing its plan and the equivalent command.

import type { ComponentChildren } from "preact";

/** The one value that an action asks for. Without options, it is a count. */
export interface Field {
  label: string;
  initial: string;
  options?: string[];
}

export interface Prepared {
  plan: ComponentChildren;
  /** Carries out the plan, and returns what to tell the user. Without it, the plan can't be carried out. */
  run?: () => Promise<string>;
}

export interface Action {
  /** The text of its buttons. */
  verb: string;
  subject: string;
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
