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
import type { Voters } from "../paxos/majorities.ts";
import type { CasMessage, Enrol, Enrolled } from "./messages.ts";
import type { Standing, Words } from "./standing.ts";
import type { VoteRows } from "./vote-rows.ts";

export interface RollSetup {
  readonly self: NodeId;
  readonly standing: Standing;
  readonly rows: VoteRows;
  readonly members: () => readonly NodeId[];
  readonly isUp: (peer: NodeId) => boolean;
  readonly send: (to: NodeId, message: CasMessage) => void;
}

const ASK_EVERY_MS = 50;
const TEND_EVERY_MS = 500;

export class Roll {
  readonly #setup: RollSetup;
  /** Who has written down this node as it is now. */
  readonly #knownBy: Map<NodeId, boolean> = new Map();
  /** Who has to be told again, since it has another disk than when it wrote that down. */
  readonly #forgottenBy: Set<NodeId> = new Set();
  #askedAt: Instant = Number.NEGATIVE_INFINITY;
  #isLost = false;
  #isMissing = true;

  constructor(setup: RollSetup) {
    this.#setup = setup;
  }

  /** Somebody knows another node of this name, whose votes were others. */
  get isLost(): boolean {
    return this.#isLost;
  }

  /** Some member may not have written it down. */
  get isMissing(): boolean {
    return this.isUsed && this.#isMissing;
  }

