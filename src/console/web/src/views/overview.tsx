// Whether everything is all right, a picture of the cluster, and what happened last.

import type { JSX } from "preact";
import type { Status, Subject } from "../api/types";
import { nodes, services, status } from "../state/cluster";
import { isNotable, useEvents } from "../state/history";
import { EventRow } from "../ui/events";
import { count } from "../ui/format";
import { Icon } from "../ui/icon";
import { Page, Section } from "../ui/page";
import { Empty, Loaded, Warning } from "../ui/states";
import { Links } from "./links";
import { Placement } from "./placement";
import { Problems, Subjects } from "./problems";
import { NoProjects, projectNames } from "./projects";

const EVENTS_MAX = 6;

function Summary({ status }: { status: Status }): JSX.Element {
  const inState = (state: string): Subject[] => status.subjects?.filter((it) => it.state === state) ?? [];
  const [changing, stopped] = [inState("changing"), inState("stopped")];
  const isCritical = status.problems.some((it) => it.severity === "critical" && !it.silenced_until_ms);
  const isWell = !status.problems.length && !status.warnings.length;
  return (
    <>
      <div class="summary">
        <Icon name={isCritical ? "bad" : !isWell ? "warning" : changing.length ? "busy" : "good"} />
        <h2>{status.headline}</h2>
        <p>
          {status.nodes_up} of {count(status.nodes, "node")} up · {status.services_ready} of{" "}
          {count(status.services, "service")} ready{stopped.length > 0 && ` · ${stopped.length} stopped`}
        </p>
      </div>
      {status.warnings.map((warning) => (
        <Warning text={warning} />
      ))}
      <Problems problems={status.problems} />
      <Subjects subjects={[...changing, ...stopped]} />
    </>
  );
}

export function Overview(): JSX.Element {
  const events = useEvents({ period: "24h" });
  return (
    <Page title="Overview">
      <Loaded from={status}>{(status) => <Summary status={status} />}</Loaded>
      {services.data.value && !projectNames().length && <NoProjects />}
      <Section title="Cluster">
        <Loaded from={nodes}>{(nodes) => <Placement nodes={nodes} />}</Loaded>
      </Section>
      <div class="beside">
        <Section title="Last 24 hours" aside={<a href="/timeline?period=24h">Timeline</a>}>
          <Loaded from={events} quiet>
            {(all) => {
              const last = all.filter(isNotable).slice(0, EVENTS_MAX);
              if (!last.length) return <Empty title="Nothing has happened" />;
              return (
                <div class="card events">
                  {last.map((event) => (
                    <EventRow event={event} />
                  ))}
                </div>
              );
            }}
          </Loaded>
        </Section>
        <Links />
      </div>
    </Page>
  );
}
