// Signs in through the identity provider. docs/protocol/single-sign-on.md has the steps.

import { ApiError, newLoginSecret, request, setCredential } from "./http";
import type { SignInOptions, StartedSignIn } from "./types";

/** As in `fizz_api::single_sign_on`. */
export const CALLBACK_PATH = "/sign-in/callback";

/** Each attempt has its own key, so tabs do not disturb each other, and the provider may return in a new one. */
const KEY_PREFIX = "fizz-sign-in-";
const ATTEMPT_LIFETIME_MS = 3_600_000;

const RETRY_INTERVAL_MS = 500;
const RETRIES_MAX = 20;

/** What the browser keeps while it is at the provider. */
interface Attempt {
  secret: string;
  /** The page that the visitor has asked for. */
  target: string;
  startedMs: number;
}

const port = location.port ? Number(location.port) : undefined;

/** These requests carry no credential. */
async function send<T>(path: string, body?: unknown): Promise<T> {
  return (await request<T>(path, { method: body ? "POST" : "GET", body, token: "" })).data;
}

export async function providerName(): Promise<string | undefined> {
  return (await send<SignInOptions>("/v1/console/sign-in")).provider ?? undefined;
}

function read(key: string): Attempt | null {
  return JSON.parse(localStorage.getItem(key) ?? "null") as Attempt | null;
}

function forgetOldAttempts(): void {
  for (const key of Object.keys(localStorage).filter((key) => key.startsWith(KEY_PREFIX))) {
    if (Date.now() - (read(key)?.startedMs ?? 0) > ATTEMPT_LIFETIME_MS) localStorage.removeItem(key);
  }
}

/** Leaves the page for that of the provider. */
export async function startSignIn(): Promise<void> {
  const secret = newLoginSecret();
  const { url, state } = await send<StartedSignIn>("/v1/console/sign-in/start", { secret, port });
  const attempt: Attempt = { secret, target: location.pathname + location.search, startedMs: Date.now() };
  forgetOldAttempts();
  localStorage.setItem(KEY_PREFIX + state, JSON.stringify(attempt));
  location.assign(url);
}

/** Removes the attempt with this state from the storage, and returns it. */
export function takeAttempt(state: string): Attempt | null {
  forgetOldAttempts();
  const attempt = read(KEY_PREFIX + state);
  localStorage.removeItem(KEY_PREFIX + state);
  return attempt;
}

/** Exchanges the parameters with which the provider has sent the browser back for a login. */
export async function finishSignIn(attempt: Attempt | null, parameters: URLSearchParams): Promise<void> {
  // Anybody can write a link to this page, so nothing in it is shown or sent unless it belongs to an attempt.
  if (!attempt) throw new ApiError(400, "this sign-in has expired, or was started in another browser", "sign in again");
  const code = parameters.get("code");
  if (code === null) {
    const why = parameters.get("error_description") ?? parameters.get("error") ?? "it gave no reason";
    throw new ApiError(
      403,
      `the identity provider has not signed you in: ${why}`,
      "try again, or tell an administrator",
    );
  }
  const { secret } = attempt;
  const state = parameters.get("state");
  await send("/v1/console/sign-in/finish", { attempt: { secret, port }, state, authorization_code: code });
  await waitUntilAccepted(secret);
  setCredential(secret);
}

/** The next request may reach a node that has not heard of the login yet. */
async function waitUntilAccepted(secret: string): Promise<void> {
  for (let retries = 0; ; retries++) {
    try {
      await request("/v1/access", { token: secret });
      return;
    } catch (error) {
      if (retries === RETRIES_MAX) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_INTERVAL_MS));
  }
}
