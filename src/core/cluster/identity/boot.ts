/**
 * What a boot makes of the identity it finds. A repeated (actor, epoch) makes a new write look like
 * an old one, and acknowledged writes disappear; a needless new one costs an entry in some vectors.
 * So whenever in doubt the node takes another actor, or raises its floor.
 *
 *     stored                       actor   generation      epochs from     boot floor
 *     nothing           first      new     wall clock      1               0
 *     clean, same place clean      kept    + 1             leaseEnd        kept
 *     not clean         unclean    kept    + 1             leaseEnd + 1    leaseEnd
 *     other place       copied     new     wall clock      1               0
 *     from a backup     restored   new     wall clock      1               0
 *     rows set back     restored   new     wall clock      1               0
 *     peer knows more   outlived   new     wall clock      1               0
 *     no copy readable  damaged    new     wall clock      1               0
 *     lease at its end  exhausted  new     wall clock      1               0
 *
 * - `first`: nobody has seen the drawn actor. The wall clock puts the generation above those of a
 *   node of the same name whose disk is gone.
 * - `clean`: everything handed out is stored. What is left of the lease is skipped, not counted.
 * - `unclean`: the process died, or the engine says that it lost something. The end of what was
 *   stored may be gone while its dots are on other nodes: no epoch up to the floor is used again.
 *   The floor is kept by every later boot, since a clean stop brings nothing back.
 * - `copied`, `restored`: another process may go on as the same actor, or has. No floor helps, for
 *   nobody knows how far that one got. Rows that are older than the identity beside them were put
 *   back by themselves (`storage/store-mark.ts`), and nobody knows what else was.
 * - `outlived`: a peer has refused the stored boot, because it knows the same or a younger one. The
 *   disk was set back under the node.
 * - `damaged`: neither the actor nor its lease is known any more.
 * - `exhausted`: the epochs of an actor have 48 bits, and a block must fit.
 *
 * Rows that may have been put back are not settled (`settling.ts`): those of a boot that is
 * `copied`, `restored`, `outlived` or `damaged`, those that have lost their identity (`first`), and
 * those that were not settled before. Without any rows there is nothing to settle.
 *
 * Generations only grow: whatever the wall clock says, the next is above the stored one and above
 * the one a peer knows. A new actor takes the clock where that is higher, so that peers that saw
 * more of the old one than is stored here do not refuse it. A directory of another cluster or
 * another node is a mistake of the operator: a sentence, and nothing is written.
 */
import { assert } from "../../base/assert.ts";
import type { ActorId } from "../../model/causality/actor.ts";
import { EPOCH_MAX, sameIdentity } from "../../model/causality/actor.ts";
import { EpochLease, LEASE_BLOCK } from "../../model/causality/epoch-lease.ts";
import { isBehind, type StoreMark } from "../../storage/store-mark.ts";
import type { StoredIdentity } from "./identity-file.ts";
import type { NodeIdentity } from "./identity.ts";

export interface BootInput {
  readonly clusterId: string;
  readonly nodeId: string;
  /** Drawn for this boot, used when it may not go on as the stored one. */
  readonly freshActor: ActorId;
  readonly wallMs: number;
  /** Names the directory; undefined when the host cannot tell, which is never a mismatch. */
  readonly dirFingerprint: string | undefined;
  /** The engine found less than was written to it: a torn tail, a damaged row. */
  readonly engineLost: boolean;
  /** How far the rows have come; undefined where nobody has looked yet. */
  readonly rows: StoreMark | undefined;
  /** A digest of what keys are placed by; empty where nobody keeps one. */
  readonly layout: string;
  /** The operator says that the directory comes from a backup. */
  readonly restored: boolean;
  /** The generation of this node that a peer named when it refused the stored boot. */
  readonly knownGeneration: number | undefined;
}

export type BootReason =
  | "first"
  | "clean"
  | "unclean"
  | "copied"
  | "restored"
  | "superseded"
  | "damaged"
  | "exhausted";

export interface BootDecision {
  readonly reason: BootReason;
  /** To be made durable before the node says anything. */
  readonly identity: NodeIdentity;
  /** The epochs of this run, all below the identity's `leaseEnd`. */
  readonly lease: EpochLease;
}

