/** Derives a node's reports on its own health from the state of its subsystems. */
import type { Instant } from "../base/instant.ts";
import { headerKeyOf } from "../model/keys/key.ts";
import {
  type CoreCondition,
  describeGcDelay,
  isBacklog,
  keyHashOf,
  type RowDamage,
} from "./condition.ts";
import { partitionsWhere } from "./quorums.ts";
import { consumerStates } from "./reports/journal-totals.ts";
import type { Subsystems } from "./subsystems.ts";

/** After the failure of one node, its holds end within this time, and clients retry until then. */
const STUCK_HOLD_MS = 3_000;

/** Returns what the node can do right now. */
export function conditionOf(node: Subsystems, now: Instant, isStarted: boolean): CoreCondition {
  const { id, layout } = node;
  const { recovery } = node.logs;
  const { disk, shares } = node.load.report(now);
  const { remaining, waitsFor, damagedAt } = node.layouts.refillReport();
  const backlogs = node.handoff.execute(now, { kind: "list" }).targets.filter(isBacklog);
  const disconnected = layout.nodes
    .map((each) => each.id)
    .filter((peer) => peer !== id && !node.peers.isConnected(peer));
  return {
    id,
    r: node.deps.config.r,
    w: node.deps.config.w,
    usesHints: node.deps.config.hintedHandoff,
    disconnected,
    full: node.deps.rows.isFull === true ? "disk" : null,
    isSlow: node.slowNodes.isSlow(now, id),
    isDiskSlow: disk.isDegraded,
    isDegraded: node.slowNodes.isDegraded(now, id) || disk.isDegraded,
    stalledWriteMs: node.load.disk.stalledWriteMs(now),
    stalledBy: shares.flatMap(({ kind, writeStall }) => (writeStall > 0 ? [kind] : [])),
    refilling:
      remaining === 0 ? [] : partitionsWhere(layout, (each) => node.layouts.isRefilling(each)),
    refillBlockers: [...new Set([...waitsFor, ...damagedAt])],
    damaged: node.damagedRows().map(({ partition, key }) => {
      const { isLinearizable, isSloppy } = layout.catalogue.rulesOf(key);
      const dynamo = isSloppy && node.deps.config.hintedHandoff ? "sloppy" : "strict";
      const quorums = isLinearizable ? "linearizable" : dynamo;
      return [partition, keyHashOf(key), keyHashOf(headerKeyOf(key)), quorums];
    }),
    hasVote: node.layouts.report().hasVote,
    usesLogs: recovery.usesLogs,
    recoveringLogs: recovery.lost(),
    hasLostLogs: recovery.needsForce,
    stuckHolds: node.logs
      .heldScopes()
      .filter(({ since }) => now >= since + STUCK_HOLD_MS)
      .map(({ hold: { scope, decisionKey, buckets }, since }) => {
        return [scope, layout.partitioner.of(decisionKey), Math.floor(now - since), buckets];
      }),
    hintBacklogs: backlogs.map(({ target, keys }) => [target, keys]),
    replacements: isStarted ? node.layouts.replacements(now) : [],
    journals: disconnected.length === 0 ? [] : node.journals.activation.inUse(),
    consumers: consumerStates(node.journals.reads.report()),
    clockProblem: node.clocks.problem,
    gcDelay: describeGcDelay(node.tombstoneGc.report(now)),
  };
}

/**
 * Returns the `headerHash` of those rows whose key the node reads without other replicas. That
 * needs a term with an agreement, or in which it has already read the key from a quorum.
 */
export function keysReadAlone(node: Subsystems, rows: readonly RowDamage[]): readonly number[] {
  const linearizable = rows.filter(([, , , quorums]) => quorums === "linearizable");
  return [...new Set(linearizable.map(([partition]) => partition))].flatMap((partition) => {
    const term = node.logs.termOf(partition);
    if (term === undefined) return [];
    const hashes = linearizable.flatMap(([each, , hash]) => (each === partition ? [hash] : []));
    if (term.agreement.isReached()) return hashes;
    const wanted = new Set(hashes);
    const keys = [...term.currentKeys, ...node.collections.syncedIn(term)];
    return keys.map(keyHashOf).filter((hash) => wanted.has(hash));
  });
}

/** Returns the partitions that were verified with all other replicas, and the time since. */
export function verifiedPartitionsOf(
  node: Subsystems,
  now: Instant,
): readonly (readonly [partition: number, ageMs: number])[] {
  const layout = node.layout;
  const verified: [number, number][] = [];
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    if (!layout.isOwner(node.id, partition)) continue;
    let oldestAt = now;
    for (const peer of layout.owners(partition)) {
      if (peer === node.id) continue;
      oldestAt = Math.min(oldestAt, node.antiEntropy.verifiedAt(partition, peer) ?? -Infinity);
    }
    if (oldestAt > -Infinity) verified.push([partition, Math.round(now - oldestAt)]);
  }
  return verified;
}
