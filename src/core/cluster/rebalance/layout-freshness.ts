/**
 * Decides whether this node knows the cluster's layout, which includes the bucket settings. Until
 * then it serves no request. It must have adopted the latest epoch that a peer announced when it
 * connected, and have heard from enough nodes. The counts include this node.
 *
 *                            at once          after a short grace period
 *     new or restored disk   all nodes        a majority, or half of an existing cluster
 *     its own disk           a majority       none
 *
 * A node with its own disk is like one that is cut off, and serves with the settings that it has.
 * A new or restored disk has no such settings. The first peer to connect may be empty too, so the
 * others get time to connect. If most of the nodes know no later layout, the cluster is new.
 *
 * A disk counts as the node's own once it has taken part in the cluster. That is remembered in rows
 * that are stamped with the node's actor ID (see `system-rows.ts`). A node takes a new actor when
 * its disk was restored or copied, so the rows from before then no longer count.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { allVoters } from "../register/joint-quorum.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { type NodeId, nodeName, nodeOf } from "../../model/node-id.ts";
import type { CreateTimer, PartTimer } from "./rebalance-deps.ts";
import type { SystemRows, StampedRowName } from "./system-rows.ts";

/** An empty stamped row that records that this actor has known the cluster's layout. */
const PEER_SEEN_ROW = "met";
const PEER_CONTACT_GRACE_MS = 500;
/**
 * How long a voter waits before it writes `PEER_SEEN_ROW`. Its stamped vote row normally makes that
 * unnecessary, but it stores no vote while another voter has never been up.
 */
const VOTES_WITHIN_MS = 10_000;
const REPORTED_NODES_MAX = 3;
const NEVER = Number.POSITIVE_INFINITY;

export interface LayoutFreshnessDeps {
  readonly self: NodeId;
  readonly systemRows: SystemRows;
  readonly layout: () => Layout;
  /** The operator accepts the stored data as current. */
  readonly isTrusted: boolean;
  /** Called once, unless the layout is known from the start. */
  readonly onKnown: () => void;
  readonly createTimer: CreateTimer;
}

export class LayoutFreshness {
  readonly #self: NodeId;
  readonly #systemRows: SystemRows;
  readonly #layout: () => Layout;
  readonly #onKnown: () => void;
  readonly #timer: PartTimer;
  readonly #isTrusted: boolean;
  readonly #hasOwnDisk: boolean;
  /** The nodes that have connected during this boot. The processes of a node share its disk. */
  readonly #heard: Set<NodeId>;
  /** The peers that connected with a later epoch than this node has adopted. */
  readonly #ahead: Map<NodeId, number> = new Map();
  #isKnown: boolean;
  #isExistingCluster = false;
  #graceEndsAt: Instant = NEVER;
  #isGraceOver = false;
  #stampAt: Instant = NEVER;
  #latest = 0;

  constructor({ self, systemRows, layout, isTrusted, onKnown, createTimer }: LayoutFreshnessDeps) {
    this.#timer = createTimer(this);
    this.#self = self;
    this.#systemRows = systemRows;
    this.#layout = layout;
    this.#onKnown = onKnown;
    this.#isTrusted = isTrusted;
    this.#hasOwnDisk = isTrusted || this.#hasProofOfContact;
    this.#heard = new Set([nodeOf(self)]);
    this.#isKnown = this.#unheard.length === 0;
  }

  /** Once this is true, it stays true until the node stops. */
  get isKnown(): boolean {
    return this.#isKnown;
  }

  /** A node that was cut off also waits for the layout that it has missed. */
  get mayServe(): boolean {
    return this.#isKnown && this.#ahead.size === 0;
  }

  /** Whether any message from a peer has revealed a later layout. */
  get isBehind(): boolean {
    return this.#latest > this.#layout().epoch;
  }

