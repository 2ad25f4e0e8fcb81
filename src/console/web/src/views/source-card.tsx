// The state of a project's source, with the output of its last attempt to deploy.

import type { JSX } from "preact";
import { ActionButton } from "../actions/dialog";
import { approve, deploy, pause, sync } from "../actions/sources";
import type { Source } from "../api/types";
import { usePermissions } from "../state/permissions";
import { Badge, ofState } from "../ui/condition";
import { sentence } from "../ui/format";
import { Icon } from "../ui/icon";
import { AttemptOutput } from "../ui/output";
import { Fact } from "../ui/page";
import { describeMissing, missingRights } from "../ui/rights";
import { CommitLine, Repository, referenceOf } from "../ui/source";
import { Prose, When } from "../ui/text";

export function Origin({ source }: { source: Source }): JSX.Element {
  const { url } = source.settings;
  return (
    <span class="origin">
      <Icon name={url ? "branch" : "file"} />
      {url ? <Repository url={url} /> : "Pasted Compose file"}
      {url && <span class="tag">{referenceOf(source)}</span>}
    </span>
  );
}

/** A source in one line. Without `isDetailed`, an approval is left to the source's problem. */
export function SourceBar({ source, isDetailed }: { source: Source; isDetailed?: boolean }): JSX.Element {
  const { may } = usePermissions(source.project);
  const { state } = source;
  return (
    <div class="source-bar" role="group" aria-label="Source">
      <Origin source={source} />
      <Badge {...ofState(state)} />
      {may("sync") && (
        <div class="actions">
          {state !== "paused" && source.settings.url && <ActionButton action={pause(source)} />}
          {!may("edit_source") ? (
            state !== "paused" && <ActionButton action={sync(source)} />
          ) : source.approval ? (
            isDetailed && <ActionButton action={approve(source)} primary />
          ) : (
            <ActionButton action={deploy(source)} primary={state === "paused"} />
          )}
        </div>
      )}
      {!isDetailed && state === "overridden" && source.detail && (
        <p class="muted">
          <Prose text={sentence(source.detail)} />
        </p>
      )}
    </div>
  );
}

export function SourceCard({ source }: { source: Source }): JSX.Element {
  const { may } = usePermissions(source.project);
  const { running, commit, started_ms: startedMs } = source;
  const rights = missingRights(source.detail, source.settings);
  const detail = rights.length ? describeMissing(rights) : source.detail;
  return (
    <article class="card source">
      <SourceBar source={source} isDetailed />
      <dl class="facts">
        {running && (
          <Fact name="Deployed">
            <CommitLine commit={running} />
          </Fact>
        )}
        {commit && commit.id !== running?.id && (
          <Fact name="Newest commit">
            <CommitLine commit={commit} />
          </Fact>
        )}
        <Fact name="Last attempt">
          {startedMs ? [<When ms={startedMs} />, ` on ${source.node ?? ""}`] : "None yet"}
        </Fact>
      </dl>
      {detail && (
        <p class="muted">
          <Prose text={sentence(detail)} />
        </p>
      )}
      {may("sync") && Boolean(startedMs) && <AttemptOutput project={source.project} />}
    </article>
  );
}
