// All projects, with their sources and services.

import type { JSX } from "preact";
import type { Service } from "../api/types";
import { services, servicesOf, sourceOf, sources } from "../state/cluster";
import { projectPath } from "../state/location";
import { Badge, isJob, ofService, ofState } from "../ui/condition";
import { compareNames } from "../ui/format";
import { Page } from "../ui/page";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { When } from "../ui/text";
import { NewProjectLink } from "./new-project";
import { Origin } from "./source-card";

export const NOT_DEPLOYED = <Empty title="No service is deployed" />;

function replicasCell(service: Service): JSX.Element | string {
  const { cron, healthy, replicas } = service;
  if (cron?.next_ms) {
    return (
      <>
        next run <When ms={cron.next_ms} future />
      </>
    );
  }
  return isJob(service) ? "job" : `${healthy} of ${replicas}`;
}

export function ServiceTable({ services }: { services: Service[] }): JSX.Element {
  return (
    <div class="services">
      <Table
        rows={services}
        rowKey={(it) => it.name}
        empty={NOT_DEPLOYED}
        columns={[
          { title: "Service", cell: (it) => <a href={projectPath(it.project, it.name)}>{it.name}</a> },
          { title: "State", cell: (it) => <Badge {...ofService(it)} /> },
          { title: "Healthy", cell: replicasCell },
          { title: "Nodes", kind: "minor", cell: (it) => it.nodes?.map((node) => node.name).join(", ") },
          { title: "Image", kind: "minor", cell: (it) => <span class="mono muted">{it.image}</span> },
        ]}
      />
    </div>
  );
}

export function projectNames(): string[] {
  const all = [...(services.data.value ?? []), ...(sources.data.value ?? [])];
  return [...new Set(all.map((it) => it.project))].sort(compareNames);
}

export function NoProjects(): JSX.Element {
  return (
    <Empty title="No projects yet" hint="Deploy a Git repository or a Compose file here, or run `fizz up`.">
      <NewProjectLink />
    </Empty>
  );
}

function ProjectSection({ project }: { project: string }): JSX.Element {
  const source = sourceOf(project);
  return (
    <section>
      <header>
        <h2>
          <a href={projectPath(project)}>{project}</a>
        </h2>
        {source && <Origin source={source} />}
        {source && source.state !== "current" && <Badge {...ofState(source.state)} />}
      </header>
      <ServiceTable services={servicesOf(project)} />
    </section>
  );
}

export function Projects(): JSX.Element {
  const names = projectNames();
  return (
    <Page title="Projects" tools={names.length > 0 && <NewProjectLink />}>
      <Loaded from={services}>
        {() => (names.length ? names.map((name) => <ProjectSection key={name} project={name} />) : <NoProjects />)}
      </Loaded>
    </Page>
  );
}
