// The actions that deploy a project from a Git repository or a pasted Compose file.

import { ApiError, post, put, url } from "../api/http";
import type { PlanSource, ProjectRight, SetSource, Source, SourcePlan } from "../api/types";
import { applySource, hasRight } from "../state/cluster";
import { navigate, projectPath } from "../state/location";
import { type Rights, describeMissing, missingRights, phraseOf } from "../ui/rights";
import { CommitLine, DeployKey } from "../ui/source";
import { Warning } from "../ui/states";
import type { Action, Prepared } from "./action";
import { readVariables } from "./pasted-variables";
import { PlanDetails, PlannedCommit } from "./plan";
import { prepareRequest } from "./request";

/** New values by name. Null removes a variable. */
type VariableChanges = Record<string, string | null>;

/** What the form of a source adds to its request. */
interface SourceForm {
  /** Variables, as in a `.env` file. */
  dotenv?: string;
  /** Called when the user gives the source more rights in the dialog. */
  onAllow?: (rights: Rights) => void;
}

async function planOf(project: string, unsaved: PlanSource = {}): Promise<Prepared["plan"]> {
  const { plan, commit, builds, warnings } = await post<SourcePlan>(url`/v1/sources/${project}/plan`, unsaved);
  return (
    <>
      {commit && <PlannedCommit project={project} commit={commit} />}
      {builds.length > 0 && (
        <p>
          Fizz builds <strong>{builds.join(", ")}</strong>
        </p>
      )}
      {/* The source's own warnings include these, with their positions. */}
      <PlanDetails plan={{ ...plan, warnings: [] }} />
      {warnings.length > 0 && <Warning text={warnings.map((it) => it.trim()).join("\n")} />}
    </>
  );
}

function withRights<T extends Rights>(settings: T, rights: ProjectRight[]): T {
  return { ...settings, allow: [...(settings.allow ?? []), ...rights] };
}

/** Why a source has no plan. If it only lacks rights, `again` is the action for the settings that have them. */
function refusal<T extends Rights>(
  error: unknown,
  settings: T,
  again?: (settings: T) => Action,
): Omit<Prepared, "plan"> {
  const failure = ApiError.from(error);
  const rights = missingRights(failure.message, settings);
  if (!rights.length) return { failure };
  const text = describeMissing(rights);
  if (!rights.every(hasRight)) {
    const needed = withRights(settings, rights).allow ?? [];
    return { obstacle: { text: `${text}, which only a login with \`--allow ${needed.join(",")}\` can give.` } };
  }
  const remedy = again && { label: "Allow and plan again", choose: () => again(withRights(settings, rights)) };
  return { obstacle: { text: `${text}.`, remedy } };
}

async function send(project: string, body: object): Promise<void> {
  applySource(await post<Source>(url`/v1/sources/${project}/actions`, body));
}

/** The source keeps its folder. To name one would be an administrator's consent to keep data there. */
async function setSource(project: string, request: SetSource, paused: boolean): Promise<Source> {
  const settings = { ...request.settings, folder: undefined, paused };
  const source = await put<Source>(url`/v1/sources/${project}`, { ...request, settings });
  applySource(source);
  return source;
}

async function store(project: string, variables: VariableChanges): Promise<void> {
  if (Object.keys(variables).length) await post(url`/v1/variables/${project}`, { variables });
}

/** Deploys what the plan has shown, even if the source has not changed since the last deployment. */
async function deployNow({ project, settings, started_ms }: Source): Promise<string> {
  if (settings.paused) await send(project, { action: "resume" });
  if (!settings.paused || started_ms) await send(project, { action: "sync", force: true });
  navigate(projectPath(project));
  return `Deploying ${project}.`;
}

/** Only a stored repository has keys, and can be planned. It is therefore stored first, and paused until the user agrees. */
export function followRepository(project: string, request: SetSource, form: SourceForm = {}): Action {
  const { url: address, branch, tags, files = [], trusted, allow, previews } = request.settings ?? {};
  const options = [
    ...(branch ? ["--branch", branch] : []),
    ...(tags ? ["--tags", tags] : []),
    ...files.flatMap((file) => ["-f", file]),
    ...(request.token ? ["--token-file", "FILE"] : []),
    ...(trusted ? ["--trusted"] : []),
    ...(allow?.length ? ["--allow", allow.join(",")] : []),
    ...(previews ? ["--previews", previews.branches, "--preview-domain", previews.domain] : []),
    ...(previews ? ["--preview-limit", `${previews.limit}`, "--preview-days", `${previews.idle_days}`] : []),
    ...(previews?.public ? ["--public-previews"] : []),
    ...(previews?.data ? ["--preview-data", previews.data] : []),
    ...(previews?.unmasked ? ["--unmasked-previews"] : []),
  ];
  return {
    verb: "Deploy",
    subject: project,
    command: () => ["git", "add", address ?? "", "-p", project, ...options],
    async prepare() {
      const { variables, summary } = await readVariables(project, form.dotenv ?? "");
      const source = await setSource(project, request, true);
      const note = <p class="muted">The source is stored, and stays paused until you deploy it.</p>;
      try {
        const plan = await planOf(project, { variables });
        return { plan: [plan, summary, note], run: () => store(project, variables).then(() => deployNow(source)) };
      } catch (error) {
        const refused = refusal(error, request.settings ?? {}, (settings) => {
          form.onAllow?.({ allow: settings.allow });
          return followRepository(project, { ...request, settings }, form);
        });
        return { plan: [refused.failure && <DeployKey source={source} />, summary, note], ...refused };
      }
    },
  };
}