/** Or the sentence why this node does not boot on that data. */
export function decideBoot(
  stored: StoredIdentity,
  boot: BootInput,
): BootDecision | { readonly problem: string } {
  switch (stored.kind) {
    case "newer":
      return { problem: newerVersionMessage(stored.version) };
    case "nothing":
      return withNewActor("first", undefined, boot);
    case "damaged":
      return withNewActor("damaged", undefined, boot);
    case "found": {
      const { identity } = stored;
      const problem = checkOwnership(identity, boot);
      if (problem !== undefined) return { problem };
      const reason = newActorReason(identity, boot);
      if (reason !== undefined) return withNewActor(reason, identity, boot);
      return withStoredActor(identity, boot);
    }
  }
}

/** Why the stored actor may not go on, if so. */
function newActorReason(stored: NodeIdentity, boot: BootInput): BootReason | undefined {
  if (boot.restored || isBehind(boot.rows, stored.rows)) return "restored";
  if (
    boot.dirFingerprint !== undefined &&
    stored.dirFingerprint !== "" &&
    boot.dirFingerprint !== stored.dirFingerprint
  ) {
    return "copied";
  }
  const known = boot.knownGeneration;
  if (known !== undefined && known >= stored.generation) return "superseded";
  return stored.leaseEnd + 1 + LEASE_BLOCK > EPOCH_MAX ? "exhausted" : undefined;
}

function withStoredActor(stored: NodeIdentity, boot: BootInput): BootDecision {
  const isClean = stored.isClean && !boot.engineLost;
  return createDecision(isClean ? "clean" : "unclean", boot, {
    actor: stored.actor,
    generation: stored.generation + 1,
    // The end of a lease was not handed out, but as a floor it forbids itself too.
    next: isClean ? stored.leaseEnd : stored.leaseEnd + 1,
    bootFloor: isClean ? stored.bootFloor : stored.leaseEnd,
    dirFingerprint: boot.dirFingerprint ?? stored.dirFingerprint,
    rows: boot.rows ?? stored.rows,
    isVerified: stored.isVerified || !hasRows(boot),
    ...gcEpochOf(stored),
  });
}

function withNewActor(
  reason: BootReason,
  stored: NodeIdentity | undefined,
  boot: BootInput,
): BootDecision {
  const actor = boot.freshActor;
  assert(stored === undefined || !sameIdentity(actor, stored.actor), "a fresh actor is not stored");
  const known = Math.max(stored?.generation ?? 0, boot.knownGeneration ?? 0) + 1;
  return createDecision(reason, boot, {
    actor,
    generation: Math.max(known, boot.wallMs),
    next: 1,
    bootFloor: 0,
    dirFingerprint: boot.dirFingerprint ?? "",
    rows: boot.rows,
    isVerified: (reason === "exhausted" && stored?.isVerified === true) || !hasRows(boot),
    ...gcEpochOf(stored),
  });
}

/** What was doubtful stays so, until the rows are settled. */
function gcEpochOf(stored: NodeIdentity | undefined): Pick<NodeIdentity, "hasLaterGcEpoch"> {
  return stored?.hasLaterGcEpoch === true && !stored.isVerified ? { hasLaterGcEpoch: true } : {};
}

/** Where nobody has looked yet, there may be some. */
function hasRows({ rows }: BootInput): boolean {
  return rows === undefined || rows.writes > 0;
}

interface BootState {
  readonly actor: ActorId;
  readonly generation: number;
  readonly next: number;
  readonly bootFloor: number;
  readonly dirFingerprint: string;
  readonly rows: StoreMark | undefined;
  readonly isVerified: boolean;
  readonly hasLaterGcEpoch?: true;
}

function createDecision(
  reason: BootReason,
  { clusterId, nodeId, layout }: BootInput,
  { next, ...origin }: BootState,
): BootDecision {
  const leaseEnd = next + LEASE_BLOCK;
  return {
    reason,
    identity: { clusterId, nodeId, ...origin, leaseEnd, isClean: false, layout },
    lease: new EpochLease({ next, end: leaseEnd, bootFloor: origin.bootFloor }),
  };
}

function checkOwnership(stored: NodeIdentity, boot: BootInput): string | undefined {
  if (stored.clusterId !== boot.clusterId) {
    return mismatchMessage("cluster", stored.clusterId, boot.clusterId);
  }
  return stored.nodeId === boot.nodeId
    ? undefined
    : mismatchMessage("node", stored.nodeId, boot.nodeId);
}

function mismatchMessage(field: string, stored: string, configured: string): string {
  return (
    `this data belongs to the ${field} "${stored}", and the configuration names the ${field} ` +
    `"${configured}": give this ${field} a directory of its own, or correct the name`
  );
}

function newerVersionMessage(version: number): string {
  return (
    `the identity stored here has format version ${version}, which a later release wrote: ` +
    "start that release, or give this one a directory of its own"
  );
}
