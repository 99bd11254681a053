/**
 * Issues the ballots for one boot of a node, and never uses a ballot twice.
 *
 * It also records prepared ballots. An accept carries a promise for the proposer's next ballot, so
 * its next change of that register takes one round, not two.
 *
 *     accept 5, next 6 ─ majority ─▶ 6 usable ─ taken ─▶ accept 6, next 7 ─ majority ─▶ 7 usable …
 *                                                   └─ no majority: dropped, prepare again
 *
 * A prepared ballot is valid for a single accept. If it were kept after a failed round, it could be
 * used for a different value, and two values under one ballot can lose an acknowledged write.
 *
 * The node's own acceptor state holds the promised ballot and the value. The proposer only records
 * that a majority made the same promise, which takes four bytes and no key.
 */
import { assert } from "../../base/assert.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import { COUNTER_MAX, isHigherBallot, PROPOSER_ID_LIMIT } from "../../protocol/ballot.ts";
import type { AcceptorState } from "./acceptor-state.ts";

/** The number of consecutive counters that share an array. */
const BLOCK_COUNTERS = 1_024;

export class Proposer {
  readonly #id: number;
  readonly #blocksMax: number;
  /** For each counter, one more than the epoch in which it is prepared, or 0 if it is not. */
  readonly #blocks: Map<number, Uint32Array> = new Map();
  #counter = 0;

  /**
   * `id` is drawn at random below `PROPOSER_ID_LIMIT` at every boot. Prepared ballots are recorded
   * for about the last `preparedMax` counters.
   */
  constructor(id: number, preparedMax: number) {
    assert(id >= 0 && id < PROPOSER_ID_LIMIT, "proposer {}", id);
    this.#id = id;
    this.#blocksMax = Math.ceil(preparedMax / BLOCK_COUNTERS);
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

  /** Records that a majority promised this ballot in this epoch, along with an accepted value. */
  storePrepared({ counter }: Ballot, epoch: number): void {
    const index = Math.floor(counter / BLOCK_COUNTERS);
    let block = this.#blocks.get(index);
    if (block === undefined) this.#blocks.set(index, (block = new Uint32Array(BLOCK_COUNTERS)));
    block[counter % BLOCK_COUNTERS] = epoch + 1;
    if (this.#blocks.size <= this.#blocksMax) return;
    const [oldest] = this.#blocks.keys();
    this.#blocks.delete(oldest!);
  }

  /**
   * Returns whether the promise in an acceptor's state is a prepared ballot, and uses it up. Only
   * one accept ever carried that promise, so the state holds the value that a majority accepted.
   */
  takePrepared({ promise, accepted }: AcceptorState, epoch: number): boolean {
    if (promise.proposer !== this.#id || !isHigherBallot(promise, accepted)) return false;
    const block = this.#blocks.get(Math.floor(promise.counter / BLOCK_COUNTERS));
    if (block?.[promise.counter % BLOCK_COUNTERS] !== epoch + 1) return false;
    block[promise.counter % BLOCK_COUNTERS] = 0;
    return true;
  }
}
