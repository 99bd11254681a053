/**
 * Decides whether this node may vote, by detecting the loss of its acceptor state.
 *
 * A node that lost its disk returns with the same node ID and no state, although a majority may
 * depend on its promises. It cannot detect this alone. Before its first vote it therefore enrolls a
 * random voter ID with the other members, which notice when a different one appears:
 *
 *     b ──enroll (ID 7f3a)──▶ a, c                  both have stored it: b votes
 *     b, on a new disk ──enroll (ID 91c0)──▶ a      a knows b as 7f3a: b has lost its state
 *     b ──enroll (new ID, since epoch 8)──▶ a       b declares the loss (acceptor-recovery.ts)
 *
 * A majority of the other owners must have stored the ID, so that any two such groups intersect:
 * two of two, or three of four. A node that lost its disk has also lost the IDs of its peers. They
 * enroll with it again when they learn of the loss, and it does not count for them until then.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { DAMAGED, type RowRead } from "../../storage/engine.ts";
import type { VoterSets } from "../paxos/joint-quorum.ts";
import type { CasMessage, EnrollRequest, EnrollResponse } from "./messages.ts";
import type { VoterState, VoterId } from "./voter-state.ts";
import type { AcceptorStore } from "./acceptor-store.ts";

export interface VoterRegistryDeps {
  readonly self: NodeId;
  readonly voterState: VoterState;
  readonly rows: AcceptorStore;
  readonly members: () => readonly NodeId[];
  readonly isUp: (peer: NodeId) => boolean;
  readonly send: (to: NodeId, message: CasMessage) => void;
}

const ENROLL_INTERVAL_MS_MIN = 50;
const ENROLL_RETRY_MS = 500;

export class VoterRegistry {
  readonly #deps: VoterRegistryDeps;
  /** Whether each peer has stored this node's current voter ID. */
  readonly #knownBy: Map<NodeId, boolean> = new Map();
  /** Peers to enroll with again, because they may have a new disk since they stored the ID. */
  readonly #forgottenBy: Set<NodeId> = new Set();
  #lastEnrollAt: Instant = Number.NEGATIVE_INFINITY;
  #isLost = false;
  #needsEnrollment = true;

  constructor(deps: VoterRegistryDeps) {
    this.#deps = deps;
  }

  /** Whether a peer knows a different voter ID for this node, which means that state was lost. */
  get isLost(): boolean {
    return this.#isLost;
  }

  /** Whether some member may not have stored this node's voter ID. */
  get needsEnrollment(): boolean {
    return this.isUsed && this.#needsEnrollment;
  }

  /** Enrolls with all reachable members in advance, because one may be down when it is needed. */
  retryEnrollment(now: Instant): void {
    if (this.needsEnrollment && now - this.#lastEnrollAt >= ENROLL_RETRY_MS) this.enroll(now);
  }

  onLayout(now: Instant): void {
    this.#needsEnrollment = true;
    this.enroll(now);
  }

  /** Enrolls with one peer, which may have a new disk and not know that registers are in use. */
  enrollWith(peer: NodeId): void {
    const { send, voterState } = this.#deps;
    const { voterId, since } = voterState;
    if (voterId !== undefined) send(peer, { kind: "enroll-request", ...voterId, since });
  }

  /** Enrolls again with the voter ID and fence epoch that were stored after a loss. */
  onLossPersisted(now: Instant): void {
    this.#isLost = false;
    this.#knownBy.clear();
    this.#needsEnrollment = true;
    this.#lastEnrollAt = Number.NEGATIVE_INFINITY;
    this.enroll(now);
  }

  /**
   * Whether any node has started to use registers. An unreadable marker counts as unused. Otherwise
   * all members would enroll needlessly, and partitions would wait for votes that never existed.
   */
  get isUsed(): boolean {
    return this.#deps.voterState.isUsed;
  }

  /**
   * Whether this node's state is complete as far as these owners know. At least half of them must
   * have its current voter ID, so that one would have detected a loss. Voting needs a strict
   * majority.
   */
  isIntact(now: Instant, owners: readonly NodeId[]): boolean {
    const others = owners.filter((owner) => owner !== this.#deps.self);
    const count = others.filter((owner) => this.#isKnownBy(owner)).length;
    const isKnown = count >= others.length - (others.length >> 1);
    if (!isKnown) this.enroll(now);
    return isKnown && !this.#isLost;
  }

  canVote(now: Instant, voters: VoterSets): boolean {
    const { self } = this.#deps;
    this.retryEnrollment(now);
    const isKnown = voters.every((set) => {
      if (set.length === 1 || !set.includes(self)) return true;
      let count = 0;
      for (const voter of set) if (voter !== self && this.#isKnownBy(voter)) count++;
      return count > (set.length - 1) >> 1;
    });
    if (!isKnown) this.enroll(now);
    return isKnown && !this.#isLost;
  }

  /** Whether all members have stored this node's voter ID and none has reported a loss. */
  get isKnownByAll(): boolean {
    const { self, members } = this.#deps;
    return !this.#isLost && members().every((peer) => peer === self || this.#isEnrolledWith(peer));
  }

  /**
   * Whether this node has the voter IDs of all these peers and would detect their disk loss. It
   * solicits the missing IDs, because those peers may believe that they are already enrolled.
   */
  knowsAll(peers: readonly NodeId[]): boolean {
    const { self, rows, isUp, send } = this.#deps;
    const unknownPeers = peers.filter((peer) => {
      return peer !== self && decodeVoterId(rows.readMetadata(voterRowName(peer))) === undefined;
    });
    for (const peer of unknownPeers) if (isUp(peer)) send(peer, { kind: "enroll-solicit" });
    return unknownPeers.length === 0;
  }

  enroll(now: Instant): void {
    const { self, members, isUp, send, voterState } = this.#deps;
    if (this.#isLost || now - this.#lastEnrollAt < ENROLL_INTERVAL_MS_MIN) return;
    this.#lastEnrollAt = now;
    const { voterId, since } = voterState;
    if (voterId === undefined) return voterState.createId((at) => this.#onIdCreated(at));
    this.#needsEnrollment = false;
    for (const peer of members()) {
      if (peer === self || this.#isEnrolledWith(peer)) continue;
      this.#needsEnrollment = true;
      if (isUp(peer)) send(peer, { kind: "enroll-request", ...voterId, since });
    }
  }

  onEnrollRequest(now: Instant, from: NodeId, { high, low, since }: EnrollRequest): void {
    const { rows, send } = this.#deps;
    const row = rows.readMetadata(voterRowName(from));
    // The stored ID is unreadable, so only a peer that declares a loss can be accepted.
    if (row === DAMAGED && since === 0) return this.enroll(now);
    const known = decodeVoterId(row);
    const isSame = known?.high === high && known.low === low;
    const isKnown = known === undefined || isSame || since > known.since;
    const response = { kind: "enroll-response", high, low, isAccepted: isKnown } as const;
    if (!isKnown || (isSame && since <= known.since)) {
      send(from, response);
      // A node that receives an enrollment will soon have to vote too.
      return this.enroll(now);
    }
    rows.writeMetadata(voterRowName(from), encodeVoterId({ high, low, since }), () =>
      send(from, response),
    );
    if (isSame) return;
    // The peer may have lost this node's ID. This node keeps voting, because enough other peers
    // know the ID as long as the one that lost it does not count.
    this.#forgottenBy.add(from);
    this.#needsEnrollment = true;
    this.enroll(now);
  }

  onEnrollResponse(from: NodeId, { high, low, isAccepted: isKnown }: EnrollResponse): void {
    const { voterState, rows } = this.#deps;
    const own = voterState.voterId;
    if (own === undefined || high !== own.high || low !== own.low) return;
    if (!isKnown) {
      this.#isLost = true;
      return;
    }
    this.#forgottenBy.delete(from);
    rows.writeMetadata(knownByRowName(from), encodeVoterId({ ...own, since: 0 }), () =>
      this.#knownBy.set(from, true),
    );
  }

  #onIdCreated(now: Instant): void {
    this.#lastEnrollAt = Number.NEGATIVE_INFINITY;
    this.enroll(now);
  }

  #isEnrolledWith(peer: NodeId): boolean {
    return this.#isKnownBy(peer) && !this.#forgottenBy.has(peer);
  }

  #isKnownBy(peer: NodeId): boolean {
    const { voterState, rows } = this.#deps;
    const own = voterState.voterId;
    if (own === undefined) return false;
    let isKnown = this.#knownBy.get(peer);
    if (isKnown === undefined) {
      const voterId = decodeVoterId(rows.readMetadata(knownByRowName(peer)));
      isKnown = voterId?.high === own.high && voterId.low === own.low;
      this.#knownBy.set(peer, isKnown);
    }
    return isKnown;
  }
}

function voterRowName(peer: NodeId): string {
  return `voter-${peer}`;
}

function knownByRowName(peer: NodeId): string {
  return `known-by-${peer}`;
}

function encodeVoterId({ high, low, since }: Omit<EnrollRequest, "kind">): Uint8Array {
  const writer = new ByteWriter(16);
  writer.u32(high);
  writer.u32(low);
  writer.varint(since);
  return writer.finish();
}

function decodeVoterId(row: RowRead): (VoterId & Pick<EnrollRequest, "since">) | undefined {
  if (row === undefined || row === DAMAGED) return undefined;
  const reader = new ByteReader(row);
  const [high, low] = [reader.u32(), reader.u32()];
  return { high, low, since: reader.varint() };
}
