// A shell in a container.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../api/http";
import { containers } from "../state/cluster";
import { generation } from "../state/connection";
import { projectPath } from "../state/location";
import { useModule } from "../ui/lazy";
import { Page } from "../ui/page";
import { Failure, Notice, Skeleton } from "../ui/states";
import type { openTerminal } from "../ui/xterm";

interface SessionProps {
  id: string;
  open: typeof openTerminal;
}

function Session({ id, open }: SessionProps): JSX.Element {
  const element = useRef<HTMLDivElement>(null);
  const [outcome, setOutcome] = useState<number | ApiError>();
  useEffect(() => {
    if (!element.current) return;
    const [terminal, openedIn] = [open(element.current, id, setOutcome), generation.peek()];
    const unsubscribe = generation.subscribe((now) => {
      if (now === openedIn) return;
      terminal.disconnect();
      setOutcome((earlier) => earlier ?? new ApiError(0, "the connection was lost"));
    });
    return () => {
      unsubscribe();
      terminal.dispose();
    };
  }, []);
  return (
    <>
      {outcome instanceof ApiError && <Failure error={outcome} />}
      {typeof outcome === "number" && <Notice tone="idle">The shell exited with status {outcome}.</Notice>}
      <div key="screen" class="rest terminal-frame">
        <div ref={element} />
      </div>
    </>
  );
}

export function TerminalView({ id }: { id: string }): JSX.Element {
  const container = containers.data.value?.find((it) => it.id === id);
  const module = useModule(() => import("../ui/xterm"));
  // A link from another site must not start a shell, so a page that was opened at this address waits for a click.
  const [session, setSession] = useState(container ? 1 : 0);
  const parents = container && [
    [container.service, projectPath(container.project, container.service)] as [string, string],
  ];
  const tools = (
    <>
      <small class="minor">Shift+Tab leaves the terminal</small>
      <button onClick={() => setSession(session + 1)}>New shell</button>
    </>
  );
  return (
    <Page title={container?.name ?? "Terminal"} parents={parents} tools={tools} fills>
      {!module && <Skeleton />}
      {session === 0 && <Notice tone="idle">Choose New shell to start a shell in this container.</Notice>}
      {module instanceof ApiError ? (
        <Failure error={module} />
      ) : (
        module && session > 0 && <Session key={session} id={id} open={module.openTerminal} />
      )}
    </Page>
  );
}
