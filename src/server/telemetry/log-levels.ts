/** Assigns a log level to each kind of event. */
import type { LogLevel } from "../config/log-level.ts";
import type { NodeEvent } from "../runtime/events.ts";

/** All other kinds occur with every request or round, and are logged at `debug`. */
const KINDS_BY_LEVEL: Readonly<Record<Exclude<LogLevel, "debug">, readonly NodeEvent["kind"][]>> = {
  error: [
    "row-damaged",
    "key-lost",
    "certificate-rejected",
    "storage-read-failed",
    "token-file-rejected",
    "restored-data-quarantined",
  ],
  warn: [
    "peer-lost",
    "connection-rejected",
    "sends-dropped",
    "disk-degraded",
    "stall-detected",
    "member-rejected",
    "rejected-by",
    "restore-check-waiting",
    "removed-data-set-aside",
  ],
  info: [
    "listening",
    "storage-opened",
    "restored-data-accepted",
    "join-waiting",
    "removed-data-deleted",
    "seed-probed",
    "peer-connected",
    "peer-connection-closed",
    "member-changed",
    "layout-adopted",
    "format-raised",
    "partition-received",
    "refill-completed",
    "stale-partition-erased",
    "removed",
    "disk-recovered",
    "certificate-reloaded",
  ],
};

const LEVELS: ReadonlyMap<string, LogLevel> = new Map(
  (["error", "warn", "info"] as const).flatMap((level) =>
    KINDS_BY_LEVEL[level].map((kind) => [kind, level] as const),
  ),
);

export function logLevelOf({ kind }: NodeEvent): LogLevel {
  return LEVELS.get(kind) ?? "debug";
}
