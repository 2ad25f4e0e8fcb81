// The settings of a project's source: its Compose file, its keys and its webhook.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { ActionButton, openAction } from "../actions/dialog";
import { deployFile, disconnect } from "../actions/sources";
import { url, withQuery } from "../api/http";
import type { Source, SourceFile, Webhook } from "../api/types";
import { hasRole, mayControl, sourceOf } from "../state/cluster";
import { useResource } from "../state/resource";
import { Form, TextField } from "../ui/form";
import { Section } from "../ui/page";
import { ControlDenied, EditingRefused } from "../ui/source";
import { Empty, Loaded, Warning } from "../ui/states";
import { Command } from "../ui/text";
import { SourceCard } from "./source-card";

function Editor({ source }: { source: Source }): JSX.Element {
  const stored = useResource<SourceFile>(url`/v1/sources/${source.project}/file`);
  const [draft, setDraft] = useState<{ text: string; base: string }>();
  const form = ({ file }: SourceFile): JSX.Element => (
    <Form
      class="form wide"
      onSubmit={() => openAction(deployFile(source.project, { settings: source.settings, file: draft?.text ?? file }))}
    >
      <TextField
        label="Compose file"
        rows={Math.min(30, Math.max(10, file.split("\n").length + 2))}
        required
        value={draft?.text ?? file}
        onChange={(text) => setDraft({ text, base: draft?.base ?? file })}
      />
      {draft && draft.base !== file && (
        <Warning text="Someone has changed the file since you began to edit it. Your version would replace theirs" />
      )}
      <footer>
        <ActionButton action={disconnect(source)} />
        <button class="primary" disabled={!draft || draft.text === file}>
          Show the plan
        </button>
      </footer>
    </Form>
  );
  return <Loaded from={stored}>{form}</Loaded>;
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
  const [showsWebhook, setShowsWebhook] = useState(false);
  return (
    <dl class="card settings">
      {mayControl(source) && (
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
      {mayControl(source) && (
        <div>
          <dt>
            Settings <small>The source is {source.settings.trusted ? "trusted" : "not trusted"}.</small>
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
  return (
    <Empty title="This project has no source" hint="It is deployed with `fizz up`, from files that Fizz does not keep.">
      {hasRole("deploy") && (
        <a class="button" href={withQuery("/new", { project })}>
          Connect a repository or a file
        </a>
      )}
    </Empty>
  );
}

export function SourceTab({ project }: { project: string }): JSX.Element {
  const source = sourceOf(project);
  if (!source) return <NoSource project={project} />;
  return (
    <>
      <SourceCard source={source} isDetailed />
      {!mayControl(source) && <ControlDenied />}
      {source.settings.url ? (
        <>
          <EditingRefused source={source} />
          <Section title="Repository">
            <Keys source={source} />
          </Section>
        </>
      ) : (
        mayControl(source) && <Editor source={source} />
      )}
    </>
  );
}
