/**
 * Tracks the layout epochs that peers report, to decide whether this node's layout may be outdated.
 *
 *     a peer has been seen                  outdated if any peer reported a later epoch
 *     no peer since this boot               assumed current after a short grace period
 *     no peer ever with this disk           unknown, so assumed outdated
 *
 * A new or restored disk may replace one whose partitions have moved to other nodes. On its own,
 * such a node would return "not found" for every key written since.
 *
 * Contact with a peer is remembered in rows that are stamped with the node's actor ID (see
 * `system-rows.ts`). A node takes a new actor when its disk was restored or copied, so the rows
 * from before then no longer count.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { allVoters } from "../../consensus/paxos/joint-quorum.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { type NodeId, nodeOf } from "../../model/ring/node-id.ts";
import type { SystemRows, StampedRowName } from "./system-rows.ts";

/** An empty stamped row that records that this actor has seen another member. */
const PEER_SEEN_ROW = "met";
const PEER_CONTACT_GRACE_MS = 500;
/**
 * How long a voter waits before it writes `PEER_SEEN_ROW`. Its stamped vote row normally makes that
 * unnecessary, but it stores no vote while another voter has never been up.
 */
const VOTES_WITHIN_MS = 10_000;
const NEVER = Number.POSITIVE_INFINITY;

export class LayoutFreshness {
  readonly #self: NodeId;
  readonly #systemRows: SystemRows;
  readonly #layout: () => Layout;
  #hasSeenPeer: boolean;
  #stampAt: Instant = NEVER;
  #startedAt: Instant = Number.NEGATIVE_INFINITY;
  #latest = 0;

  constructor(self: NodeId, systemRows: SystemRows, layout: () => Layout) {
    this.#self = self;
    this.#systemRows = systemRows;
    this.#layout = layout;
    this.#hasSeenPeer = this.#hasProofOfContact;
  }

  get isBehind(): boolean {
    return this.#latest > this.#layout().epoch;
  }

  mayBeBehind(now: Instant): boolean {
    if (this.#latest > 0) return this.isBehind;
    if (this.#layout().workers.size === 1) return false;
    return !this.#hasSeenPeer || now < this.#startedAt + PEER_CONTACT_GRACE_MS;
  }

  start(now: Instant): void {
    this.#startedAt = now;
  }

  /** Treats the layout as current from now on, because the operator has vouched for the data. */
  trust(now: Instant): void {
    this.#hasSeenPeer = true;
    this.#stampAt = now;
    this.advance(now);
  }

  /** Returns true if the epoch is higher than any seen before. */
  observeEpoch(now: Instant, peer: NodeId, epoch: number): boolean {
    if (epoch <= this.#latest) return false;
    // Another worker of this node shares its disk, so it cannot confirm that the layout is current.
    const { epoch: own, workers } = this.#layout();
    if (workers.size > 1 && epoch <= own && nodeOf(peer) === nodeOf(this.#self)) return false;
    if (this.#latest === 0 && !this.#hasSeenPeer) {
      this.#stampAt = this.#votesWithOthers ? now + VOTES_WITHIN_MS : now;
    }
    this.#latest = epoch;
    this.advance(now);
    return true;
  }

  get nextDeadline(): Instant {
    return this.#stampAt;
  }

  advance(now: Instant): void {
    if (now < this.#stampAt) return;
    this.#stampAt = NEVER;
    // A node that is behind or not yet a member needs no such row. It is about to receive a layout,
    // and writes the stamped "witness" row when it stores that.
    if (this.isBehind || this.#layout().node(this.#self) === undefined || this.#hasProofOfContact) {
      return;
    }
    this.#systemRows.putStamped(PEER_SEEN_ROW, EMPTY_BYTES, () => {});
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
