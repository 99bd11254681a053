/**
 * What a node has heard of the layouts that others go by, and so whether its own may be over.
 *
 *     somebody was heard                    it is behind if that one is ahead
 *     nobody since the start                it is taken to be alone after a moment
 *     nobody ever, with this disk           it cannot know
 *
 * A disk that is new, or was put back, may stand for one that had handed its partitions on. Alone,
 * it would say "not found" of all that has been written since.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { allVoters } from "../../consensus/paxos/joint-quorum.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { SystemRows, SignedRowName } from "./system-rows.ts";

const ROW = "met";
const PEER_CONTACT_GRACE_MS = 500;
/** No voter signs its vote while another has never been there. */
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

  /** An operator's word stands for that of the others, from now on. */
  trust(now: Instant): void {
    this.#hasSeenPeer = true;
    this.#signAt = now;
    this.advance(now);
  }

  /** True when no layout as late was heard of before. */
  observeEpoch(now: Instant, epoch: number): boolean {
    if (epoch <= this.#latest) return false;
    if (this.#latest === 0 && !this.#hasSeenPeer) {
      this.#signAt = this.#votesWithOthers ? now + VOTES_WITHIN_MS : now;
    }
    this.#latest = epoch;
    this.advance(now);
    return true;
  }

  /** It has no deadline of its own: a voter tells the others how far it is every second. */
  advance(now: Instant): void {
    if (now < this.#signAt) return;
    this.#signAt = NEVER;
    // Who is behind, or no member yet, signs the layout that it is told.
    if (this.isBehind || this.#layout().node(this.#self) === undefined || this.#isSigned) return;
    this.#systemRows.putSigned(ROW, EMPTY_BYTES, () => {});
  }

  get #isSigned(): boolean {
    const has = (name: SignedRowName): boolean => this.#systemRows.getSigned(name) !== undefined;
    // One whose layout has rotted is back at that of its settings.
    if (has("witness")) return this.#systemRows.get("layout") !== undefined;
    return has(ROW) || (this.#votesWithOthers && has("vote"));
  }

  /** Then it signs its vote when they have told it theirs, and that says as much. */
  get #votesWithOthers(): boolean {
    const voters = allVoters(this.#layout().voters);
    return voters.length > 1 && voters.includes(this.#self);
  }
}
