// Loads the large libraries when a view needs them.

import { useEffect, useState } from "preact/hooks";
import { ApiError } from "../api/http";
import { staleSince } from "../state/connection";

const RELOAD_KEY = "fizz-reloaded";
const RELOAD_PAUSE_MS = 60_000;

/** After an upgrade, the node has other scripts. The page is then loaded again, but not in a loop. */
export function useModule<T>(load: () => Promise<T>): T | ApiError | undefined {
  const [module, setModule] = useState<T | ApiError>();
  useEffect(() => {
    load().then(setModule, () => {
      setModule(new ApiError(0, "a part of the console could not be loaded", "reload the page"));
      if (staleSince.value !== null || Date.now() - Number(sessionStorage.getItem(RELOAD_KEY)) < RELOAD_PAUSE_MS)
        return;
      sessionStorage.setItem(RELOAD_KEY, String(Date.now()));
      location.reload();
    });
  }, []);
  return module;
}
