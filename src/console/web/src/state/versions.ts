// The versions of a project, their output, and what follows from them.

import { ApiError, type Reply, request, url } from "../api/http";
import type { ApiEvent, OutputSection, ProjectVersion, Source, SourceLog, VersionOutput } from "../api/types";
import { isJob } from "../ui/condition";
import { changesReplicas, servicesOf } from "./cluster";
import { usePermissions } from "./permissions";
import { type Resource, useSharedResource } from "./resource";

function changesProject(project: string): (event: ApiEvent) => boolean {
  return (event) => (event.project ?? project) === project && changesReplicas(event);
}

/** The versions, newest first. There is no resource while the project is not deployed. */
export function useVersions(project: string | null | undefined): Resource<ProjectVersion[]> | undefined {
  const path = project && servicesOf(project).length ? url`/v1/deployments/${project}/revisions?callers=true` : null;
  return useSharedResource(path, { on: changesProject(project ?? ""), pauseMs: 1000 });
}

/** The output of a version, if the login may read it. A node of release 0.6 has only that of its build. */
export function useVersionOutput(project: string, version: ProjectVersion): Resource<OutputSection[]> | undefined {
  const { may } = usePermissions(project);
  const path = url`/v1/deployments/${project}/revisions/${version.name}/output`;
  const load = async (signal: AbortSignal): Promise<Reply<OutputSection[]>> => {
    try {
      const { data, warning } = await request<VersionOutput>(path, { signal });
      return { data: data.sections, warning };
    } catch (error) {
      if (ApiError.from(error).status !== 404) throw error;
    }
    if (!version.has_source) return { data: [], warning: null };
    const log = await request<SourceLog>(url`/v1/sources/${project}/log?version=${version.name}`, { signal });
    return { data: [{ kind: "build", lines: log.data.lines }], warning: log.warning };
  };
  // No event tells that a migration has written a line.
  return useSharedResource(
    may("sync") ? path : null,
    { on: changesProject(project), everyMs: 3000, pauseMs: 1000 },
    load,
  );
}

/** The services that run a version, without jobs. A node of release 0.6 only tells whose definition they have. */
export function servedBy(project: string, version: ProjectVersion): string[] {
  if (version.serves) return version.serves;
  const running = servicesOf(project).filter((it) => !isJob(it) && it.running > 0);
  return version.runs.filter((name) => running.some((it) => it.name === name));
}

export function hasFailed({ result }: ProjectVersion): boolean {
  return result === "failed" || result === "crashing";
}

/** The version to return to from the newest one: that which still serves, or else the last that has not failed. */
export function lastWorking(project: string, versions: ProjectVersion[]): ProjectVersion | undefined {
  const earlier = versions.slice(1).filter((it) => !hasFailed(it) && it.result !== "rolled_back");
  const candidates = earlier.filter((it) => it.content !== versions[0]?.content);
  return candidates.find((it) => servedBy(project, it).length) ?? candidates[0];
}

/** Whether the last attempt to deploy a source has not become a version, and still matters. */
export function hasAttempt({ state, started_ms: startedMs }: Source, versions: ProjectVersion[]): boolean {
  if (state !== "failed") return ["preparing", "retrying", "awaiting_approval"].includes(state);
  // The first rollout of a project has no version to return to, so its failure is also the source's.
  return !versions.some((it) => it.has_source && !it.returns_to && it.at_ms >= (startedMs ?? Infinity));
}
