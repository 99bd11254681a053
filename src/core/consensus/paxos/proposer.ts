/**
 * Issues the ballots for one boot of a node, and never uses a ballot twice.
 *
 * It also caches prepared ballots. An accept carries a promise for the proposer's next ballot, and
 * the proposer knows the stored value, so its next change of that register takes one round, not
 * two.
 *
 *     accept 5, next 6 ─ majority ─▶ 6 cached ─ taken ─▶ accept 6, next 7 ─ majority ─▶ 7 cached …
 *                                                   └─ no majority: dropped, prepare again
 *
 * A prepared ballot is valid for a single accept. If it were kept after a failed round, it could be
 * used for a different value, and two values under one ballot can lose an acknowledged write.
 */
import { assert } from "../../base/assert.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import { COUNTER_MAX, isHigherBallot, PROPOSER_ID_LIMIT } from "../../protocol/ballot.ts";
import type { Key } from "../../model/ring/key.ts";

export interface PreparedBallot {
  /** The epoch in which the acceptors promised the ballot. */
  readonly epoch: number;
  readonly ballot: Ballot;
  /** The encoded envelope that the acceptors hold. */
  readonly value: Uint8Array;
}

const PREPARED_OVERHEAD_BYTES = 100;

export class Proposer {
  readonly #id: number;
  readonly #preparedBytesMax: number;
  readonly #prepared: Map<Key, PreparedBallot> = new Map();
  #preparedBytes = 0;
  #counter = 0;

  /**
   * `id` is drawn at random below `PROPOSER_ID_LIMIT` at every boot. A `preparedBytesMax` of zero
   * disables the cache.
   */
  constructor(id: number, preparedBytesMax: number) {
    assert(id >= 0 && id < PROPOSER_ID_LIMIT, "proposer {}", id);
    this.#id = id;
    this.#preparedBytesMax = preparedBytesMax;
  }

  /**
   * Returns a ballot above all seen so far, or undefined if the counter is exhausted, which only a
   * forged message can cause.
   */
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
    // Evict the oldest entries first. The new entry fits on its own.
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
   * Drops a prepared ballot below an acceptor's promise. It would be rejected, and its low counter
   * could make the change appear older than the evicted history, with an unknown outcome.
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