  /** Explains why `mayServe` is false. */
  get waitReason(): string {
    const problem = `${nodeName(this.#self)} does not know the cluster's current settings yet`;
    if (this.#isKnown || this.#ahead.size > 0) return `${problem}, and is fetching them`;
    const names = this.#unheard.slice(0, REPORTED_NODES_MAX).map(nodeName).join(", ");
    return `${problem}, and is waiting for other members, such as ${names}`;
  }

  start(now: Instant): void {
    if (this.#isTrusted) this.#stampAt = now;
    this.advance(now);
    this.#timer.start(now);
  }

  onConnected(now: Instant, peer: NodeId, epoch: number): void {
    this.#heard.add(nodeOf(peer));
    this.#ahead.set(peer, epoch);
    this.advance(now);
  }

  /** Call this when a peer reports that the cluster is not new. */
  onExistingCluster(now: Instant): void {
    this.#isExistingCluster = true;
    this.advance(now);
  }

  /** A new or restored disk keeps waiting for the peer's layout. */
  onPeerLost(now: Instant, peer: NodeId): void {
    if (this.#isKnown || this.#hasOwnDisk) this.#ahead.delete(peer);
    this.advance(now);
  }

  /** Returns true if the epoch is higher than any seen before. */
  observeEpoch(peer: NodeId, epoch: number): boolean {
    if (epoch <= this.#latest) return false;
    const { epoch: own, processCounts } = this.#layout();
    if (processCounts.size > 1 && epoch <= own && nodeOf(peer) === nodeOf(this.#self)) return false;
    this.#latest = epoch;
    return true;
  }

  get nextDeadline(): Instant {
    return Math.min(this.#stampAt, this.#isKnown || this.#isGraceOver ? NEVER : this.#graceEndsAt);
  }

  /** Also call this when a layout has been adopted. */
  advance(now: Instant): void {
    const layout = this.#layout();
    for (const [peer, epoch] of this.#ahead) if (epoch <= layout.epoch) this.#ahead.delete(peer);
    if (!this.#isKnown) this.#checkKnown(now);
    if (now >= this.#stampAt) this.#stamp();
    this.#timer.update(now);
  }

  #stamp(): void {
    this.#stampAt = NEVER;
    // A node that is behind or not yet a member needs no such row. It is about to receive a layout,
    // and writes the stamped "witness" row when it stores that.
    const isMember = this.#layout().node(this.#self) !== undefined;
    if (this.isBehind || !isMember || this.#hasProofOfContact) return;
    this.#systemRows.putStamped(PEER_SEEN_ROW, EMPTY_BYTES, () => {});
  }

  #checkKnown(now: Instant): void {
    const count = this.#nodes.length;
    const heard = count - this.#unheard.length;
    const exists = this.#isExistingCluster || this.#layout().epoch > 1;
    const hasMinimum = this.#hasOwnDisk || (heard > 1 && 2 * heard >= count + (exists ? 0 : 1));
    const graceEndsAt = Math.min(this.#graceEndsAt, now + PEER_CONTACT_GRACE_MS);
    this.#graceEndsAt = hasMinimum ? graceEndsAt : NEVER;
    this.#isGraceOver = now >= this.#graceEndsAt;
    const needsNoGrace = this.#hasOwnDisk ? 2 * heard > count : heard === count;
    if (this.#ahead.size > 0 || !(needsNoGrace || this.#isGraceOver)) return;
    this.#isKnown = true;
    if (!this.#hasOwnDisk) this.#stampAt = this.#votesWithOthers ? now + VOTES_WITHIN_MS : now;
    this.#onKnown();
  }

  /** The nodes of the layout, except those that an operator has declared lost. */
  get #nodes(): readonly NodeId[] {
    const { processCounts, change } = this.#layout();
    return [...processCounts.keys()].filter((node) => change?.lost.includes(node) !== true);
  }

  get #unheard(): readonly NodeId[] {
    return this.#nodes.filter((node) => !this.#heard.has(node));
  }

  /** Whether a row stamped with this node's actor ID shows that it has been in the cluster. */
  get #hasProofOfContact(): boolean {
    const has = (name: StampedRowName): boolean => this.#systemRows.getStamped(name) !== undefined;
    // The "witness" row shows that this actor stored a layout. It counts only while the layout row
    // is readable, because the node has otherwise fallen back to the configured layout.
    if (has("witness")) return this.#systemRows.get("layout") !== undefined;
    return has(PEER_SEEN_ROW) || (this.#votesWithOthers && has("vote"));
  }

  /** Such a node stamps its vote row once it has the other voters' copies, which proves contact. */
  get #votesWithOthers(): boolean {
    const voters = allVoters(this.#layout().voters);
    return voters.length > 1 && voters.includes(this.#self);
  }
}
