// The frame of a view: its heading, its sections and its filters.

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { withQuery } from "../api/http";
import { access, services } from "../state/cluster";
import { parameter, setParameters } from "../state/location";

const TYPING_PAUSE_MS = 250;

interface PageProps {
  title: string;
  /** The names and paths of the views above it. */
  parents?: [string, string][];
  badge?: ComponentChildren;
  tools?: ComponentChildren;
  /** Whether its last child takes the rest of the window. */
  fills?: boolean;
  children: ComponentChildren;
}

export function Page({ title, parents, badge, tools, fills, children }: PageProps): JSX.Element {
  useEffect(() => void (document.title = `${title} · Fizz`), [title]);
  return (
    <div class={fills ? "page fills" : "page"}>
      <header>
        <div class="heading">
          {parents?.map(([name, path]) => (
            <a class="parent" href={path}>
              {name}
            </a>
          ))}
          <h1>{title}</h1>
          {badge}
        </div>
        <div class="tools">
          {access.data.value?.role === "read" && (
            <span class="tag" title="Changes need a login with the role deploy.">
              Read-only login
            </span>
          )}
          {tools}
        </div>
      </header>
      {children}
    </div>
  );
}

interface SectionProps {
  title: string;
  aside?: ComponentChildren;
  children: ComponentChildren;
}

export function Section({ title, aside, children }: SectionProps): JSX.Element {
  return (
    <section>
      <header>
        <h2>{title}</h2>
        {aside}
      </header>
      {children}
    </section>
  );
}

/** An entry of a description list. */
export function Fact({ name, children }: { name: string; children: ComponentChildren }): JSX.Element {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{children}</dd>
    </div>
  );
}

/** Links to the parts of a view, by their parameter `tab`. */
export function Tabs({ tabs }: { tabs: [tab: string, title: string][] }): JSX.Element {
  return (
    <nav class="tabs" aria-label="Parts">
      {tabs.map(([tab, title]) => (
        <a href={withQuery(location.pathname, { tab })} aria-current={tab === parameter("tab") ? "page" : undefined}>
          {title}
        </a>
      ))}
    </nav>
  );
}

interface SelectProps {
  label: string;
  value: string;
  /** Values and their labels. */
  options: [string, string][];
  onChange: (value: string) => void;
}

export function Select({ label, value, options, onChange }: SelectProps): JSX.Element {
  const isKnown = options.some(([option]) => option === value);
  return (
    <select aria-label={label} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
      {(isKnown ? options : [...options, [value, value]]).map(([option, text]) => (
        <option key={option} value={option}>
          {text}
        </option>
      ))}
    </select>
  );
}

/** Sets the parameters `project` and `service`. */
export function ScopeFilter({ projectsOnly }: { projectsOnly?: boolean }): JSX.Element {
  const [all, project] = [services.data.value ?? [], parameter("project")];
  const options = (none: string, names: string[]): [string, string][] => [
    ["", none],
    ...[...new Set(names)].map((name): [string, string] => [name, name]),
  ];
  const projects = all.map((it) => it.project);
  const ofProject = all.filter((it) => it.project === project).map((it) => it.name);
  return (
    <>
      <Select
        label="Project"
        value={project}
        options={options("All projects", projects)}
        onChange={(project) => setParameters({ project, service: "" })}
      />
      {project && !projectsOnly && (
        <Select
          label="Service"
          value={parameter("service")}
          options={options("All services", ofProject)}
          onChange={(service) => setParameters({ service })}
        />
      )}
    </>
  );
}

/** Sets the parameter `q`. */
export function Search({ label }: { label: string }): JSX.Element {
  const [text, setText] = useState(parameter("q"));
  useEffect(() => setText(parameter("q")), [parameter("q")]);
  useEffect(() => {
    const timer = setTimeout(() => setParameters({ q: text }), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return (
    <input
      type="search"
      aria-label={label}
      aria-keyshortcuts="/"
      placeholder={label}
      value={text}
      onInput={(event) => setText(event.currentTarget.value)}
    />
  );
}

addEventListener("keydown", (event) => {
  const search = document.querySelector<HTMLInputElement>("input[type=search]");
  if (event.key !== "/" || !search || document.activeElement?.matches("input, select, textarea")) return;
  event.preventDefault();
  search.focus();
});
