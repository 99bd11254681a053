/**
 * The preferred coordinator of each partition, as far as size limits are concerned: its first owner
 * that is up and not behind. Nodes may briefly disagree. Then two of them evict from a partition,
 * or neither does.
 *
 * A node is behind from a reconnection until its peers have delivered their hints. It may still
 * store rows that were deleted long ago, which must not count toward a limit. Hints can be missing,
 * so a node that had no connection at all is also behind until anti-entropy has repaired its rows.
 */
import type { Instant } from "../../base/instant.ts";
import { type NodeId, nodeOf } from "../../model/node-id.ts";
import type { SizeLimitDeps } from "./deps.ts";
import type { UsageReport } from "./messages.ts";

const REFRESH_MS = 100;
/** A peer may never report, for example if its full disk cannot store the layout with the limit. */
const REPORT_WAIT_MS = 10_000;

export class Coordinators {
  readonly #deps: SizeLimitDeps;
  /** For each peer that has reconnected, whether it has reported hints for this node. */
  readonly #hasHints: Map<NodeId, boolean> = new Map();
  readonly #behind: Set<NodeId> = new Set();
  /** The partitions that have not been repaired since this node had no connection. */
  readonly #unrepaired: Set<number> = new Set();
  #isolatedUntil: Instant = Number.NEGATIVE_INFINITY;
  #reportsDueAt: Instant = Number.NEGATIVE_INFINITY;
  #own: readonly number[] = [];
  #refreshAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(deps: SizeLimitDeps) {
    this.#deps = deps;
  }

  isBehind(node: NodeId): boolean {
    return this.#behind.has(node);
  }

  /** Whether a peer has reconnected, and has yet to report whether this node is behind. */
  isUndecided(now: Instant): boolean {
    if (now >= this.#reportsDueAt) return false;
    for (const [peer, has] of this.#hasHints) if (!has && this.#sendsReports(peer)) return true;
    return false;
  }

  /** If all owners that are up are behind, returns the first of them. */
  of(partition: number): NodeId | undefined {
    const { self, isUp, layout } = this.#deps;
    let first: NodeId | undefined;
    for (const owner of layout().owners(partition)) {
      if (owner !== self && !isUp(owner)) continue;
      if (!this.isBehind(owner)) return owner;
      first ??= owner;
    }
    return first;
  }

  /** Whether the node takes the partition's size from its own rows, and not from reports. */
  isCountedBy(node: NodeId, partition: number): boolean {
    if (!this.#deps.layout().isOwner(node, partition)) return false;
    return !this.isBehind(node) || this.isBehind(this.of(partition) ?? node);
  }

  /** Starts the wait for the peers' reports. Call this when the first bucket gets a limit. */
  expectReports(now: Instant): void {
    this.#reportsDueAt = now + REPORT_WAIT_MS;
  }

  onConnected(now: Instant, peer: NodeId): void {
    const { self, layout, isUp, hasHintsFor, hasRows } = this.#deps;
    this.#hasHints.set(peer, false);
    this.expectReports(now);
    // The processes of a node stay connected to each other while the node is isolated.
    const isRemote = (id: NodeId): boolean => nodeOf(id) !== nodeOf(self);
    if (!isRemote(peer)) return;
    // A node with hints for its only peer has served writes, so that peer is the one that was away.
    if (hasHintsFor(peer)) return;
    if (layout().nodes.some(({ id }) => id !== peer && isUp(id) && isRemote(id))) return;
    this.#isolatedUntil = now;
    for (let partition = 0; partition < layout().partitionCount; partition++) {
      if (this.#isShared(partition) && hasRows(partition)) this.#unrepaired.add(partition);
    }
  }

  /** Takes effect with the next report of a peer. */
  onRepaired(partition: number, asOf: Instant): void {
    if (asOf >= this.#isolatedUntil) this.#unrepaired.delete(partition);
  }

  /** Returns true if a node has fallen behind or caught up, or is no longer undecided. */
  onReport(now: Instant, from: NodeId, { hasHints, isBehind }: UsageReport): boolean {
    const { self } = this.#deps;
    const wasUndecided = this.isUndecided(now);
    if (!hasHints) this.#hasHints.delete(from);
    else if (this.#hasHints.has(from)) this.#hasHints.set(from, true);
    let isSelfBehind = this.#unrepaired.size > 0;
    for (const [peer, has] of this.#hasHints) isSelfBehind ||= has && this.#sendsReports(peer);
    const isSame = isBehind === this.isBehind(from) && isSelfBehind === this.isBehind(self);
    if (isSame) return wasUndecided && !this.isUndecided(now);
    this.#behind[isBehind ? "add" : "delete"](from);
    this.#behind[isSelfBehind ? "add" : "delete"](self);
    return true;
  }

  /** Returns the partitions that this node coordinates. */
  own(now: Instant): readonly number[] {
    if (now < this.#refreshAt) return this.#own;
    const { self, layout } = this.#deps;
    const own: number[] = [];
    for (let partition = 0; partition < layout().partitionCount; partition++) {
      if (this.of(partition) === self) own.push(partition);
    }
    this.#refreshAt = now + REFRESH_MS;
    return (this.#own = own);
  }

  onLayout(): void {
    this.#refreshAt = Number.NEGATIVE_INFINITY;
    for (const partition of this.#unrepaired) {
      if (!this.#isShared(partition)) this.#unrepaired.delete(partition);
    }
  }

  /** A node that has been removed, or has yet to join, can be connected without ever reporting. */
  #sendsReports(peer: NodeId): boolean {
    return this.#deps.isUp(peer) && this.#deps.layout().node(peer) !== undefined;
  }

  /** Whether this node and another one own the partition. */
  #isShared(partition: number): boolean {
    const layout = this.#deps.layout();
    return layout.isOwner(this.#deps.self, partition) && layout.owners(partition).length > 1;
  }
}
