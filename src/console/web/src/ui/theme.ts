// Light or dark: as the system prefers, unless the user has chosen the other.

import { effect, signal } from "@preact/signals";

const STORAGE_KEY = "fizz-theme";
const system = matchMedia("(prefers-color-scheme: dark)");

function preferred(): string {
  return localStorage.getItem(STORAGE_KEY) ?? (system.matches ? "dark" : "light");
}

export const theme = signal(preferred());

export function toggleTheme(): void {
  const chosen = theme.value === "dark" ? "light" : "dark";
  if ((chosen === "dark") === system.matches) localStorage.removeItem(STORAGE_KEY);
  else localStorage.setItem(STORAGE_KEY, chosen);
  theme.value = chosen;
}

/** The value of a variable in `theme.css`, for what is drawn on a canvas. */
export function colour(name: string): string {
  return getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);
}

system.addEventListener("change", () => (theme.value = preferred()));
effect(() => void (document.documentElement.dataset.theme = theme.value));
