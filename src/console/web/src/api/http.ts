// Requests to the API, and the credential that they carry.

import { signal } from "@preact/signals";
import type { Problem } from "./types";

const STORAGE_KEY = "fizz-credential";

/** It is not a cookie, as those also accompany the requests of other applications on the same site. */
export const credential = signal(localStorage.getItem(STORAGE_KEY));

/** Why the credential was refused. */
export const refusal = signal<ApiError | null>(null);

export function setCredential(text: string | null): void {
  if (text === null) localStorage.removeItem(STORAGE_KEY);
  else localStorage.setItem(STORAGE_KEY, text);
  refusal.value = null;
  credential.value = text;
}

export function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** A secret that becomes a credential once the cluster has a login for it. */
export function newLoginSecret(): string {
  return `fizz-login-${hex(crypto.getRandomValues(new Uint8Array(32)))}`;
}

// Logging in or out applies to all tabs.
addEventListener("storage", ({ key }) => {
  if (key === STORAGE_KEY || key === null) credential.value = localStorage.getItem(STORAGE_KEY);
});

export class ApiError extends Error {
  /** `status` is 0 if there was no response. */
  constructor(
    readonly status: number,
    message: string,
    readonly hint = "",
  ) {
    super(message);
  }

  static fromProblem(problem: Problem): ApiError {
    return new ApiError(problem.status, problem.detail, problem.hint);
  }

  static from(error: unknown): ApiError {
    return error instanceof ApiError ? error : new ApiError(0, "the server did not respond");
  }

  /** Whether the request may have been carried out nevertheless. */
  get isUncertain(): boolean {
    return this.status === 0 || this.status >= 502;
  }
}

export interface Reply<T> {
  data: T;
  /** Names the nodes whose part is missing. */
  warning: string | null;
}

interface Options {
  method?: "GET" | "POST" | "PUT" | "DELETE";
  body?: unknown;
  signal?: AbortSignal;
  /** A credential to try in place of the stored one. */
  token?: string;
  /** The user has seen the plan of the request, and agrees to what it does to data. */
  isConfirmed?: boolean;
}

export async function request<T>(path: string, options: Options = {}): Promise<Reply<T>> {
  const token = options.token ?? credential.peek() ?? "";
  const response = await fetch(path, {
    method: options.method,
    body: options.body === undefined ? null : JSON.stringify(options.body),
    headers: { authorization: `Bearer ${token}`, ...(options.isConfirmed && { "fizz-yes": "true" }) },
    signal: options.signal,
  });
  const isJson = response.headers.get("content-type")?.includes("json") ?? false;
  const data: unknown = isJson ? await response.json() : null;
  if (response.ok) return { data: data as T, warning: response.headers.get("fizz-warning") };
  const error = isJson
    ? ApiError.fromProblem(data as Problem)
    : new ApiError(response.status, `the server responded with status ${response.status}`);
  if (error.status === 401 && options.token === undefined && token === credential.peek()) {
    refusal.value = error;
    credential.value = null;
  }
  throw error;
}

/** A change. It is never repeated, as a lost response does not mean that nothing happened. */
export async function post<T>(path: string, body?: unknown): Promise<T> {
  return (await request<T>(path, { method: "POST", body })).data;
}

export async function put<T>(path: string, body: unknown): Promise<T> {
  return (await request<T>(path, { method: "PUT", body })).data;
}

export async function remove(path: string): Promise<void> {
  await request(path, { method: "DELETE" });
}

/** A template tag that escapes its values as parts of a URL. */
export function url(texts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw(texts, ...values.map(encodeURIComponent));
}

/** A path with those parameters that have a value. */
export function withQuery(path: string, query: Record<string, string | number | boolean | undefined>): string {
  const pairs = Object.entries(query).filter(([, value]) => value !== undefined && value !== "" && value !== false);
  const text = new URLSearchParams(pairs.map(([key, value]) => [key, String(value)])).toString();
  return text ? `${path}?${text}` : path;
}
