// The actions that the node lets this login take in a project.

import { url } from "../api/http";
import type { ProjectAccess, ProjectAction } from "../api/types";
import { hasRole } from "./cluster";
import { kinds, useSharedResource } from "./resource";

export interface Permissions {
  /** False until the node has answered. */
  may: (action: ProjectAction) => boolean;
  /** Why the node would refuse an action, and what to do. */
  whyNot: (action: ProjectAction) => string | undefined;
}

/** Without a project, nothing is allowed. */
export function usePermissions(project: string | null | undefined): Permissions {
  const path = project ? url`/v1/access/${project}` : null;
  const resource = useSharedResource<ProjectAccess>(path, { on: kinds("deployment."), pauseMs: 1000 });
  const [access, error] = [resource?.data.value, resource?.error.value];
  // A node of release 0.5 does not tell, but still refuses what is not allowed.
  if (error?.status === 404) return { may: () => hasRole("deploy"), whyNot: () => undefined };
  return {
    may: (action) => access?.allowed.includes(action) ?? false,
    whyNot: (action) => (access ? access.denied[action] : error?.message),
  };
}
