// The rights that a source can have without being trusted.

import type { ProjectRight, Source } from "../api/types";

export type Rights = Pick<Source["settings"], "trusted" | "allow">;

export const RIGHTS: { right: ProjectRight; phrase: string; help: string }[] = [
  { right: "build", phrase: "build images", help: "For a service with `build`." },
  { right: "data", phrase: "keep data in the project's directory", help: "For a mount such as `./data`." },
];

/** What rights allow, as it follows "may". */
export function phraseOf(rights: ProjectRight[]): string {
  return RIGHTS.filter(({ right }) => rights.includes(right))
    .map((it) => it.phrase)
    .join(" and ");
}

/** The rights that a refused source lacks, if they are all that it lacks. The hint of the refusal names them. */
export function missingRights(refusal: string, { allow = [] }: Rights): ProjectRight[] {
  const needed = /add the source again with `--allow ([a-z,]+)`$/m.exec(refusal)?.[1]?.split(",") ?? [];
  return RIGHTS.map((it) => it.right).filter((right) => needed.includes(right) && !allow.includes(right));
}

export function describeMissing(rights: ProjectRight[]): string {
  return `The source needs the right to ${phraseOf(rights)}`;
}
