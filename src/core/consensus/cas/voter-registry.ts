/**
 * Who may vote: a node whose votes are all there.
 *
 * A node that lost its disk comes back under its name and knows nothing; what it had promised, a
 * majority may rest on. It cannot tell by itself. So before its first vote it has the others write
 * down who it is, and they know when another one comes under that name:
 *
 *     b ──enrol (b is 7f3a)──▶ a, c                  both have it on disk: b votes
 *     b, with a new disk ──enrol (b is 91c0)──▶ a    a knows b as 7f3a: this b has lost its votes
 *     b ──enrol (b is 91c0, since epoch 8)──▶ a      it knows that, and learns them (mender.ts)
 *
 * So many of the other owners must have written it that any two such groups share one: both of two,
 * three of four. Whoever says that it has lost its disk has forgotten whom it knew as well: all who
 * hear of it tell it again who they are, and it counts for nobody before.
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
  /** Who has written down this node as it is now. */
  readonly #knownBy: Map<NodeId, boolean> = new Map();
  /** Who has to be told again, since it has another disk than when it wrote that down. */
  readonly #forgottenBy: Set<NodeId> = new Set();
  #lastEnrollAt: Instant = Number.NEGATIVE_INFINITY;
  #isLost = false;
  #needsEnrollment = true;

  constructor(deps: VoterRegistryDeps) {
    this.#deps = deps;
  }

  /** Somebody knows another node of this name, whose votes were others. */
  get isLost(): boolean {
    return this.#isLost;
  }

  /** Some member may not have written it down. */
  get needsEnrollment(): boolean {
    return this.isUsed && this.#needsEnrollment;
  }

  /**
   * So many as can be reached are asked before they are needed: when one of them is, another may be
   * away.
   */
  retryEnrollment(now: Instant): void {
    if (this.needsEnrollment && now - this.#lastEnrollAt >= ENROLL_RETRY_MS) this.enroll(now);
  }

  onLayout(now: Instant): void {
    this.#needsEnrollment = true;
    this.enroll(now);
  }

  /** It may have another disk than before, and not know that there ever were registers. */
  enrollWith(peer: NodeId): void {
    const { send, voterState } = this.#deps;
    const { voterId, since } = voterState;
    if (voterId !== undefined) send(peer, { kind: "enroll-request", ...voterId, since });
  }

  /** From now on it is another one, and says so. */
  onLossPersisted(now: Instant): void {
    this.#isLost = false;
    this.#knownBy.clear();
    this.#needsEnrollment = true;
    this.#lastEnrollAt = Number.NEGATIVE_INFINITY;
    this.enroll(now);
  }

  /**
   * Somebody has begun to use registers. A disk that cannot say whether that was so does not count:
   * all members would take part in what nobody uses, and partitions wait for votes that never were.
   */
  get isUsed(): boolean {
    return this.#deps.voterState.isUsed;
  }

  /**
   * All that it ever voted for among these owners is there, as far as others know: so many have no
   * other one under its name that one of them would know. Fewer than it needs to vote.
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
      if (!set.includes(self)) return true;
      const others = set.filter((voter) => voter !== self);
      const count = others.filter((voter) => this.#isKnownBy(voter)).length;
      return others.length === 0 || count > others.length >> 1;
    });
    if (!isKnown) this.enroll(now);
    return isKnown && !this.#isLost;
  }

  /** All members have written it down, and it has lost nothing that any of them knows of. */
  get isKnownByAll(): boolean {
    const { self, members } = this.#deps;
    return !this.#isLost && members().every((peer) => peer === self || this.#isEnrolledWith(peer));
  }

  /**
   * Whether this node would notice that one of these comes with another disk. Those of whom it
   * would not are asked: they may believe that they have said who they are.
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
    // Whom it has known it cannot say, unless that one has begun anew.
    if (row === DAMAGED && since === 0) return this.enroll(now);
    const known = decodeVoterId(row);
    const isSame = known?.high === high && known.low === low;
    const isKnown = known === undefined || isSame || since > known.since;
    const response = { kind: "enroll-response", high, low, isAccepted: isKnown } as const;
    if (!isKnown || (isSame && since <= known.since)) {
      send(from, response);
      // Whoever is asked will soon have to vote as well.
      return this.enroll(now);
    }
    rows.writeMetadata(voterRowName(from), encodeVoterId({ high, low, since }), () =>
      send(from, response),
    );
    if (isSame) return;
    // This one may have forgotten this node. It votes on all the same: enough others know it, as
    // long as who has forgotten it does not count.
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
  if (since > 0) writer.varint(since);
  return writer.finish();
}

function decodeVoterId(row: RowRead): (VoterId & Pick<EnrollRequest, "since">) | undefined {
  if (row === undefined || row === DAMAGED) return undefined;
  const reader = new ByteReader(row);
  const [high, low] = [reader.u32(), reader.u32()];
  return { high, low, since: reader.remaining > 0 ? reader.varint() : 0 };
}
