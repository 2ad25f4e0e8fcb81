// The actions on alerts.

import { url } from "../api/http";
import type { Alert } from "../api/types";
import type { Action } from "./action";
import { prepareRequest } from "./request";

const HOUR_MS = 3_600_000;

/** Hours, and their labels. */
const DURATIONS: [string, string][] = [
  ["2", "2 hours"],
  ["8", "8 hours"],
  ["24", "1 day"],
  ["168", "7 days"],
];

export function silence({ subject }: Alert): Action {
  return {
    verb: "Silence",
    subject,
    field: { kind: "choice", label: "For", initial: "2", options: DURATIONS },
    command: (hours) => ["alert", "silence", subject, "--ttl", `${hours}h`],
    prepare: (hours) =>
      prepareRequest({
        path: "/v1/silences",
        body: { subject, ttl_ms: Number(hours) * HOUR_MS },
        result: `Silenced ${subject}.`,
      }),
  };
}

export function unsilence({ subject }: Alert): Action {
  return {
    verb: "Unsilence",
    subject,
    command: () => ["alert", "unsilence", subject],
    prepare: () =>
      prepareRequest({
        path: url`/v1/silences?subject=${subject}`,
        result: `${subject} has no silence of its own now.`,
      }),
  };
}

export function acknowledge({ id, subject }: Alert): Action {
  return {
    verb: "Acknowledge",
    subject,
    command: () => ["alert", "ack", id],
    prepare: () =>
      prepareRequest({ path: "/v1/acknowledgements", body: { subject: id }, result: "The notice is acknowledged." }),
  };
}
