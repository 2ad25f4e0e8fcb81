// Logs the browser in: with a link on loopback, and with a provider, a code or an access token on a published
// host.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, hex, newLoginSecret, refusal, request, setCredential } from "../api/http";
import { current, setParameters } from "../state/location";
import { Logo } from "../ui/icon";
import { Failure, Notice, Skeleton } from "../ui/states";
import { Command } from "../ui/text";
import { Callback, ProviderLogin, isCallback } from "./sign-in";

const POLL_INTERVAL_MS = 2000;
const POLLS_MAX = 300;

/** As in `fizz_model::LoginCode`. */
const ALPHABET = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";

const isPublished = location.protocol === "https:";

/** The code in the link of `fizz console`. A published console takes no credential from a link. */
function linkCode(): string | undefined {
  return isPublished ? undefined : /^#([\da-f]{32})$/.exec(current.value.hash)?.[1];
}

/** Whether the address brings a new login, which replaces the one that the browser may have. */
export function bringsLogin(): boolean {
  return isPublished ? isCallback() : linkCode() !== undefined;
}

async function newLogin(): Promise<{ secret: string; code: string }> {
  const secret = newLoginSecret();
  const hash = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(secret));
  const bits = BigInt(`0x${hex(new Uint8Array(hash))}`);
  const characters = Array.from(
    { length: 20 },
    (_, index) => ALPHABET[Number((bits >> BigInt(251 - 5 * index)) % 32n)],
  );
  return { secret, code: characters.join("").replace(/.{5}(?!$)/g, "$&-") };
}

async function logIn(token: string): Promise<void> {
  await request("/v1/access", { token });
  setCredential(token);
}

function LinkLogin(): JSX.Element {
  const code = linkCode();
  useEffect(() => {
    if (!code) return;
    void request<string>("/console/session", { method: "POST", token: code })
      .then(({ data }) => setCredential(data))
      .catch((error: unknown) => (refusal.value = ApiError.from(error)))
      // This removes the code from the address.
      .then(() => setParameters({}));
  }, [code]);
  if (code) return <Skeleton />;
  return (
    <>
      <p>Open the link that this command prints. If it is still running, press Enter there for a new link.</p>
      <Command text="fizz console" />
    </>
  );
}

function CodeLogin(): JSX.Element {
  const [code, setCode] = useState<string>();
  const [polls, setPolls] = useState(0);
  useEffect(() => {
    const login = newLogin();
    void login.then(({ code }) => setCode(code));
    let count = 0;
    const timer = setInterval(() => {
      setPolls(++count);
      if (count === POLLS_MAX) clearInterval(timer);
      // The request is refused until the code is approved.
      login.then(({ secret }) => logIn(secret)).catch(() => undefined);
    }, POLL_INTERVAL_MS);
    return () => clearInterval(timer);
  }, []);
  if (!code) return <Skeleton />;
  if (polls === POLLS_MAX)
    return <Notice tone="idle">The code was not approved in time. Reload the page for a new one.</Notice>;
  return (
    <>
      <p>Approve this browser from a terminal that has access to the cluster.</p>
      <Command text={`fizz console login ${code}`} />
      <p class="muted">
        Add <code>--role deploy</code> to make changes, and <code>--allow build,data</code> for a project with a
        Dockerfile or a data directory. This page continues when the code is approved.
      </p>
    </>
  );
}

function TokenLogin(): JSX.Element {
  const [token, setToken] = useState("");
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    logIn(token.trim()).catch((error: unknown) => (refusal.value = ApiError.from(error)));
  };
  return (
    <form onSubmit={onSubmit}>
      <label for="token">Or use an access token</label>
      <input
        id="token"
        type="password"
        autocomplete="off"
        required
        onInput={(event) => setToken(event.currentTarget.value)}
      />
      <button>Sign in</button>
    </form>
  );
}

function PublishedLogin(): JSX.Element {
  if (isCallback()) return <Callback />;
  return (
    <>
      <ProviderLogin />
      <CodeLogin />
      <TokenLogin />
    </>
  );
}

export function Login(): JSX.Element {
  return (
    <main class="login">
      <div class="card">
        <Logo />
        <h1>Sign in to Fizz</h1>
        {refusal.value && <Failure error={new ApiError(refusal.value.status, refusal.value.message)} />}
        {isPublished ? <PublishedLogin /> : <LinkLogin />}
      </div>
    </main>
  );
}
