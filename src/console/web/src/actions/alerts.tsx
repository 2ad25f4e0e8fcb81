// The actions on alerts.

import { post, remove, request, url } from "../api/http";
import type { Alert, Silence } from "../api/types";
import { status } from "../state/cluster";
import { clock, sentence } from "../ui/format";
import { Prose } from "../ui/text";
import type { Action } from "./action";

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
    prepare(hours) {
      const ms = Number(hours) * HOUR_MS;
      const covered = status.data.value?.problems.filter((it) => it.subject === subject) ?? [];
      return {
        plan: (
          <>
            <p>
              Fizz sends no notification about {subject} until {clock(Date.now() + ms)}. Its problems stay visible:
            </p>
            {covered.map((it) => (
              <p class="muted">
                <Prose text={sentence(it.title)} />
              </p>
            ))}
          </>
        ),
        run: () => post("/v1/silences", { subject, ttl_ms: ms }).then(() => `Silenced ${subject}.`),
      };
    },
  };
}

export function unsilence({ subject }: Alert): Action {
  return {
    verb: "Unsilence",
    subject,
    command: () => ["alert", "unsilence", subject],
    async prepare() {
      const { data } = await request<Silence[]>("/v1/silences");
      if (!data.some((it) => it.subject === subject)) {
        const text =
          "A silence of its project or of the whole cluster covers it. End that with `fizz alert unsilence`.";
        return {
          plan: (
            <p>
              <Prose text={text} />
            </p>
          ),
        };
      }
      return {
        plan: <p>Fizz sends notifications about {subject} again.</p>,
        run: () => remove(url`/v1/silences?subject=${subject}`).then(() => `The silence of ${subject} has ended.`),
      };
    },
  };
}

export function acknowledge({ id, subject, title, cause }: Alert): Action {
  return {
    verb: "Acknowledge",
    subject,
    command: () => ["alert", "ack", id],
    prepare: () => ({
      plan: (
        <>
          <p>Fizz no longer lists this notice, for any user. No data changes.</p>
          <p class="muted">
            <Prose text={sentence(`${title}: ${cause}`)} />
          </p>
        </>
      ),
      run: () => post("/v1/acknowledgements", { subject: id }).then(() => "The notice is acknowledged."),
    }),
  };
}
