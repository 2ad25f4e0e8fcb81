// The top of a project's page: where its site is, and which version serves it.

import type { JSX } from "preact";
import type { HttpRoute, ProjectVersion } from "../api/types";
import { servicesOf, sourceOf } from "../state/cluster";
import { versionPath } from "../state/location";
import { servedBy, useVersions } from "../state/versions";
import { Badge, type Condition, ofService } from "../ui/condition";
import { Fact } from "../ui/page";
import { ExternalLink, When } from "../ui/text";
import { Headline } from "../ui/version";
import { usePorts } from "./ports";
import { addressOf, useRoutes } from "./routes";
import { SourceBar } from "./source-card";

const ADDRESSES_MAX = 3;

/** The addresses that a browser can open, the shortest first. */
function addressesOf(project: string, routes: HttpRoute[]): string[] {
  const own = routes.filter((it) => it.service.startsWith(`${project}/`) && !it.shadowed_by && !it.denied);
  return [...new Set(own.flatMap((it) => addressOf(it) ?? []))].sort((a, b) => a.length - b.length);
}

/** A problem names its service, as the site may work without that. */
function conditionOf(project: string): Condition {
  const all = servicesOf(project).map((it) => ({ ...ofService(it), name: it.name }));
  const urgent = all.find((it) => it.tone === "bad") ?? all.find((it) => it.tone === "warning");
  if (urgent) return { tone: urgent.tone, label: `${urgent.name}: ${urgent.label}` };
  if (all.some((it) => it.tone === "busy")) return { tone: "busy", label: "Changing" };
  const idle = all.find((it) => it.tone === "idle");
  if (!idle) return { tone: "good", label: "Ready" };
  const isPartly = idle.label === "Stopped" && all.some((it) => it.label === "Ready");
  return isPartly ? { ...idle, label: "Partly stopped" } : idle;
}

function Address({ project }: { project: string }): JSX.Element | null {
  const [routes, ports] = [useRoutes().data.value, usePorts(project)];
  if (!routes) return null;
  const addresses = addressesOf(project, routes);
  if (!addresses.length) {
    const published = [...new Set(ports.map((it) => it.address))].slice(0, ADDRESSES_MAX);
    return published.length ? <>Port {published.join(", ")}</> : <span class="muted">No public address</span>;
  }
  return (
    <>
      {addresses.slice(0, ADDRESSES_MAX).map((href) => (
        <ExternalLink href={href}>{href.replace(/^https:\/\/|\/$/g, "")}</ExternalLink>
      ))}
      {addresses.length > ADDRESSES_MAX && <small>and {addresses.length - ADDRESSES_MAX} more</small>}
    </>
  );
}

/** During a rollout, or after one that has failed, several versions serve. */
function Serving({ project, versions }: { project: string; versions: ProjectVersion[] }): JSX.Element {
  const serving = versions.filter((it) => servedBy(project, it).length);
  if (!serving.length) return <span class="muted">No version</span>;
  return (
    <ul>
      {serving.map((version) => (
        <li key={version.name}>
          <span>
            <Headline version={version} />
          </span>{" "}
          <span class="muted">
            <a href={versionPath(project, version.name)}>Version {version.name}</a> · <When ms={version.at_ms} />
            {serving.length > 1 && ` · ${servedBy(project, version).join(", ")}`}
          </span>
        </li>
      ))}
    </ul>
  );
}

export function Site({ project }: { project: string }): JSX.Element {
  const resource = useVersions(project);
  const versions = resource ? resource.data.value : [];
  const source = sourceOf(project);
  return (
    <article class="card site" aria-label="Site">
      <dl>
        <Fact name="Address">
          <div class="address">
            <Address project={project} />
          </div>
        </Fact>
        <Fact name="State">
          <Badge {...(resource ? conditionOf(project) : { tone: "idle", label: "Not deployed" })} />
        </Fact>
        <Fact name="Serving">{versions ? <Serving project={project} versions={versions} /> : "…"}</Fact>
      </dl>
      {source && <SourceBar source={source} />}
    </article>
  );
}
