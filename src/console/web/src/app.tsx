// The frame around all views: the navigation, and what the page knows about its connection.

import type { JSX } from "preact";
import { useEffect, useErrorBoundary } from "preact/hooks";
import { Actions } from "./actions/dialog";
import { ApiError, credential, post, refusal, request, setCredential } from "./api/http";
import { access, cluster, isReachable, nodes, status } from "./state/cluster";
import { connect, staleSince } from "./state/connection";
import { current } from "./state/location";
import { Badge } from "./ui/condition";
import { clock } from "./ui/format";
import { Icon, type IconName, Logo } from "./ui/icon";
import { Page } from "./ui/page";
import { Empty, Failure, Warning } from "./ui/states";
import { toggleTheme } from "./ui/theme";
import { Audit } from "./views/audit";
import { Containers } from "./views/containers";
import { Copies } from "./views/copies";
import { DataView } from "./views/data";
import { Login, bringsLogin } from "./views/login";
import { Logs } from "./views/logs";
import { NewProject } from "./views/new-project";
import { Nodes } from "./views/nodes";
import { Overview } from "./views/overview";
import { Project } from "./views/project";
import { Projects } from "./views/projects";
import { Routes } from "./views/routes";
import { ServiceView } from "./views/service";
import { TerminalView } from "./views/terminal";
import { Timeline } from "./views/timeline";
import { VersionView } from "./views/version";
import { Visit } from "./views/visit";

/** The first segment of each view's path, its title, its icon and its component. */
const VIEWS: [string, string, IconName, () => JSX.Element][] = [
  ["", "Overview", "overview", Overview],
  ["projects", "Projects", "projects", Projects],
  ["containers", "Containers", "containers", Containers],
  ["logs", "Logs", "logs", Logs],
  ["timeline", "Timeline", "timeline", Timeline],
  ["nodes", "Nodes", "nodes", Nodes],
  ["routes", "Routes", "routes", Routes],
  ["data", "Data", "data", DataView],
  ["audit", "Audit", "audit", Audit],
];

/** The names in paths have no characters that need escapes. */
function segments(): string[] {
  return current.value.pathname.split("/").filter(Boolean);
}

function View(): JSX.Element {
  const [error] = useErrorBoundary() as [unknown, unknown];
  const [first = "", second, third, fourth] = segments();
  if (error) return <Failure error={new ApiError(0, "this view could not be shown", "reload the page")} />;
  if (first === "projects" && second && third === "versions" && fourth)
    return <VersionView project={second} name={fourth} />;
  if (first === "projects" && second)
    return third ? <ServiceView project={second} name={third} /> : <Project name={second} />;
  if (first === "containers" && second && third === "terminal") return <TerminalView id={second} />;
  if (first === "visit" && second && !third) return <Visit project={second} />;
  if (first === "new" && !second) return <NewProject />;
  if (first === "data" && second === "copies") return <Copies />;
  const Component = VIEWS.find(([segment]) => segment === first && !second)?.[3];
  if (Component) return <Component />;
  return (
    <Page title="Not found">
      <Empty title="The console has no such page" hint="Choose a view in the navigation." />
    </Page>
  );
}

function Banner(): JSX.Element | null {
  const node = cluster.value?.node ?? "";
  if (staleSince.value !== null) {
    return (
      <Warning text={`No node is responding, so this is the state of ${clock(staleSince.value)}. Reconnecting…`} />
    );
  }
  const missing = nodes.data.value?.filter((it) => !isReachable(it)).map((it) => it.name);
  if (!missing?.length) return null;
  return <Warning text={`This is what node ${node} sees. It can't reach ${missing.join(", ")}`} />;
}

/** A node closes the connection of a login that ends, so only a further request tells whether it has. */
async function signOut(): Promise<void> {
  const token = credential.value ?? "";
  await post("/v1/console/logout").catch(() => undefined);
  const hasEnded = await request("/v1/access", { token }).then(
    () => false,
    (error: unknown) => ApiError.from(error).status === 401,
  );
  setCredential(null);
  if (token.startsWith("fizz-login-") && !hasEnded) {
    refusal.value = new ApiError(0, "this browser has forgotten its login, but no node confirmed that it has ended");
  }
}

function Sidebar(): JSX.Element {
  const [first = ""] = segments();
  const active = first === "new" ? "projects" : first;
  const problems = status.data.value?.problems.filter((it) => !it.silenced_until_ms).length;
  const rights = access.data.value;
  return (
    <aside class="sidebar">
      <a class="brand" href="/">
        <Logo /> Fizz <span class="muted">{cluster.value?.name !== "fizz" && cluster.value?.name}</span>
      </a>
      <nav aria-label="Views">
        {VIEWS.map(([segment, title, icon]) => (
          <a href={`/${segment}`} aria-current={segment === active ? "page" : undefined}>
            <Icon name={icon} />
            {title}
            {!segment && problems ? <span class="count">{problems}</span> : null}
          </a>
        ))}
      </nav>
      <footer>
        <div class="session" role="status">
          {staleSince.value !== null && <Badge tone="warning" label="Reconnecting" />}
          {staleSince.value === null && cluster.value && (
            <Badge tone="good" label={`Live from ${cluster.value.node}`} />
          )}
          <small>{rights && [rights.person ?? rights.name, rights.role].filter(Boolean).join(" · ")}</small>
        </div>
        <button class="plain" aria-label="Switch between light and dark" title="Light or dark" onClick={toggleTheme}>
          <Icon name="theme" />
        </button>
        <button class="plain" aria-label="Sign out" title="Sign out" onClick={() => void signOut()}>
          <Icon name="exit" />
        </button>
      </footer>
    </aside>
  );
}

function Console(): JSX.Element {
  useEffect(connect, []);
  return (
    <div class={staleSince.value === null ? "console" : "console stale"}>
      <a class="skip" href="#main">
        Skip to the content
      </a>
      <Sidebar />
      <main id="main" tabIndex={-1}>
        <Banner />
        <View key={current.value.pathname} />
        <Actions />
      </main>
    </div>
  );
}

export function App(): JSX.Element {
  return credential.value === null || bringsLogin() ? <Login /> : <Console key={credential.value} />;
}
