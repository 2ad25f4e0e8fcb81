// The settings of a project's source: its Compose file, its keys and its webhook.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { ActionButton, openAction } from "../actions/dialog";
import { deployFile, disconnect } from "../actions/sources";
import { url, withQuery } from "../api/http";
import type { Source, SourceFile, Webhook } from "../api/types";
import { sourceOf } from "../state/cluster";
import { usePermissions } from "../state/permissions";
import { useResource } from "../state/resource";
import { Form, TextField, rowsFor } from "../ui/form";
import { OtherFiles } from "../ui/other-files";
import { Section } from "../ui/page";
import type { Rights } from "../ui/rights";
import { ControlDenied, EditingRefused } from "../ui/source";
import { Empty, Loaded, Warning } from "../ui/states";
import { Command } from "../ui/text";
import { SourceCard } from "./source-card";
import { RightsChoice, describeRights } from "./source-rights";

function isSame(first: SourceFile, second: SourceFile): boolean {
  return first.file === second.file && JSON.stringify(first.other_files) === JSON.stringify(second.other_files);
}

function Editor({ source, stored }: { source: Source; stored: SourceFile }): JSX.Element {
  const [draft, setDraft] = useState<{ files: SourceFile; base: SourceFile }>();
  const [rights, setRights] = useState<Rights>();
  const settings = { ...source.settings, ...rights };
  const files = draft?.files ?? stored;
  const edit = (change: Partial<SourceFile>): void =>
    setDraft({ files: { ...files, ...change }, base: draft?.base ?? stored });
  return (
    <Form
      class="form wide"
      onSubmit={() => openAction(deployFile(source.project, { settings, ...files }, { onAllow: setRights }))}
    >
      <TextField
        label="Compose file"
        rows={rowsFor(files.file, 10, 30)}
        required
        value={files.file}
        onChange={(file) => edit({ file })}
      />
      <OtherFiles files={files.other_files ?? []} onChange={(others) => edit({ other_files: others })} />
      <RightsChoice value={settings} onChange={setRights} />
      {draft && !isSame(draft.base, stored) && (
        <Warning text="Someone has changed the files since you began to edit them. Your version would replace theirs" />
      )}
      <footer>
        <ActionButton action={disconnect(source)} />
        <button class="primary" disabled={isSame(files, stored) && !rights}>
          Show the plan
        </button>
      </footer>
    </Form>
  );
}

function PastedFiles({ source }: { source: Source }): JSX.Element {
  const files = useResource<SourceFile>(url`/v1/sources/${source.project}/file`);
  return <Loaded from={files}>{(stored) => <Editor source={source} stored={stored} />}</Loaded>;
}

function WebhookSettings({ project }: { project: string }): JSX.Element {
  // Each request is an entry in the audit trail.
  const webhook = useResource<Webhook>(url`/v1/sources/${project}/webhook`, { everyMs: Infinity });
  const content = ({ urls, secret }: Webhook): JSX.Element =>
    urls[0] ? (
      <>
        <small>URL</small>
        <Command text={urls[0]} noun="URL of the webhook" />
        <small>Secret</small>
        <Command text={secret} noun="secret of the webhook" />
      </>
    ) : (
      <Warning text="A webhook needs a route of the project, or a published console" />
    );
  return <Loaded from={webhook}>{content}</Loaded>;
}

function Keys({ source }: { source: Source }): JSX.Element {
  const { may } = usePermissions(source.project);
  const [showsWebhook, setShowsWebhook] = useState(false);
  return (
    <dl class="card settings">
      {may("edit_source") && (
        <div>
          <dt>
            Webhook <small>With it, a push is deployed at once. Otherwise it takes up to a minute.</small>
          </dt>
          <dd>
            {showsWebhook ? (
              <WebhookSettings project={source.project} />
            ) : (
              <button onClick={() => setShowsWebhook(true)}>Show the URL and the secret</button>
            )}
          </dd>
        </div>
      )}
      {source.deploy_key && (
        <div>
          <dt>
            Deploy key <small>It needs read access to the repository.</small>
          </dt>
          <dd>
            <Command text={source.deploy_key} noun="deploy key" />
            <small>Pinned keys of the server: {source.host_keys.join(", ")}</small>
          </dd>
        </div>
      )}
      <div>
        <dt>
          SOPS key <small>Fizz decrypts the files that are encrypted for it.</small>
        </dt>
        <dd>
          <Command text={source.age_recipient ?? ""} noun="SOPS key" />
        </dd>
      </div>
      {may("edit_source") && (
        <div>
          <dt>
            Settings <small>{describeRights(source.settings)}</small>
          </dt>
          <dd class="tools">
            <a class="button" href={withQuery("/new", { project: source.project })}>
              Change
            </a>
            <ActionButton action={disconnect(source)} />
          </dd>
        </div>
      )}
    </dl>
  );
}

export function NoSource({ project }: { project: string }): JSX.Element {
  const { may } = usePermissions(project);
  return (
    <Empty title="This project has no source" hint="It is deployed with `fizz up`, from files that Fizz does not keep.">
      {may("edit_source") && (
        <a class="button" href={withQuery("/new", { project })}>
          Connect a repository or a file
        </a>
      )}
    </Empty>
  );
}

export function SourceTab({ project }: { project: string }): JSX.Element {
  const { may } = usePermissions(project);
  const source = sourceOf(project);
  if (!source) return <NoSource project={project} />;
  return (
    <>
      <SourceCard source={source} />
      <ControlDenied project={project} />
      {source.settings.url ? (
        <>
          <EditingRefused source={source} />
          <Section title="Repository">
            <Keys source={source} />
          </Section>
        </>
      ) : (
        may("edit_source") && <PastedFiles source={source} />
      )}
    </>
  );
}
