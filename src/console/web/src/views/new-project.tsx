// The form that creates a project from a Git repository or a pasted Compose file, or gives a project another source.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import { openAction } from "../actions/dialog";
import { deployFile, followRepository } from "../actions/sources";
import { remove, url } from "../api/http";
import type { PastedFile, Source } from "../api/types";
import { hasRole, servicesOf, sourceOf, sources } from "../state/cluster";
import { parameter, projectPath } from "../state/location";
import { usePermissions } from "../state/permissions";
import { Form, TextField, rowsFor } from "../ui/form";
import { Icon, type IconName } from "../ui/icon";
import { OtherFiles } from "../ui/other-files";
import { Page } from "../ui/page";
import type { Rights } from "../ui/rights";
import { ControlDenied } from "../ui/source";
import { Denied, Loaded, Warning } from "../ui/states";
import { RightsChoice } from "./source-rights";

type Kind = "git" | "file";

const KINDS: [Kind, IconName, string, string][] = [
  ["git", "branch", "Git repository", "Fizz deploys each commit that you push."],
  ["file", "file", "Compose file", "Paste a file, and edit it here later."],
];

const EXAMPLE = `services:
  web:
    image: nginx:alpine
    x-fizz:
      http: [{host: www.example.com, port: 80}]`;

export function NewProjectLink(): JSX.Element | null {
  if (!hasRole("deploy")) return null;
  return (
    <a class="button primary" href="/new">
      New project
    </a>
  );
}

function suggestedName(kind: Kind, address: string, file: string): string {
  const pattern = kind === "git" ? /[/:]([\w.-]+?)(?:\.git)?\/*$/ : /^name:\s*["']?([\w-]+)/m;
  const name = pattern.exec(kind === "git" ? address.trim() : file)?.[1] ?? "";
  return name.toLowerCase().replaceAll(".", "-");
}

function KindChoice({ value, onChange }: { value: Kind; onChange: (kind: Kind) => void }): JSX.Element {
  return (
    <div class="choices" role="radiogroup" aria-label="Source">
      {KINDS.map(([kind, icon, title, text]) => (
        <label class="card">
          <Icon name={icon} />
          <strong>{title}</strong>
          <input type="radio" name="kind" checked={kind === value} onChange={() => onChange(kind)} />
          <small>{text}</small>
        </label>
      ))}
    </div>
  );
}

function SourceForm({ project, existing }: { project: string; existing?: Source }): JSX.Element {
  const old = existing?.settings ?? {};
  const [kind, setKind] = useState<Kind>("git");
  const [rights, setRights] = useState<Rights>({ trusted: old.trusted, allow: old.allow });
  const [problem, setProblem] = useState("");
  const [texts, setTexts] = useState({
    url: old.url ?? "",
    reference: old.tags ?? old.branch ?? "",
    files: old.files?.join(", ") ?? "",
    token: "",
    file: "",
    variables: "",
  });
  const [otherFiles, setOtherFiles] = useState<PastedFile[]>([]);
  const [typedName, setName] = useState<string>();
  // A plan stores the source of a repository, so these names are taken by this form itself.
  const planned = useRef(new Set([project]));
  const name = project || (typedName ?? suggestedName(kind, texts.url, texts.file));
  const bind = (key: keyof typeof texts): { value: string; onChange: (value: string) => void } => ({
    value: texts[key],
    onChange: (value) => setTexts((texts) => ({ ...texts, [key]: value })),
  });
  const isHttp = /^https?:/.test(texts.url.trim());
  /** Removes the sources that earlier plans of a new project have stored, unless the next one replaces them. */
  const discardDrafts = async (): Promise<void> => {
    const drafts = [...planned.current].filter((it) => !project && (it !== name || kind === "file"));
    const unused = drafts.filter((it) => sourceOf(it)?.settings.paused && !sourceOf(it)?.started_ms);
    await Promise.allSettled(unused.map((it) => remove(url`/v1/sources/${it}`)));
  };
  const submit = async (): Promise<void> => {
    if (!planned.current.has(name) && (sourceOf(name) ?? servicesOf(name)[0])) {
      setProblem(`The project ${name} already exists. Choose another name`);
      return;
    }
    setProblem("");
    await discardDrafts();
    planned.current.add(name);
    const form = { dotenv: texts.variables, onAllow: setRights };
    if (kind === "file") {
      // A node of release 0.5 refuses even an empty list.
      const files = { file: texts.file, other_files: otherFiles.length ? otherFiles : undefined };
      openAction(deployFile(name, { settings: rights, ...files }, form));
      return;
    }
    const reference = texts.reference.trim() || undefined;
    const isTags = reference?.includes("*") || (reference !== undefined && reference === old.tags);
    const settings = {
      ...old,
      url: texts.url.trim(),
      branch: isTags ? undefined : reference,
      tags: isTags ? reference : undefined,
      files: texts.files.split(/\s*,\s*/).filter(Boolean),
      ...rights,
    };
    openAction(followRepository(name, { settings, token: (isHttp && texts.token) || undefined }, form));
  };
  return (
    <Form class="form" onSubmit={() => void submit()}>
      {!existing && <KindChoice value={kind} onChange={setKind} />}
      <div class="card fields">
        {kind === "git" ? (
          <>
            <TextField
              label="Repository URL"
              {...bind("url")}
              required
              placeholder="https://git.example.com/team/shop.git"
              help="For an SSH URL, the next step shows a deploy key."
            />
            <div class="pair">
              <TextField
                label="Branch or tags"
                {...bind("reference")}
                placeholder="The default branch, or tags such as v*"
              />
              <TextField label="Path of the Compose file" {...bind("files")} placeholder="compose.yaml" />
            </div>
            {isHttp && (
              <TextField
                label="Access token"
                {...bind("token")}
                isSecret
                help="Only for a private repository: `TOKEN` or `USER:TOKEN`."
              />
            )}
          </>
        ) : (
          <>
            <TextField label="Contents of the file" {...bind("file")} required rows={14} placeholder={EXAMPLE} />
            <OtherFiles files={otherFiles} onChange={setOtherFiles} />
          </>
        )}
        {!project && (
          <TextField
            label="Project name"
            value={name}
            onChange={setName}
            required
            pattern="[a-z0-9][a-z0-9_\-]*"
            help="Lowercase letters, digits, `-` and `_`."
          />
        )}
        <TextField
          label="Variables"
          {...bind("variables")}
          rows={rowsFor(texts.variables, 3)}
          placeholder="DOMAIN=shop.example.com"
          help="As in a `.env` file: put a value with `$` or `#` in single quotes. They are stored encrypted."
        />
        <RightsChoice value={rights} onChange={setRights} />
      </div>
      {problem && <Warning text={problem} />}
      <footer>
        <small>Nothing is deployed until you have seen the plan.</small>
        <button class="primary">Show the plan</button>
      </footer>
    </Form>
  );
}

export function NewProject(): JSX.Element {
  const project = parameter("project");
  const { may } = usePermissions(project);
  const existing = sourceOf(project);
  const parents: [string, string][] = [["Projects", "/projects"]];
  if (project) parents.push([project, projectPath(project)]);
  const isAllowed = project ? may("edit_source") : hasRole("deploy");
  const denial = project ? <ControlDenied project={project} /> : <Denied text="This needs the role `deploy`" />;
  return (
    <Page title={project ? "Source" : "New project"} parents={parents}>
      <Loaded from={sources}>
        {() => (isAllowed ? <SourceForm key={project} project={project} existing={existing} /> : denial)}
      </Loaded>
    </Page>
  );
}
