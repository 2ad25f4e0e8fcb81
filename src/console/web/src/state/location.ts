// The current URL, which holds all that is needed to show a view again.

import { signal } from "@preact/signals";
import { url, withQuery } from "../api/http";

export const current = signal(new URL(location.href));

function update(): void {
  current.value = new URL(location.href);
}

export function parameter(name: string): string {
  return current.value.searchParams.get(name) ?? "";
}

/** Changes parameters of the current view. An empty value removes one. */
export function setParameters(changes: Record<string, string>): void {
  const query = { ...Object.fromEntries(current.value.searchParams), ...changes };
  history.replaceState(null, "", withQuery(location.pathname, query));
  update();
}

export function projectPath(project: string, service?: string): string {
  return service === undefined ? url`/projects/${project}` : url`/projects/${project}/${service}`;
}

/** In place of a version's name: the attempt that has no version yet, or else the newest version. */
export const LATEST = "latest";

export function versionPath(project: string, name: string): string {
  return url`/projects/${project}/versions/${name}`;
}

export function tabPath(project: string, tab: "source" | "variables" | "images"): string {
  return withQuery(projectPath(project), { tab });
}

export function dataPath(name: string, node?: string): string {
  return withQuery("/data/copies", { name, node });
}

export function navigate(path: string): void {
  history.pushState(null, "", path);
  update();
  scrollTo(0, 0);
  document.querySelector("main")?.focus({ preventScroll: true });
}

/** Shows another page of the console in place of this one. A path that begins with `//` stays on this host, too. */
export function replace(path: string): void {
  history.replaceState(null, "", location.origin + path);
  update();
}

addEventListener("popstate", update);

addEventListener("click", (event) => {
  const link = event.target instanceof Element ? event.target.closest("a") : null;
  const isPlain = !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey);
  if (!isPlain || link?.origin !== location.origin || link.target || link.hash) return;
  event.preventDefault();
  navigate(link.href);
});