  /**
   * So many as can be reached are asked before they are needed: when one of them is, another may be
   * away.
   */
  tend(now: Instant): void {
    if (this.isMissing && now - this.#askedAt >= TEND_EVERY_MS) this.ask(now);
  }

  onLayout(now: Instant): void {
    this.#isMissing = true;
    this.ask(now);
  }

  /** It may have another disk than before, and not know that there ever were registers. */
  introduceTo(peer: NodeId): void {
    const { send, standing } = this.#setup;
    const { words, since } = standing;
    if (words !== undefined) send(peer, { kind: "enrol", ...words, since });
  }

  /** From now on it is another one, and says so. */
  onLossNoted(now: Instant): void {
    this.#isLost = false;
    this.#knownBy.clear();
    this.#isMissing = true;
    this.#askedAt = Number.NEGATIVE_INFINITY;
    this.ask(now);
  }

  /**
   * Somebody has begun to use registers. A disk that cannot say whether that was so does not count:
   * all members would take part in what nobody uses, and partitions wait for votes that never were.
   */
  get isUsed(): boolean {
    return this.#setup.standing.isUsed;
  }

  /**
   * All that it ever voted for among these owners is there, as far as others know: so many have no
   * other one under its name that one of them would know. Fewer than it needs to vote.
   */
  isWhole(now: Instant, owners: readonly NodeId[]): boolean {
    const others = owners.filter((owner) => owner !== this.#setup.self);
    const count = others.filter((owner) => this.#isKnownBy(owner)).length;
    const isKnown = count >= others.length - (others.length >> 1);
    if (!isKnown) this.ask(now);
    return isKnown && !this.#isLost;
  }

  mayVote(now: Instant, voters: Voters): boolean {
    const { self } = this.#setup;
    this.tend(now);
    const isKnown = voters.every((set) => {
      if (!set.includes(self)) return true;
      const others = set.filter((voter) => voter !== self);
      const count = others.filter((voter) => this.#isKnownBy(voter)).length;
      return others.length === 0 || count > others.length >> 1;
    });
    if (!isKnown) this.ask(now);
    return isKnown && !this.#isLost;
  }

  /** All members have written it down, and it has lost nothing that any of them knows of. */
  get isKnownByAll(): boolean {
    const { self, members } = this.#setup;
    return !this.#isLost && members().every((peer) => peer === self || this.#isToldTo(peer));
  }

  /**
   * Whether this node would notice that one of these comes with another disk. Those of whom it
   * would not are asked: they may believe that they have said who they are.
   */
  knows(peers: readonly NodeId[]): boolean {
    const { self, rows, isUp, send } = this.#setup;
    const strangers = peers.filter((peer) => {
      return peer !== self && wordsIn(rows.entry(knownAs(peer))) === undefined;
    });
    for (const peer of strangers) if (isUp(peer)) send(peer, { kind: "enrol-ask" });
    return strangers.length === 0;
  }

  ask(now: Instant): void {
    const { self, members, isUp, send, standing } = this.#setup;
    if (this.#isLost || now - this.#askedAt < ASK_EVERY_MS) return;
    this.#askedAt = now;
    const { words, since } = standing;
    if (words === undefined) return standing.draw((at) => this.#onDrawn(at));
    this.#isMissing = false;
    for (const peer of members()) {
      if (peer === self || this.#isToldTo(peer)) continue;
      this.#isMissing = true;
      if (isUp(peer)) send(peer, { kind: "enrol", ...words, since });
    }
  }

  onEnrol(now: Instant, from: NodeId, { high, low, since }: Enrol): void {
    const { rows, send } = this.#setup;
    const row = rows.entry(knownAs(from));
    // Whom it has known it cannot say, unless that one has begun anew.
    if (row === DAMAGED && since === 0) return this.ask(now);
    const known = wordsIn(row);
    const isSame = known?.high === high && known.low === low;
    const isKnown = known === undefined || isSame || since > known.since;
    const answer = { kind: "enrolled", high, low, isKnown } as const;
    if (!isKnown || (isSame && since <= known.since)) {
      send(from, answer);
      // Whoever is asked will soon have to vote as well.
      return this.ask(now);
    }
    rows.enter(knownAs(from), bytesOf({ high, low, since }), () => send(from, answer));
    if (isSame) return;
    // This one may have forgotten this node. It votes on all the same: enough others know it, as
    // long as who has forgotten it does not count.
    this.#forgottenBy.add(from);
    this.#isMissing = true;
    this.ask(now);
  }

  onEnrolled(from: NodeId, { high, low, isKnown }: Enrolled): void {
    const { standing, rows } = this.#setup;
    const own = standing.words;
    if (own === undefined || high !== own.high || low !== own.low) return;
    if (!isKnown) {
      this.#isLost = true;
      return;
    }
    this.#forgottenBy.delete(from);
    rows.enter(knownBy(from), bytesOf({ ...own, since: 0 }), () => this.#knownBy.set(from, true));
  }

  #onDrawn(now: Instant): void {
    this.#askedAt = Number.NEGATIVE_INFINITY;
    this.ask(now);
  }

  #isToldTo(peer: NodeId): boolean {
    return this.#isKnownBy(peer) && !this.#forgottenBy.has(peer);
  }

  #isKnownBy(peer: NodeId): boolean {
    const { standing, rows } = this.#setup;
    const own = standing.words;
    if (own === undefined) return false;
    let isKnown = this.#knownBy.get(peer);
    if (isKnown === undefined) {
      const words = wordsIn(rows.entry(knownBy(peer)));
      isKnown = words?.high === own.high && words.low === own.low;
      this.#knownBy.set(peer, isKnown);
    }
    return isKnown;
  }
}

function knownAs(peer: NodeId): string {
  return `voter-${peer}`;
}

function knownBy(peer: NodeId): string {
  return `known-by-${peer}`;
}

function bytesOf({ high, low, since }: Omit<Enrol, "kind">): Uint8Array {
  const writer = new ByteWriter(16);
  writer.u32(high);
  writer.u32(low);
  if (since > 0) writer.varint(since);
  return writer.finish();
}

function wordsIn(row: RowRead): (Words & Pick<Enrol, "since">) | undefined {
  if (row === undefined || row === DAMAGED) return undefined;
  const reader = new ByteReader(row);
  const [high, low] = [reader.u32(), reader.u32()];
  return { high, low, since: reader.remaining > 0 ? reader.varint() : 0 };
}
