/**
 * Converts consistency levels to node counts for the checkers. This deliberately duplicates the
 * core's logic, because a checker that reused it would share its bugs.
 */
import type { Level } from "../../core/protocol/requests.ts";
import type { RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";

/** Returns the number of replicas that had to respond to this read. */
export function readQuorumOf(run: RunView, entry: HistoryEntry): number {
  return quorumOf(entry, run.replicas(entry.key).length, entry.r, run.config.r);
}

/** Returns the number of nodes that had to hold this write before it was acknowledged. */
export function writeQuorumOf(run: RunView, entry: HistoryEntry): number {
  return quorumOf(entry, run.replicas(entry.key).length, entry.w, run.config.w);
}

/**
 * Returns the minimum number of replicas that held this write when it was acknowledged. Replicas
 * covered by a fallback do not count; `ack-durability.ts` verifies those hints.
 */
export function minReplicasWritten(run: RunView, entry: HistoryEntry): number {
  const primaries = Math.min(primariesRequired(run, entry), writeQuorumOf(run, entry));
  return Math.max(primaries, writeQuorumOf(run, entry) - hintedCount(entry));
}

/** Returns the number of primary replicas that had to hold this write or respond to this read. */
export function primariesRequired(run: RunView, entry: HistoryEntry): number {
  const isRead = entry.operation === "get";
  if (entry.session) return isRead ? readQuorumOf(run, entry) : writeQuorumOf(run, entry);
  const replicas = run.replicas(entry.key).length;
  return resolveLevel("default", isRead ? run.config.pr : run.config.pw, replicas);
}

/** Returns the number of replicas covered by fallbacks. A read that used any has no guarantees. */
export function hintedCount(entry: HistoryEntry): number {
  return popCount(entry.receipt?.hinted ?? 0);
}

export function resolveLevel(level: Level, defaultLevel: Level, replicas: number): number {
  const resolved = level === "default" ? defaultLevel : level;
  if (resolved === "one" || resolved === "local-one" || resolved === "default") return 1;
  if (resolved === "all") return replicas;
  return typeof resolved === "number" ? resolved : Math.floor(replicas / 2) + 1;
}

/** A session uses at least a majority, even if its level is lower. */
function quorumOf(
  entry: HistoryEntry,
  replicas: number,
  level: Level,
  defaultLevel: Level,
): number {
  const resolved = resolveLevel(level, defaultLevel, replicas);
  return entry.session ? Math.max(resolved, Math.floor(replicas / 2) + 1) : resolved;
}

/**
 * Returns the number of replicas that, according to the receipt, hold the write durably or hold
 * exactly the record that the read returned. Incoming replicas follow them in the bit mask and are
 * excluded, because they do not serve reads yet.
 */
export function storedCount(run: RunView, entry: HistoryEntry): number {
  const replicas = (1 << run.replicas(entry.key).length) - 1;
  return popCount((entry.receipt?.stored ?? 0) & replicas);
}

function popCount(mask: number): number {
  let count = 0;
  for (let rest = mask; rest !== 0; rest >>>= 1) count += rest & 1;
  return count;
}
