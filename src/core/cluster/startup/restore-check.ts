/**
 * Decides whether a node may keep rows that were restored from an old copy of its disk. The copy
 * may hold a value whose tombstone all other nodes have since collected. They would treat that
 * value as a write that they missed, and the deleted key would reappear.
 *
 *     unverified boot ─▶ poll GC epochs ─▶ keep      join normally with the rows
 *                           ▲      │    ─▶ discard   set the rows aside and start empty
 *                           └ wait ┘    ─▶ operator  an operator must decide
 *
 * A tombstone is collected only after all members have durably started two GC epochs since they
 * confirmed it (see docs/internals/tombstone-gc.md). Suppose that a tombstone is gone, and the copy
 * has the value but not the tombstone. The node confirmed the tombstone after the copy was made, so
 * the latest GC epoch at that time, m, is not below that of the copy, and all members have started
 * m + 2. Every member that still has its disk therefore knows a GC epoch at least two above the
 * copy's. If none does, no such tombstone was collected.
 *
 * While it polls, the node takes no part in GC rounds, and no round completes without it. The
 * reports therefore stay valid until it joins, after which it confirms only the rows that it has.
 * An earlier boot may have responded to the last request of a round that now waits only for other
 * members. Each of those has either started m + 1 and reports that it may be advanced to m + 2, or
 * has restarted and rejects the advance. All remaining members are already in m + 2.
 *
 * A polled member may itself have a new disk and know no GC epoch. A majority of the other members
 * must agree, so a wrong verdict requires that many new disks, none of which has met a member that
 * knows the GC epoch (it would have learned it). An unverified member knows only the GC epoch of
 * its own copy. A later GC epoch is accepted from it too, but the absence of one counts only when
 * all other members have responded, as when a whole cluster is restored.
 *
 * Discarding the rows also requires a verified majority. That does not prove that other nodes hold
 * the same data; an operator has to know that.
 *
 * The processes of a node share a disk, so they count as one member (see `reportsByNode`).
 */
import { type NodeId, nodeOf } from "../../model/node-id.ts";

/** The response of one other member. */
export interface GcEpochReport {
  readonly gcEpoch: number;
  /** The member's rows were not restored, or have passed the restore check. */
  readonly isVerified: boolean;
  /** Only some processes of the node have responded. The others may know a later GC epoch. */
  readonly isPartial?: boolean;
}

export interface NodeReports {
  readonly others: readonly NodeId[];
  readonly responses: ReadonlyMap<NodeId, GcEpochReport>;
}

export type RestoreVerdict = "keep" | "discard" | "operator" | "wait";

/** The number of GC epochs that start between confirming a tombstone and collecting it. */
const TOMBSTONE_GC_EPOCHS = 2;

export class RestoreCheck {
  readonly #ownGcEpoch: number;
  readonly #others: number;

  /**
   * `ownGcEpoch` is the GC epoch of the local rows, or 0 if it is unknown. `others` is the number
   * of other members in the cluster.
   */
  constructor(ownGcEpoch: number, others: number) {
    this.#ownGcEpoch = ownGcEpoch;
    this.#others = others;
  }

  /** The number of verified members needed for a verdict. */
  get needed(): number {
    return this.#others === 0 ? 0 : Math.floor(this.#others / 2) + 1;
  }

  /** The lowest reported GC epoch that makes the local rows too old. */
  get staleFromGcEpoch(): number {
    return this.#ownGcEpoch + TOMBSTONE_GC_EPOCHS;
  }

  /** Takes one report per member that has responded. */
  verdict(reports: readonly GcEpochReport[]): RestoreVerdict {
    // Rule G17: Two epochs after the copy, the tombstones of its values may have been collected.
    const isRecent = reports.every(({ gcEpoch }) => gcEpoch < this.staleFromGcEpoch);
    const verified = reports.filter(({ isVerified }) => isVerified).length;
    if (verified >= this.needed) return isRecent ? "keep" : "discard";
    if (reports.filter(({ isPartial }) => !isPartial).length < this.#others) return "wait";
    return isRecent ? "keep" : "operator";
  }
}

/** Returns the nodes of these members, except for the node of `self`. */
export function otherNodes(self: NodeId, members: readonly NodeId[]): readonly NodeId[] {
  return [...new Set(members.map(nodeOf))].filter((node) => node !== nodeOf(self));
}

/** Combines the reports of processes into one per node, and omits the node of `self`. */
export function reportsByNode(self: NodeId, processes: NodeReports): NodeReports {
  const others = otherNodes(self, processes.others);
  const responses = new Map<NodeId, GcEpochReport>();
  for (const node of others) {
    const ids = processes.others.filter((id) => nodeOf(id) === node);
    const reports = ids.flatMap((id) => processes.responses.get(id) ?? []);
    if (reports.length === 0) continue;
    const isPartial = reports.length < ids.length;
    responses.set(node, {
      gcEpoch: Math.max(...reports.map(({ gcEpoch }) => gcEpoch)),
      isVerified: !isPartial && reports.every(({ isVerified }) => isVerified),
      isPartial,
    });
  }
  return { others, responses };
}
