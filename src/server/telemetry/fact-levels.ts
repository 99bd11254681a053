/** How much each kind of fact matters to whoever reads a log. */
import type { HostFact } from "../runtime/host-fact.ts";

export const LOG_LEVELS = ["error", "warn", "info", "debug"] as const;
export type LogLevel = (typeof LOG_LEVELS)[number];

/** All others come with every request or round, and are for `debug`. */
const KINDS: Readonly<Record<Exclude<LogLevel, "debug">, readonly HostFact["kind"][]>> = {
  error: ["row-damaged", "certificate-refused", "rows-given-up"],
  warn: [
    "peer-lost",
    "connection-refused",
    "sends-dropped",
    "disk-degraded",
    "stall-noticed",
    "member-refused",
    "refused-by",
    "rows-unsettled",
  ],
  info: [
    "listening",
    "storage-opened",
    "rows-kept",
    "join-waits",
    "seed-asked",
    "peer-linked",
    "link-closed",
    "member-changed",
    "layout-adopted",
    "partition-filled",
    "leftovers-erased",
    "removed",
    "disk-recovered",
    "certificate-read",
  ],
};

const LEVELS: ReadonlyMap<string, LogLevel> = new Map(
  (["error", "warn", "info"] as const).flatMap((level) =>
    KINDS[level].map((kind) => [kind, level] as const),
  ),
);

export function levelOf({ kind }: HostFact): LogLevel {
  return LEVELS.get(kind) ?? "debug";
}
