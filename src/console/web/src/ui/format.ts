// Numbers, times and foreign text as people read them.

export function count(number: number, noun: string): string {
  return `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;
}

export function bytes(number: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, number)) / 10));
  return `${Number((number / 1024 ** power).toPrecision(3))} ${["B", "KiB", "MiB", "GiB", "TiB"][power] ?? ""}`;
}

export function span(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  return seconds < 48 * 3600 ? `${Math.floor(seconds / 3600)} h` : count(Math.floor(seconds / 86_400), "day");
}

export function roundTrip(ms: number): string {
  return ms < 1 ? "<1 ms" : `${ms} ms`;
}

const CLOCK = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const DAY = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

/** The time of day, with the date unless that is today. */
export function clock(ms: number): string {
  const day = DAY.format(ms);
  return day === DAY.format() ? CLOCK.format(ms) : `${day}, ${CLOCK.format(ms)}`;
}

/** A message of the API as a sentence. A name at its beginning, such as `compose.yaml`, keeps its case. */
export function sentence(text: string): string {
  return text.replace(/^[a-z](?=[a-z']*([ ,]|$))/, (first) => first.toUpperCase()) + (/[.!?…]$/.test(text) ? "" : ".");
}

/** A container's text without colour codes, and with symbols for the characters that would hide or reorder text. */
export function visible(text: string): string {
  return (
    text
      // eslint-disable-next-line no-control-regex -- Colour codes begin with ESC.
      .replace(/\u001b\[[\d;:]*m|\r?\n?$/g, "")
      .replace(/[^\P{Cc}\t\n]|\p{Bidi_Control}/gu, (control) => {
        const code = control.charCodeAt(0);
        return code < 0x20 ? String.fromCharCode(0x2400 + code) : "\ufffd";
      })
  );
}

/** Sorts `web-2` before `web-10`. */
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;
