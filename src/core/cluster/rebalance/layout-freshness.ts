/**
 * Tracks the layout epochs that peers report, to decide whether this node's layout may be outdated.
 *
 *     a peer has been seen                  outdated if any peer reported a later epoch
 *     no peer since this boot               assumed current after a short grace period
 *     no peer ever with this disk           unknown, so assumed outdated
 *
 * A new or restored disk may replace one whose partitions have moved to other nodes. On its own,
 * such a node would return "not found" for every key written since.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { allVoters } from "../../consensus/paxos/joint-quorum.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { SystemRows, SignedRowName } from "./system-rows.ts";

const ROW = "met";
const PEER_CONTACT_GRACE_MS = 500;
/**
 * A fallback delay, because a voter stores no signed vote while another voter has never been up.
 */
const VOTES_WITHIN_MS = 10_000;
const NEVER = Number.POSITIVE_INFINITY;

export class LayoutFreshness {
  readonly #self: NodeId;
  readonly #systemRows: SystemRows;
  readonly #layout: () => Layout;
  #hasSeenPeer: boolean;
  #signAt: Instant = NEVER;
  #startedAt: Instant = Number.NEGATIVE_INFINITY;
  #latest = 0;

  constructor(self: NodeId, systemRows: SystemRows, layout: () => Layout) {
    this.#self = self;
    this.#systemRows = systemRows;
    this.#layout = layout;
    this.#hasSeenPeer = this.#isSigned;
  }

  get isBehind(): boolean {
    return this.#latest > this.#layout().epoch;
  }

  mayBeBehind(now: Instant): boolean {
    if (this.#latest > 0) return this.isBehind;
    if (this.#layout().nodes.length === 1) return false;
    return !this.#hasSeenPeer || now < this.#startedAt + PEER_CONTACT_GRACE_MS;
  }

  start(now: Instant): void {
    this.#startedAt = now;
  }

  /** Treats the layout as current from now on, because the operator has vouched for the data. */
  trust(now: Instant): void {
    this.#hasSeenPeer = true;
    this.#signAt = now;
    this.advance(now);
  }

  /** Returns true if the epoch is higher than any seen before. */
  observeEpoch(now: Instant, epoch: number): boolean {
    if (epoch <= this.#latest) return false;
    if (this.#latest === 0 && !this.#hasSeenPeer) {
      this.#signAt = this.#votesWithOthers ? now + VOTES_WITHIN_MS : now;
    }
    this.#latest = epoch;
    this.advance(now);
    return true;
  }

  /** Needs no deadline of its own, because a voter wakes every second to report its progress. */
  advance(now: Instant): void {
    if (now < this.#signAt) return;
    this.#signAt = NEVER;
    // A node that is behind or not yet a member signs the layout that it receives instead.
    if (this.isBehind || this.#layout().node(this.#self) === undefined || this.#isSigned) return;
    this.#systemRows.putSigned(ROW, EMPTY_BYTES, () => {});
  }

  get #isSigned(): boolean {
    const has = (name: SignedRowName): boolean => this.#systemRows.getSigned(name) !== undefined;
    // A node whose layout row is corrupted has fallen back to the configured layout.
    if (has("witness")) return this.#systemRows.get("layout") !== undefined;
    return has(ROW) || (this.#votesWithOthers && has("vote"));
  }

  /** Such a node signs its vote row once it has the other voters' copies, which proves contact. */
  get #votesWithOthers(): boolean {
    const voters = allVoters(this.#layout().voters);
    return voters.length > 1 && voters.includes(this.#self);
  }
}
