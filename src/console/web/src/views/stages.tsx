// The stages of a version, and what the present one waits for.

import type { JSX } from "preact";
import { ActionButton } from "../actions/dialog";
import { interruptMigrations } from "../actions/projects";
import type { OutputSection, ProjectVersion, Source } from "../api/types";
import { usePermissions } from "../state/permissions";
import { type Condition, type Tone, ofState } from "../ui/condition";
import { sentence } from "../ui/format";
import { Icon } from "../ui/icon";
import { Prose } from "../ui/text";

const STAGES = ["preparing", "queued", "migrating", "replacing", "retiring", "watching"];

const PURPOSES: Record<string, string> = {
  preparing: "Fizz fetches the files, and builds or pulls the images",
  queued: "A migration of an earlier version still runs",
  migrating: "Its migrations run, and the earlier version is left as it is",
  replacing: "Its changed services are rolling out",
  retiring: "The services that it drops are being removed",
  watching: "It serves. For its first ten minutes, Fizz marks it if a service keeps crashing",
};

/** Each step has a word as well as a shape. */
const PROGRESS: Record<Tone, string> = {
  good: "done",
  busy: "in progress",
  warning: "waiting",
  bad: "failed",
  idle: "not reached",
};

interface Step extends Condition {
  /** Set for a step that is an outcome, and no stage. */
  isOutcome?: boolean;
}

/** The stages of a deployment that has come as far as one of them. */
function stepsUpTo(stage: string, tone: Tone): Step[] {
  const reached = STAGES.indexOf(stage);
  return STAGES.map((it, index) => ({
    label: ofState(it).label,
    tone: index < reached ? "good" : index === reached ? tone : "idle",
  }));
}

/** A failed version has no stage, but its output tells what has failed. */
function failedStage(sections: OutputSection[]): string | undefined {
  const kind = sections.find((it) => it.failure)?.kind;
  return kind === "migration" ? "migrating" : kind === "replica" ? "replacing" : undefined;
}

function stepsOf({ result, stage, serves }: ProjectVersion, sections: OutputSection[]): Step[] {
  const failed = result === "crashing" ? "watching" : result === "failed" && (stage ?? failedStage(sections));
  if (failed) return stepsUpTo(failed, "bad");
  if (stage && STAGES.includes(stage)) return stepsUpTo(stage, "busy");
  if (result === "deployed" && serves) return stepsUpTo("watching", "good");
  // Nodes do not record how far an earlier version has come, and those of release 0.6 report neither stages nor `serves`.
  return [...stepsUpTo("preparing", "good").slice(0, 1), { ...ofState(result ?? "unknown"), isOutcome: true }];
}

function Steps({ steps }: { steps: Step[] }): JSX.Element {
  return (
    <ol class="steps" aria-label="Stages">
      {steps.map(({ label, tone, isOutcome }) => (
        <li key={label} class={tone} aria-current={tone === "busy" || tone === "warning" ? "step" : undefined}>
          <Icon name={tone === "idle" && !isOutcome ? "later" : tone} />
          {label}
          {!isOutcome && <span class="unseen">: {PROGRESS[tone]}</span>}
        </li>
      ))}
    </ol>
  );
}

interface StagesProps {
  project: string;
  version: ProjectVersion;
  /** Its output, if that is loaded. */
  sections?: OutputSection[];
}

export function Stages({ project, version, sections = [] }: StagesProps): JSX.Element {
  const { may } = usePermissions(project);
  const { stage, result, waits_for: waitsFor, queued_behind: migrations = [] } = version;
  const mayInterrupt = migrations.length > 0 && may("operate");
  // The button takes the place of the command that ends the wait.
  const awaited = mayInterrupt ? waitsFor?.replace(/; [^;]*`fizz [^`]+`$/, "") : waitsFor;
  const text = awaited ? `Waiting for ${awaited}` : stage && result !== "crashing" && PURPOSES[stage];
  return (
    <div class="stages">
      <Steps steps={stepsOf(version, sections)} />
      {text && (
        <div class="wait">
          <p>
            <Prose text={sentence(text)} />
          </p>
          {mayInterrupt && <ActionButton action={interruptMigrations(project, migrations)} />}
        </div>
      )}
    </div>
  );
}

/** The stages of an attempt that has no version yet. */
export function AttemptStages({ source }: { source: Source }): JSX.Element {
  const text = source.state === "retrying" ? source.detail : source.state === "preparing" && PURPOSES.preparing;
  return (
    <div class="stages">
      <Steps steps={stepsUpTo("preparing", ofState(source.state).tone)} />
      {text && (
        <div class="wait">
          <p>
            <Prose text={sentence(text)} />
          </p>
        </div>
      )}
    </div>
  );
}
