// The output of an attempt to deploy a source, and that of a version.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { OutputSection } from "../api/types";
import { useSourceLog } from "../state/source-log";
import { count, sentence, visible } from "./format";
import { Icon } from "./icon";
import { LongList } from "./long-list";
import { Loaded } from "./states";
import { Prose } from "./text";

const LAST_LINES_MAX = 6;

function row(line: string): JSX.Element {
  return (
    <div class="line">
      <span>{visible(line)}</span>
    </div>
  );
}

function Lines({ label, lines }: { label: string; lines: string[] }): JSX.Element {
  return (
    <div class="logs">
      <LongList label={label} rows={lines} rowHeight={20} row={row} followsEnd wraps />
    </div>
  );
}

export function AttemptOutput({ project }: { project: string }): JSX.Element {
  return (
    <div class="output">
      <Loaded from={useSourceLog(project)}>
        {({ lines }) => <Lines label="Output of the last attempt" lines={lines} />}
      </Loaded>
    </div>
  );
}

const KINDS: Record<string, string> = { build: "Build", migration: "Migration", replica: "Replica" };

export function titleOf({ kind, container, service }: OutputSection): string {
  return [KINDS[kind] ?? kind, container ?? service].filter(Boolean).join(" ");
}

/** One part of a version's output. */
export function OutputPart({ section, startsOpen }: { section: OutputSection; startsOpen: boolean }): JSX.Element {
  const { failure, lines, note } = section;
  const [isOpen, setOpen] = useState(startsOpen);
  return (
    <details class="card part" open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <Icon name="expand" />
        <strong>{titleOf(section)}</strong>
        {failure && (
          <span class="failure">
            <Prose text={failure} />
          </span>
        )}
        <small>{count(lines.length, "line")}</small>
      </summary>
      {isOpen && (
        <div class="output">
          {lines.length > 0 && <Lines label={`Output: ${titleOf(section)}`} lines={lines} />}
          {(note ?? !lines.length) && (
            <p class="muted">
              <Prose text={sentence(note ?? "it has written nothing")} />
            </p>
          )}
        </div>
      )}
    </details>
  );
}

export function LastLines({ section }: { section: OutputSection }): JSX.Element {
  return (
    <figure class="last-lines" aria-label={`Last lines: ${titleOf(section)}`}>
      <pre>{section.lines.slice(-LAST_LINES_MAX).map(visible).join("\n")}</pre>
    </figure>
  );
}
