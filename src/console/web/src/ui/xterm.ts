// Connects xterm.js to a shell in a container. This file is loaded on demand.

import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import type { ApiError } from "../api/http";
import { type Size, openShell } from "../api/session";
import { colour } from "./theme";

export interface OpenTerminal {
  /** Ends the session, and leaves its output on the screen. */
  disconnect: () => void;
  dispose: () => void;
}

export function openTerminal(
  parent: HTMLElement,
  container: string,
  onEnd: (outcome: number | ApiError) => void,
): OpenTerminal {
  const terminal = new Terminal({
    fontFamily: colour("mono"),
    fontSize: 13,
    scrollback: 5000,
    theme: { background: colour("terminal"), foreground: colour("terminal-text") },
    // The container's output must not open pages.
    linkHandler: { activate: () => undefined },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(parent);
  fit.fit();
  const size = (): Size => ({ columns: terminal.cols, rows: terminal.rows });
  const shell = openShell(container, size(), {
    onOpen: () => terminal.focus(),
    onOutput: (bytes) => terminal.write(bytes),
    onEnd,
  });
  // The shell needs Tab, so Shift+Tab leaves the terminal.
  terminal.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
  terminal.onData(shell.write);
  terminal.onResize(() => shell.resize(size()));
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(parent);
  return {
    disconnect: shell.close,
    dispose() {
      observer.disconnect();
      shell.close();
      terminal.dispose();
    },
  };
}
