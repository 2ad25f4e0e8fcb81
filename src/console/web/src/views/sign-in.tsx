// The button for the identity provider, and the page to which the provider sends the browser back.

import { signal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, setCredential } from "../api/http";
import { CALLBACK_PATH, finishSignIn, providerName, startSignIn, takeAttempt } from "../api/sign-in";
import { current, replace } from "../state/location";
import { Failure, Skeleton } from "../ui/states";

/** Why the last sign-in has failed. The page never tries again by itself, so it can't end in a loop of redirects. */
const failure = signal<ApiError | null>(null);

export function isCallback(): boolean {
  return current.value.pathname === CALLBACK_PATH;
}

async function finish(): Promise<void> {
  const parameters = current.value.searchParams;
  const attempt = takeAttempt(parameters.get("state") ?? "");
  // This removes the code from the address and from the browser's history.
  history.replaceState(null, "", CALLBACK_PATH);
  failure.value = null;
  try {
    await finishSignIn(attempt, parameters);
  } catch (error) {
    failure.value = ApiError.from(error);
    // The storage may still have a login that has ended, whose refusal would hide this one.
    if (attempt) setCredential(null);
  }
  replace(attempt?.target ?? "/");
}

export function Callback(): JSX.Element {
  useEffect(() => void finish(), []);
  return <Skeleton />;
}

/** Shows nothing if the console has no provider. */
export function ProviderLogin(): JSX.Element {
  const [name, setName] = useState<string>();
  // A node of an earlier release has no such route.
  useEffect(() => void providerName().then(setName, () => undefined), []);
  const onClick = (): void => {
    failure.value = null;
    startSignIn().catch((error: unknown) => (failure.value = ApiError.from(error)));
  };
  return (
    <>
      {failure.value && <Failure error={failure.value} />}
      {name && (
        <button type="button" class="primary" onClick={onClick}>
          Sign in with {name}
        </button>
      )}
    </>
  );
}
