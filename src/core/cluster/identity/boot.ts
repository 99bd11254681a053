/**
 * Decides at startup whether a node keeps its stored identity or takes a new one.
 *
 * Reusing an (actor, epoch) pair makes a new write look like an old one, which loses acknowledged
 * writes. An unnecessary new actor only adds an entry to some version vectors. When in doubt, the
 * node therefore takes a new actor or raises its boot floor: the actor epoch up to which its own
 * dots may exist on other nodes but be lost here.
 *
 *     stored state            reason      actor  generation  first epoch   boot floor
 *     none                    first       new    wall clock  1             0
 *     clean, same directory   clean       kept   + 1         leaseEnd      kept
 *     not clean               unclean     kept   + 1         leaseEnd + 1  leaseEnd
 *     other directory         copied      new    wall clock  1             0
 *     from a backup           restored    new    wall clock  1             0
 *     rows rolled back        restored    new    wall clock  1             0
 *     peer saw a later boot   superseded  new    wall clock  1             0
 *     no readable copy        damaged     new    wall clock  1             0
 *     epochs used up          exhausted   new    wall clock  1             0
 *
 * - `first`: no peer has seen the random actor. The wall clock puts the generation above those of
 *   an earlier node with the same ID that lost its disk.
 * - `clean`: every issued dot is stored. The rest of the lease is skipped.
 * - `unclean`: the process crashed, or the engine reports data loss. The last local writes may be
 *   gone while their dots exist on other nodes, so no epoch up to the floor is used again. Later
 *   boots keep the floor, because a clean stop does not recover those writes.
 * - `copied`, `restored`: another process may run, or may have run, as the same actor. A floor does
 *   not help, because the progress of that process is unknown. Rows that are older than the
 *   identity were restored separately (see `storage/store-mark.ts`), and other files may have been
 *   too.
 * - `superseded`: a peer rejected the stored boot because it knows the same or a later generation.
 *   The disk was rolled back.
 * - `damaged`: the actor and its lease are unknown.
 * - `exhausted`: epochs have 48 bits, and another lease block does not fit.
 *
 * Rows that may come from an old copy are unverified until the restore check (`restore-check.ts`)
 * passes. This applies after a `copied`, `restored`, `superseded` or `damaged` boot, to rows
 * without an identity (`first`), and to rows that were already unverified. An empty store needs no
 * check.
 *
 * Generations only increase. Regardless of the wall clock, the next one is above both the stored
 * generation and the one that a peer reported. A new actor uses the clock if that is higher, so
 * that peers that saw more boots than this disk records do not reject the node. A directory of
 * another cluster or node is an operator error: the boot fails with a message and writes nothing.
 */
import { assert } from "../../base/assert.ts";
import { type ActorId, EPOCH_MAX, sameIdentity } from "../../model/causality/actor.ts";
import { EpochLease, LEASE_BLOCK } from "../../model/causality/epoch-lease.ts";
import { isBehind, type StoreMark } from "../../storage/store-mark.ts";
import type { StoredIdentity } from "./identity-file.ts";
import type { NodeIdentity } from "./identity.ts";

export interface BootInput {
  readonly clusterId: string;
  readonly nodeId: string;
  /** A random actor for this boot, used if the stored one cannot be kept. */
  readonly freshActor: ActorId;
  readonly wallMs: number;
  /** Identifies the directory. Undefined if the host cannot, which never counts as a mismatch. */
  readonly dirFingerprint: string | undefined;
  /** The engine lost data, such as a torn log tail or a damaged row. */
  readonly engineLost: boolean;
  /** The store's ID and write count, or undefined if the store has not been opened yet. */
  readonly rows: StoreMark | undefined;
  /** A digest of the key placement settings. Empty if the host does not record one. */
  readonly layout: string;
  /** The operator declared that the directory was restored from a backup. */
  readonly restored: boolean;
  /** The generation of this node that a peer reported when it rejected the stored boot. */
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
  /** Must be durable before the node sends any message. */
  readonly identity: NodeIdentity;
  /** The epochs for this boot, all below the identity's `leaseEnd`. */
  readonly lease: EpochLease;
}

/** Returns the identity for this boot, or the reason why the node cannot start on this data. */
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

/** Returns the reason why the stored actor cannot be kept, if there is one. */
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
    // Epoch `leaseEnd` was never issued, but it becomes the floor, which is inclusive.
    next: isClean ? stored.leaseEnd : stored.leaseEnd + 1,
    bootFloor: isClean ? stored.bootFloor : stored.leaseEnd,
    dirFingerprint: boot.dirFingerprint ?? stored.dirFingerprint,
    rows: boot.rows ?? stored.rows,
    isVerified: stored.isVerified || !hasRows(boot),
    hasLaterGcEpoch: keepsLaterGcEpoch(stored),
  });
}

function withNewActor(
  reason: BootReason,
  stored: NodeIdentity | undefined,
  boot: BootInput,
): BootDecision {
  const actor = boot.freshActor;
  assert(
    stored === undefined || !sameIdentity(actor, stored.actor),
    "the fresh actor must differ from the stored one",
  );
  const known = Math.max(stored?.generation ?? 0, boot.knownGeneration ?? 0) + 1;
  return createDecision(reason, boot, {
    actor,
    generation: Math.max(known, boot.wallMs),
    next: 1,
    bootFloor: 0,
    dirFingerprint: boot.dirFingerprint ?? "",
    rows: boot.rows,
    isVerified: (reason === "exhausted" && stored?.isVerified === true) || !hasRows(boot),
    hasLaterGcEpoch: keepsLaterGcEpoch(stored),
  });
}

/** Carries `hasLaterGcEpoch` over until the rows are verified. */
function keepsLaterGcEpoch(stored: NodeIdentity | undefined): boolean {
  return stored !== undefined && stored.hasLaterGcEpoch && !stored.isVerified;
}

/** A store that has not been opened yet is assumed to have rows. */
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
  readonly hasLaterGcEpoch: boolean;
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
    `this data belongs to the ${field} "${stored}", but the configuration names the ` +
    `${field} "${configured}": give this ${field} its own data directory, or correct ` +
    "the name"
  );
}

function newerVersionMessage(version: number): string {
  return (
    `the stored node identity has format version ${version}, written by a later ` +
    "release: start that release, or use a different data directory"
  );
}
