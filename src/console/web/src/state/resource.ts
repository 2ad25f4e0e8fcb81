// Documents of the API that are loaded again when an event concerns them, and at intervals.

import { batch, signal } from "@preact/signals";
import { useEffect, useMemo } from "preact/hooks";
import { ApiError, type Reply, request } from "../api/http";
import type { ApiEvent } from "../api/types";

const TIMEOUT_MS = 30_000;

export interface Rules {
  /** The events that change it. */
  on?: (event: ApiEvent) => boolean;
  /** The interval at which it is loaded without any event. */
  everyMs?: number;
  /** The shortest pause between two requests. */
  pauseMs?: number;
}

export type Loader<T> = (signal: AbortSignal) => Promise<Reply<T>>;

/** The resources that are on the screen. */
export const watched = new Set<Resource<unknown>>();

export class Resource<T> {
  readonly data = signal<T | undefined>(undefined);
  readonly error = signal<ApiError | undefined>(undefined);
  readonly warning = signal<string | null>(null);
  private readonly load: Loader<T>;
  private running: AbortController | undefined;
  private isOutdated = false;
  private loadedAt = 0;

  constructor(
    source: string | Loader<T>,
    private readonly rules: Rules,
  ) {
    this.load = typeof source === "string" ? (signal) => request(source, { signal }) : source;
  }

  /** Keeps it up to date until the returned function is called. */
  watch(): () => void {
    watched.add(this);
    this.refresh();
    return () => {
      watched.delete(this);
      this.abort();
      this.data.value = this.error.value = undefined;
    };
  }

  handle(event: ApiEvent): void {
    if (this.rules.on?.(event)) this.refresh();
  }

  refreshIfDue(): void {
    // Each refusal is an entry in the audit trail.
    if (this.error.value?.status === 403) return;
    if (!this.running && Date.now() - this.loadedAt >= (this.rules.everyMs ?? 10_000)) this.refresh();
  }

  /** Loads it at once, or after the request that is in progress. */
  refresh(): void {
    this.isOutdated = true;
    if (!this.running) void this.run((this.running = new AbortController()));
  }

  abort(): void {
    this.running?.abort();
    this.running = undefined;
  }

  private async run(controller: AbortController): Promise<void> {
    while (this.isOutdated && this.running === controller) {
      const startedAt = Date.now();
      this.isOutdated = false;
      const signal = AbortSignal.any([controller.signal, AbortSignal.timeout(TIMEOUT_MS)]);
      const result = await this.load(signal).catch((error: unknown) => ApiError.from(error));
      if (this.running !== controller) return;
      this.loadedAt = Date.now();
      this.show(result);
      // A slow request is followed by a long pause, so that a busy node gets fewer of them.
      await new Promise((resolve) => setTimeout(resolve, Math.max(this.rules.pauseMs ?? 150, Date.now() - startedAt)));
    }
    if (this.running === controller) this.running = undefined;
  }

  private show(result: Reply<T> | ApiError): void {
    batch(() => {
      this.error.value = result instanceof ApiError ? result : undefined;
      if (result instanceof ApiError) return;
      this.data.value = result.data;
      this.warning.value = result.warning;
    });
  }
}

/** The document at a path while the component is shown. With `load`, the path only identifies it. */
export function useResource<T>(path: string, rules: Rules = {}, load?: Loader<T>): Resource<T> {
  const resource = useMemo(() => new Resource(load ?? path, rules), [path]);
  useEffect(() => resource.watch(), [resource]);
  return resource;
}

interface Shared {
  resource: Resource<unknown>;
  users: number;
  stop?: () => void;
}

const sharedByPath = new Map<string, Shared>();

function sharedFor(path: string, rules: Rules, load?: Loader<unknown>): Shared {
  const shared = sharedByPath.get(path) ?? { resource: new Resource(load ?? path, rules), users: 0 };
  sharedByPath.set(path, shared);
  return shared;
}

function watchShared(shared: Shared): () => void {
  if (shared.users++ === 0) shared.stop = shared.resource.watch();
  return () => {
    if (--shared.users === 0) shared.stop?.();
  };
}

/** Like `useResource`, but all components that show the document share one request. */
export function useSharedResource<T>(path: string, rules: Rules): Resource<T>;
export function useSharedResource<T>(path: string | null, rules: Rules, load?: Loader<T>): Resource<T> | undefined;
export function useSharedResource<T>(path: string | null, rules: Rules, load?: Loader<T>): Resource<T> | undefined {
  const shared = path === null ? undefined : sharedFor(path, rules, load);
  useEffect(() => shared && watchShared(shared), [shared]);
  return shared?.resource as Resource<T> | undefined;
}

/** Matches the events whose kinds begin with one of these texts. */
export function kinds(...prefixes: string[]): (event: ApiEvent) => boolean {
  return (event) => prefixes.some((prefix) => event.kind.startsWith(prefix));
}
