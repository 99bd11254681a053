/**
 * A proposer: one boot of a node, which never uses a ballot twice.
 *
 * It also keeps turns. Whoever has had a value accepted was promised the next ballot with it, and
 * knows what is held: its next change of that register needs one round instead of two.
 *
 *     accept 5, next 6 ─ majority ─▶ turn 6 kept ─ taken ─▶ accept 6, next 7 ─ majority ─▶ turn 7 …
 *                                                     └─ no majority: gone, prepare anew
 *
 * A turn is good for one question. One that were kept after a question without a majority could be
 * used for another value, and two values under one ballot lose an acknowledged write.
 */
import { assert } from "../../base/assert.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import { COUNTER_MAX, isHigherBallot, PROPOSER_ID_LIMIT } from "../../protocol/ballot.ts";
import type { Key } from "../../model/ring/key.ts";

export interface PreparedBallot {
  /** In which the acceptors promised it. */
  readonly epoch: number;
  readonly ballot: Ballot;
  /** The envelope that they hold. */
  readonly value: Uint8Array;
}

const PREPARED_OVERHEAD_BYTES = 100;

export class Proposer {
  readonly #id: number;
  readonly #preparedBytesMax: number;
  readonly #prepared: Map<Key, PreparedBallot> = new Map();
  #preparedBytes = 0;
  #counter = 0;

  /** The id is drawn from `PROPOSERS` at every boot. No turns are kept with room for zero bytes. */
  constructor(id: number, preparedBytesMax: number) {
    assert(id >= 0 && id < PROPOSER_ID_LIMIT, "proposer {}", id);
    this.#id = id;
    this.#preparedBytesMax = preparedBytesMax;
  }

  /** A ballot above all that it has seen; nothing when there is none, which takes a forger. */
  next(): Ballot | undefined {
    if (this.#counter >= COUNTER_MAX) return undefined;
    return { counter: ++this.#counter, proposer: this.#id };
  }

  onSeen(ballot: Ballot): void {
    this.#counter = Math.max(this.#counter, ballot.counter);
  }

  storePrepared(key: Key, prepared: PreparedBallot): void {
    const before = this.#prepared.get(key);
    if (before !== undefined && isHigherBallot(before.ballot, prepared.ballot)) return;
    this.#drop(key);
    const bytes = sizeOf(key, prepared);
    if (bytes > this.#preparedBytesMax) return;
    this.#prepared.set(key, prepared);
    this.#preparedBytes += bytes;
    // The oldest go first: the one just kept fits.
    for (const oldest of this.#prepared.keys()) {
      if (this.#preparedBytes <= this.#preparedBytesMax) return;
      this.#drop(oldest);
    }
  }

  takePrepared(key: Key, epoch: number): PreparedBallot | undefined {
    const prepared = this.#prepared.get(key);
    this.#drop(key);
    return prepared?.epoch === epoch ? prepared : undefined;
  }

  /**
   * An acceptor has promised this. A turn below it would be refused, and the change that took it
   * would seem to have been tried before whatever is forgotten by now.
   */
  onPromised(key: Key, promise: Ballot): void {
    const prepared = this.#prepared.get(key);
    if (prepared !== undefined && isHigherBallot(promise, prepared.ballot)) this.#drop(key);
  }

  #drop(key: Key): void {
    const prepared = this.#prepared.get(key);
    if (prepared === undefined) return;
    this.#prepared.delete(key);
    this.#preparedBytes -= sizeOf(key, prepared);
  }
}

function sizeOf(key: Key, { value }: PreparedBallot): number {
  return PREPARED_OVERHEAD_BYTES + key.length + value.length;
}
