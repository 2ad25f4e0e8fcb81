// The actions on secrets that are stored in the cluster.

import { post, url } from "../api/http";
import type { Secret, SecretRotated } from "../api/types";
import { Warning } from "../ui/states";
import type { Action } from "./action";
import { PlanDetails } from "./plan";
import { prepareRequest } from "./request";

const UNMOUNTED = (
  <Warning text="No service mounts this secret. If it is the password of a backup repository, its backups can't be read without the present value" />
);

function scopeOptions(scope: string): string[] {
  return scope === "*" ? [] : [scope.includes("/") ? "--service" : "--project", scope];
}

export function createSecret(project: string, name: string, value: string, onSaved: () => void): Action {
  return {
    verb: "Create",
    subject: `the secret ${name}`,
    command: () => ["secret", "create", name, ...scopeOptions(project)],
    prepare: () =>
      prepareRequest({
        path: "/v1/secrets",
        body: { name, scope: project, value },
        result() {
          onSaved();
          return `Created the secret ${name}.`;
        },
      }),
  };
}

export function rotateSecret({ name, scope }: Secret, value: string, onSaved: () => void): Action {
  const path = url`/v1/secrets/${name}/rotate`;
  return {
    verb: "Rotate",
    subject: `the secret ${name}`,
    command: () => ["secret", "rotate", name, ...scopeOptions(scope)],
    async prepare() {
      const { plans } = await post<SecretRotated>(path, { scope, value, dry_run: true });
      const details = plans.map((plan) => [plans.length > 1 && <h3>{plan.project}</h3>, <PlanDetails plan={plan} />]);
      return {
        plan: plans.length ? details : UNMOUNTED,
        async run() {
          await post(path, { scope, value });
          onSaved();
          return `Rotated the secret ${name}.`;
        },
      };
    },
  };
}

export function removeSecret({ name, scope }: Secret): Action {
  return {
    verb: "Remove",
    subject: `the secret ${name}`,
    isDisruptive: true,
    command: () => ["secret", "rm", name, ...scopeOptions(scope)],
    prepare: () =>
      prepareRequest({ path: url`/v1/secrets/${name}?scope=${scope}`, result: `Removed the secret ${name}.` }),
  };
}