export function deployFile(project: string, request: SetSource, form: SourceForm): Action {
  const { trusted, allow } = request.settings ?? {};
  return {
    verb: "Deploy",
    subject: project,
    command: () => ["-p", project, "up", "-d", "--remove-orphans"],
    async prepare() {
      const { variables, summary } = await readVariables(project, form.dotenv ?? "");
      const { file, other_files } = request;
      const run = async (): Promise<string> => {
        await store(project, variables);
        await setSource(project, request, false);
        navigate(projectPath(project));
        return `Deploying ${project}.`;
      };
      try {
        return { plan: [await planOf(project, { file, other_files, trusted, allow, variables }), summary], run };
      } catch (error) {
        const refused = refusal(error, request.settings ?? {}, (settings) => {
          form.onAllow?.({ allow: settings.allow });
          return deployFile(project, { ...request, settings }, form);
        });
        return { plan: null, ...refused };
      }
    },
  };
}

/** Gives a repository more rights, and plans its deployment. */
export function grant({ project, settings }: Source, rights: ProjectRight[]): Action {
  const action = followRepository(project, { settings: withRights(settings, rights) });
  return { ...action, label: `Allow it to ${phraseOf(rights)}` };
}

export function deploy(source: Source): Action {
  const { project, settings } = source;
  // A pasted file gets its rights where it is edited.
  const again = settings.url ? (settings: Source["settings"]) => followRepository(project, { settings }) : undefined;
  return {
    verb: settings.paused && source.running ? "Resume" : "Deploy",
    subject: project,
    command: () => (settings.paused ? ["git", "resume", project] : ["git", "sync", "--force", project]),
    prepare: () =>
      planOf(project).then(
        (plan) => ({ plan, run: () => deployNow(source) }),
        (error: unknown) => ({ plan: null, ...refusal(error, settings, again) }),
      ),
  };
}

export function approve({ project, approval, detail, commit }: Source): Action {
  return {
    verb: "Approve",
    subject: `the changes to the data of ${project}`,
    isDisruptive: true,
    command: () => ["git", "approve", project],
    prepare: async () => ({
      // The approval is for the changes that wait, so they are shown even if the repository is unavailable.
      plan: await planOf(project).catch(() => [commit && <CommitLine commit={commit} />, <Warning text={detail} />]),
      run: () => send(project, { action: "approve", approval }).then(() => `Deploying ${project}.`),
    }),
  };
}

/** Deploys only what was pushed, so it needs none of the source's rights. */
export function sync({ project }: Source): Action {
  return {
    verb: "Sync",
    subject: `the source of ${project}`,
    command: () => ["git", "sync", project],
    prepare: () =>
      prepareRequest({
        path: url`/v1/sources/${project}/actions`,
        body: { action: "sync" },
        result: `Checking the source of ${project}.`,
      }),
  };
}

export function pause({ project }: Source): Action {
  return {
    verb: "Pause",
    subject: `the source of ${project}`,
    command: () => ["git", "pause", project],
    prepare: () =>
      prepareRequest({
        path: url`/v1/sources/${project}/actions`,
        body: { action: "pause" },
        result: `The source of ${project} is paused.`,
      }),
  };
}

export function disconnect({ project }: Source): Action {
  return {
    verb: "Disconnect",
    subject: `the source of ${project}`,
    isDisruptive: true,
    command: () => ["git", "rm", project],
    prepare: () => prepareRequest({ path: url`/v1/sources/${project}`, result: `${project} no longer has a source.` }),
  };
}

export function saveVariables(source: Source, variables: VariableChanges, onSaved: () => void): Action {
  const { project } = source;
  const names = Object.keys(variables);
  const set = names.filter((name) => variables[name] !== null);
  const summary = names.map((name) => (
    <p>
      The variable <code>{name}</code> is {set.includes(name) ? "set" : "removed"}
    </p>
  ));
  const run = async (): Promise<string> => {
    await store(project, variables);
    onSaved();
    return `Saved the variables of ${project}.`;
  };
  const wait = source.settings.paused && <Warning text="The source is paused, so nothing is deployed yet" />;
  return {
    verb: "Save",
    subject: `the variables of ${project}`,
    command: () => ["env", set.length ? "set" : "unset", "-p", project, ...(set.length ? set : names)],
    prepare: () =>
      planOf(project, { variables }).then(
        (plan) => ({ plan: [plan, summary, wait], run }),
        // A variable may have to change while the repository is unavailable, or its files are invalid.
        (error: unknown) => ({
          plan: [summary, <p>You can save them anyway. They apply as soon as the source can be deployed.</p>],
          ...refusal(error, source.settings),
          run,
        }),
      ),
  };
}
