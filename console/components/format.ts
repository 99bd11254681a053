/** Formats numbers, sizes and times for display. */

const COUNT = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const PERCENT = new Intl.NumberFormat("en", { style: "percent", maximumFractionDigits: 1 });
const DATE_TIME = new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "medium" });
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];

export function formatCount(count: number): string {
  return COUNT.format(count);
}

/** Keeps three significant digits, as in 12.3K. */
export function formatShort(value: number): string {
  return SHORT.format(value);
}

export function formatPercent(fraction: number): string {
  return PERCENT.format(fraction);
}

/** Returns "1 node" or "3 nodes". */
export function plural(count: number, noun: string): string {
  return `${formatCount(count)} ${noun}${count === 1 ? "" : "s"}`;
}

export function formatBytes(bytes: number): string {
  const power = Math.min(BYTE_UNITS.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  const value = bytes / 1024 ** power;
  return `${value.toFixed(power > 0 && value < 100 ? 1 : 0)} ${BYTE_UNITS[power]}`;
}

export function formatDuration(ms: number): string {
  if (ms < 999.5) return `${Number(ms.toPrecision(ms < 10 ? 2 : 3))} ms`;
  const seconds = Math.round(ms / 1_000);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.round(seconds / 3_600)} h`;
  return `${Math.round(seconds / 86_400)} days`;
}

export function formatAgo(ms: number): string {
  return ms < 1_000 ? "just now" : `${formatDuration(ms)} ago`;
}

/** Formats milliseconds since the Unix epoch as the local time of day. */
export function formatTime(epochMs: number): string {
  return new Date(epochMs).toLocaleTimeString("en-GB");
}

/** Formats milliseconds since the Unix epoch in local time, as in 2025-01-31 14:05:09. */
export function formatDateTime(epochMs: number): string {
  return DATE_TIME.format(epochMs);
}

/** Capitalizes a message of the API and ends it with a period. A leading node ID is kept as is. */
export function sentence(text: string): string {
  const capitalized = text.replace(/^[a-z](?=[a-z]*[ ,])/, (first) => first.toUpperCase());
  return /[.?!]$/.test(text) ? capitalized : `${capitalized}.`;
}

/** Returns the region and the zone of a node, as in "eu/a", without the parts that it lacks. */
export function locationOf({ region, zone }: { region: string; zone: string }): string {
  return [region, zone].filter((part) => part !== "").join("/");
}
