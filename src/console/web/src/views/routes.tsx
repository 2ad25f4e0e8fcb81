// HTTP routes and their certificates.

import type { JSX } from "preact";
import type { Certificate, HttpRoute } from "../api/types";
import { changesReplicas, problemOf } from "../state/cluster";
import { projectPath } from "../state/location";
import { type Resource, kinds, useResource, useSharedResource } from "../state/resource";
import { Badge, type Condition, ofProblem, ofState } from "../ui/condition";
import { count, visible } from "../ui/format";
import { Page, Section } from "../ui/page";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { ExternalLink, Prose, When } from "../ui/text";
import { Ports } from "./ports";

export function useRoutes(): Resource<HttpRoute[]> {
  return useSharedResource("/v1/http/routes", {
    on: (event) => changesReplicas(event) || event.kind === "certificate.state",
    pauseMs: 1000,
  });
}

function conditionOf(route: HttpRoute): Condition {
  if (route.shadowed_by) return { tone: "warning", label: `Shadowed by ${route.shadowed_by}` };
  if (route.denied) return { tone: "idle", label: "Denies all requests" };
  const problem = problemOf(route.service);
  if (problem && route.replicas) return ofProblem(problem);
  return { tone: route.replicas ? "good" : "bad", label: count(route.replicas, "replica") };
}

function accessOf(route: HttpRoute): string {
  return [route.login && "Login", route.allow?.join(", ")].filter(Boolean).join(", from ") || "Public";
}

/** The URL of a route that has one host. */
export function addressOf({ host, path, tls }: HttpRoute): string | undefined {
  if (!host || host.includes("*")) return undefined;
  return `${tls === "off" ? "http" : "https"}://${host}${path.startsWith("/") ? path : ""}`;
}

function nameOf(route: HttpRoute): JSX.Element | string {
  const href = addressOf(route);
  return href ? <ExternalLink href={href}>{visible(route.name)}</ExternalLink> : visible(route.name);
}

function RouteTable({ rows }: { rows: HttpRoute[] }): JSX.Element {
  const service = ({ service }: HttpRoute): JSX.Element => {
    const [project = "", name] = service.split("/");
    return project === "_fizz" ? <>The console</> : <a href={projectPath(project, name)}>{service}</a>;
  };
  return (
    <Table
      rows={rows}
      rowKey={(it) => [it.name, it.path_match, it.tls, it.service].join()}
      empty={<Empty title="No routes" hint="Add `x-fizz.http` to a service to serve it at a host name." />}
      columns={[
        { title: "Route", cell: nameOf },
        { title: "Service", cell: service },
        { title: "Backends", cell: (it) => <Badge {...conditionOf(it)} /> },
        {
          title: "Certificate",
          kind: "minor",
          cell: (it) => (it.certificate ? <Badge {...ofState(it.certificate)} /> : "None"),
        },
        { title: "Access", kind: "minor", cell: accessOf },
      ]}
    />
  );
}

/** The routes of a project or a service, if it has any. */
export function RoutesOf({ project, service }: { project: string; service?: string }): JSX.Element | null {
  const isOwn = (route: HttpRoute): boolean =>
    service ? route.service === `${project}/${service}` : route.service.startsWith(`${project}/`);
  const rows = useRoutes().data.value?.filter(isOwn);
  if (!rows?.length) return null;
  return (
    <Section title="Routes">
      <RouteTable rows={rows} />
    </Section>
  );
}

function CertificateTable({ rows }: { rows: Certificate[] }): JSX.Element {
  const state = (it: Certificate): JSX.Element => (
    <>
      <Badge {...ofState(it.state)} />{" "}
      <small>
        <Prose text={[it.detail, it.advice].filter(Boolean).join("; ")} />
      </small>
    </>
  );
  return (
    <Table
      rows={rows}
      rowKey={(it) => `${it.kind} ${it.name}`}
      empty={
        <Empty
          title="No certificates"
          hint="Run `fizz cert account`, and Fizz orders one for each host with a route."
        />
      }
      columns={[
        { title: "Name", cell: (it) => it.name },
        { title: "State", cell: state },
        { title: "Issuer", kind: "minor", cell: (it) => visible(it.issuer ?? "–") },
        {
          title: "Renewal",
          kind: "minor",
          cell: (it) => (it.next_order_ms ? <When ms={it.next_order_ms} future /> : "Manual"),
        },
        { title: "Expires", cell: (it) => (it.not_after_ms ? <When ms={it.not_after_ms} future /> : "–") },
      ]}
    />
  );
}

export function Routes(): JSX.Element {
  const certificates = useResource<Certificate[]>("/v1/certificates", { on: kinds("certificate.", "deployment.") });
  return (
    <Page title="Routes">
      <Loaded from={useRoutes()}>{(rows) => <RouteTable rows={rows} />}</Loaded>
      <Ports />
      <Section title="Certificates">
        <Loaded from={certificates}>{(rows) => <CertificateTable rows={rows} />}</Loaded>
      </Section>
    </Page>
  );
}
