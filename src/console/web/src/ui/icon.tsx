// The icons, as paths in a square of 16 units.

import type { JSX } from "preact";

const CIRCLE = "M8 1.75a6.25 6.25 0 1 0 0 12.5 6.25 6.25 0 0 0 0-12.5Z";

const PATHS = {
  good: `${CIRCLE}M5.4 8.2l1.8 1.8 3.4-3.8`,
  busy: `${CIRCLE}M8 4.8V8l2.2 1.4`,
  warning: "M8 2 1.5 13.5h13L8 2ZM8 6.6v3M8 11.6v.01",
  bad: "M5.4 1.75h5.2l3.65 3.65v5.2l-3.65 3.65H5.4L1.75 10.6V5.4ZM6 6l4 4M10 6l-4 4",
  idle: `${CIRCLE}M5.6 8h4.8`,
  later: CIRCLE,
  deploy: `${CIRCLE}M8 11V5.2M5.6 7.4 8 5l2.4 2.4`,
  overview: "M2.25 2.25h4.5v4.5h-4.5ZM9.25 2.25h4.5v4.5h-4.5ZM2.25 9.25h4.5v4.5h-4.5ZM9.25 9.25h4.5v4.5h-4.5Z",
  projects: "M8 2 1.75 5.25 8 8.5l6.25-3.25ZM1.75 8.25 8 11.5l6.25-3.25M1.75 11 8 14.25 14.25 11",
  containers: "M8 1.75 2.25 4.75v6.5L8 14.25l5.75-3v-6.5ZM2.25 4.75 8 7.75l5.75-3M8 7.75v6.5",
  logs: "M2.25 3.5h11.5M2.25 6.5h8M2.25 9.5h11.5M2.25 12.5h6",
  timeline: "M1.5 8.5h3l2-5.5 3 10 2-4.5h3",
  nodes: "M2.25 2.5h11.5V7H2.25ZM2.25 9h11.5v4.5H2.25ZM4.75 4.75h.01M4.75 11.25h.01",
  routes: `${CIRCLE}M1.75 8h12.5M8 1.75c-3.4 3.4-3.4 9.1 0 12.5 3.4-3.4 3.4-9.1 0-12.5Z`,
  data: "M2.75 4c0-2.8 10.5-2.8 10.5 0s-10.5 2.8-10.5 0v8c0 2.8 10.5 2.8 10.5 0V4M2.75 8c0 2.8 10.5 2.8 10.5 0",
  audit: "M8 1.75 2.75 3.75v4c0 3.2 2.2 5.4 5.25 6.5 3.05-1.1 5.25-3.3 5.25-6.5v-4ZM5.75 8l1.6 1.6 2.9-3.2",
  branch: "M4.5 2v8.5a1.75 1.75 0 1 0 .01 0ZM11.5 6a1.75 1.75 0 1 0-.01 0c0 2.5-7 1.5-7 4.5",
  file: "M3.25 1.75h6l3.5 3.5v9h-9.5ZM9 2v3.5h3.5M5.75 8.5h4.5M5.75 11h4.5",
  external: "M5 11l6-6M6 5h5v5",
  expand: "M6 3.5 10.5 8 6 12.5",
  copy: "M5.75 5.75h8v8h-8ZM10.25 3.5V2.25h-8v8H3.5",
  theme: `${CIRCLE}M8 1.75v12.5M8 5h5.4M8 8h6.2M8 11h5.4`,
  exit: "M6.5 2.25H2.75v11.5H6.5M10.5 5l3 3-3 3M13.5 8H6.5",
};

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }): JSX.Element {
  return (
    <svg class={`icon ${name}`} viewBox="0 0 16 16" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}

export function Logo(): JSX.Element {
  return (
    <svg class="logo" viewBox="0 0 20 20" aria-hidden="true">
      <circle cx="7" cy="13" r="5" />
      <circle cx="15" cy="8" r="3" />
      <circle cx="9" cy="3.5" r="2" />
    </svg>
  );
}
