// Deployments, events and alerts, over the charts of the same time.

import type { JSX } from "preact";
import { withQuery } from "../api/http";
import type { ApiEvent } from "../api/types";
import { hasAllProjects } from "../state/cluster";
import { PERIODS, isNotable, isPeriod, useEvents, useUsage } from "../state/history";
import { parameter, setParameters } from "../state/location";
import { Charts } from "../ui/charts";
import { EventRow } from "../ui/events";
import { LongList } from "../ui/long-list";
import { Page, ScopeFilter, Section, Select } from "../ui/page";
import { Empty, Loaded } from "../ui/states";

/** Sets the parameter `period`. `none` names the choice without a period. */
export function PeriodFilter({ value, none }: { value: string; none?: string }): JSX.Element {
  const options = Object.entries(PERIODS).map(([period, { label }]): [string, string] => [period, label]);
  if (none) options.unshift(["", none]);
  return <Select label="Period" value={value} options={options} onChange={(period) => setParameters({ period })} />;
}

/** The last hour of a project or a service. */
export function UsageOf({ project, service }: { project: string; service?: string }): JSX.Element {
  const scope = { project, service, period: "1h" } as const;
  const [usage, events] = [useUsage(scope), useEvents(scope)];
  return (
    <Section title="Last hour" aside={<a href={withQuery("/timeline", { project, service })}>Timeline</a>}>
      <Loaded from={usage} quiet>
        {(usage) => <Charts usage={usage} events={events.data.value ?? []} />}
      </Loaded>
    </Section>
  );
}

export function Timeline(): JSX.Element {
  const [chosen, project, showsAll] = [parameter("period"), parameter("project"), parameter("all") !== ""];
  const scope = { project, service: parameter("service"), period: isPeriod(chosen) ? chosen : "1h" };
  const [usage, events] = [useUsage(scope, !project && hasAllProjects()), useEvents(scope)];
  const tools = (
    <>
      <ScopeFilter />
      <PeriodFilter value={scope.period} />
    </>
  );
  const list = (all: ApiEvent[]): JSX.Element => {
    const rows = showsAll ? all : all.filter(isNotable);
    if (!rows.length) return <Empty title="Nothing happened in this period" />;
    return (
      <div class="card rest">
        <LongList label="Events" rows={rows} rowHeight={34} row={(event) => <EventRow event={event} />} />
      </div>
    );
  };
  return (
    <Page title="Timeline" tools={tools} fills>
      <Loaded from={usage} quiet>
        {(usage) => <Charts usage={usage} events={events.data.value ?? []} />}
      </Loaded>
      <div class="toolbar">
        <small>In the charts, ● is a deployment and ▲ is a failure or an alert.</small>
        <label>
          <input type="checkbox" checked={showsAll} onChange={() => setParameters({ all: showsAll ? "" : "true" })} />
          Routine events
        </label>
      </div>
      <Loaded from={events}>{list}</Loaded>
    </Page>
  );
}
