// All projects, and one project with its services and versions.

import type { JSX } from "preact";
import { withQuery } from "../api/http";
import type { Service } from "../api/types";
import { services, status } from "../state/cluster";
import { projectPath } from "../state/location";
import { Badge, isJob, ofService } from "../ui/condition";
import { Page, Section } from "../ui/page";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { DataOf } from "./data";
import { Problems } from "./problems";
import { RoutesOf } from "./routes";
import { UsageOf } from "./timeline";
import { Versions } from "./versions";

const NONE = <Empty title="No projects yet" hint="Run `fizz up` in a folder with a Compose file." />;

function ServiceTable({ services }: { services: Service[] }): JSX.Element {
  return (
    <div class="services">
      <Table
        rows={services}
        rowKey={(it) => it.name}
        empty={NONE}
        columns={[
          { title: "Service", cell: (it) => <a href={projectPath(it.project, it.name)}>{it.name}</a> },
          { title: "State", cell: (it) => <Badge {...ofService(it)} /> },
          {
            title: "Healthy",
            cell: (it) => (isJob(it) ? (it.cron?.schedule ?? "job") : `${it.healthy} of ${it.replicas}`),
          },
          { title: "Nodes", kind: "minor", cell: (it) => it.nodes?.map((node) => node.name).join(", ") },
          { title: "Image", kind: "minor", cell: (it) => <span class="mono muted">{it.image}</span> },
        ]}
      />
    </div>
  );
}

export function Projects(): JSX.Element {
  const list = (all: Service[]): JSX.Element[] =>
    [...new Set(all.map((it) => it.project))].map((project) => (
      <section key={project}>
        <header>
          <h2>
            <a href={projectPath(project)}>{project}</a>
          </h2>
        </header>
        <ServiceTable services={all.filter((it) => it.project === project)} />
      </section>
    ));
  return (
    <Page title="Projects">
      <Loaded from={services}>{(all) => (all.length ? list(all) : NONE)}</Loaded>
    </Page>
  );
}

export function Project({ name }: { name: string }): JSX.Element {
  const content = (all: Service[]): JSX.Element => {
    const own = all.filter((it) => it.project === name);
    if (!own.length)
      return <Empty title="This project is not deployed" hint="It was removed, or you have no access to it." />;
    return (
      <>
        <Problems problems={status.data.value?.problems.filter((it) => it.project === name) ?? []} />
        <Section title="Services">
          <ServiceTable services={own} />
        </Section>
        <UsageOf project={name} />
        <RoutesOf project={name} />
        <DataOf project={name} />
        <Versions project={name} />
      </>
    );
  };
  const logs = (
    <a class="button" href={withQuery("/logs", { project: name })}>
      Logs
    </a>
  );
  return (
    <Page title={name} parents={[["Projects", "/projects"]]} tools={logs}>
      <Loaded from={services}>{content}</Loaded>
    </Page>
  );
}
