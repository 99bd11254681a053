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
import { COUNTER_MAX, isAbove, PROPOSERS } from "../../protocol/ballot.ts";
import type { Key } from "../../model/ring/key.ts";

export interface Turn {
  /** In which the acceptors promised it. */
  readonly epoch: number;
  readonly ballot: Ballot;
  /** The envelope that they hold. */
  readonly value: Uint8Array;
}

const TURN_BYTES = 100;

export class Proposer {
  readonly #id: number;
  readonly #turnBytesMax: number;
  readonly #turns: Map<Key, Turn> = new Map();
  #turnBytes = 0;
  #counter = 0;

  /** The id is drawn from `PROPOSERS` at every boot. No turns are kept with room for zero bytes. */
  constructor(id: number, turnBytesMax: number) {
    assert(id >= 0 && id < PROPOSERS, "proposer {}", id);
    this.#id = id;
    this.#turnBytesMax = turnBytesMax;
  }

  /** A ballot above all that it has seen; nothing when there is none, which takes a forger. */
  next(): Ballot | undefined {
    if (this.#counter >= COUNTER_MAX) return undefined;
    return { counter: ++this.#counter, proposer: this.#id };
  }

  onSeen(ballot: Ballot): void {
    this.#counter = Math.max(this.#counter, ballot.counter);
  }

  keepTurn(key: Key, turn: Turn): void {
    const before = this.#turns.get(key);
    if (before !== undefined && isAbove(before.ballot, turn.ballot)) return;
    this.#drop(key);
    const bytes = bytesOf(key, turn);
    if (bytes > this.#turnBytesMax) return;
    this.#turns.set(key, turn);
    this.#turnBytes += bytes;
    // The oldest go first: the one just kept fits.
    for (const oldest of this.#turns.keys()) {
      if (this.#turnBytes <= this.#turnBytesMax) return;
      this.#drop(oldest);
    }
  }

  takeTurn(key: Key, epoch: number): Turn | undefined {
    const turn = this.#turns.get(key);
    this.#drop(key);
    return turn?.epoch === epoch ? turn : undefined;
  }

  /**
   * An acceptor has promised this. A turn below it would be refused, and the change that took it
   * would seem to have been tried before whatever is forgotten by now.
   */
  onPromised(key: Key, promise: Ballot): void {
    const turn = this.#turns.get(key);
    if (turn !== undefined && isAbove(promise, turn.ballot)) this.#drop(key);
  }

  #drop(key: Key): void {
    const turn = this.#turns.get(key);
    if (turn === undefined) return;
    this.#turns.delete(key);
    this.#turnBytes -= bytesOf(key, turn);
  }
}

function bytesOf(key: Key, { value }: Turn): number {
  return TURN_BYTES + key.length + value.length;
}
