/**
 * What a level means in numbers, worked out apart from the core: a checker that asked the product
 * what it promised would believe whatever it was told.
 */
import type { Level } from "../../core/protocol/requests.ts";
import type { RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";

/** How many owners had to answer this read. */
export function readQuorumOf(run: RunView, entry: HistoryEntry): number {
  return quorumOf(entry, run.replicas(entry.key).length, entry.r, run.config.r);
}

/** How many nodes had to hold this write before it was acknowledged. */
export function writeQuorumOf(run: RunView, entry: HistoryEntry): number {
  return quorumOf(entry, run.replicas(entry.key).length, entry.w, run.config.w);
}

/**
 * How many owners held this write when it was acknowledged: those for which another node stood in
 * did not. `ack-honesty.ts` sees to it that somebody did.
 */
export function minReplicasWritten(run: RunView, entry: HistoryEntry): number {
  const primaries = Math.min(primariesRequired(run, entry), writeQuorumOf(run, entry));
  return Math.max(primaries, writeQuorumOf(run, entry) - hintedCount(entry));
}

/** How many of the owners had to hold this write, or to answer this read, by themselves. */
export function primariesRequired(run: RunView, entry: HistoryEntry): number {
  const isRead = entry.operation === "get";
  if (entry.session) return isRead ? readQuorumOf(run, entry) : writeQuorumOf(run, entry);
  const replicas = run.replicas(entry.key).length;
  return resolveLevel("default", isRead ? run.config.pr : run.config.pw, replicas);
}

/** Others answered for owners that could not be reached: of such a read nothing is promised. */
export function hintedCount(entry: HistoryEntry): number {
  return popCount(entry.receipt?.hinted ?? 0);
}

export function resolveLevel(level: Level, defaultLevel: Level, replicas: number): number {
  const resolved = level === "default" ? defaultLevel : level;
  if (resolved === "one" || resolved === "default") return 1;
  if (resolved === "quorum") return Math.floor(replicas / 2) + 1;
  return resolved === "all" ? replicas : resolved;
}

/** A session asks a majority, whatever less its level says. */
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
 * How many owners a receipt names as holding the write durably, or exactly what a read returned.
 * Those who are about to be owners stand behind them, and answer no reads yet.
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
