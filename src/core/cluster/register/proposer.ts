/** Issues the ballots for one boot of a node, and never uses a ballot twice. */
import { assert } from "../../base/assert.ts";
import type { Ballot } from "../../protocol/ballot.ts";
import { COUNTER_MAX, PROPOSER_ID_LIMIT } from "../../protocol/ballot.ts";

export class Proposer {
  readonly #id: number;
  #counter = 0;

  /** `id` is drawn at random below `PROPOSER_ID_LIMIT` at every boot. */
  constructor(id: number) {
    assert(id >= 0 && id < PROPOSER_ID_LIMIT, "proposer {}", id);
    this.#id = id;
  }

  /**
   * Returns a ballot above all seen so far, or undefined if the counter is exhausted, which only a
   * forged message can cause.
   */
  next(): Ballot | undefined {
    if (this.#counter >= COUNTER_MAX) return undefined;
    // Rule P1: a ballot identifies one value, so no two rounds may share it.
    return { counter: ++this.#counter, proposer: this.#id };
  }

  onSeen(ballot: Ballot): void {
    this.#counter = Math.max(this.#counter, ballot.counter);
  }
}
