/**
 * How fast a node was brought partitions, the last time that it was: for the estimate of the next.
 *
 *     12  ├───────┤              8 at a time, say: the time in which any of them was on its way
 *     47     ├─────────┤         counts once, and the rest between them not at all
 *     90                    ├──┤
 */
import type { MovesStatus } from "../../core/node/status.ts";
import type { HostFact } from "./host-fact.ts";

interface Move {
  readonly startedMs: number;
  readonly endedMs: number;
  readonly bytes: number;
}

const MOVES_MAX = 64;

export class LastMoves {
  readonly #moves: Move[] = [];

  /** `nowMs`: of any clock that only goes forward. */
  onFact(fact: HostFact, nowMs: number): void {
    if (fact.kind !== "partition-filled") return;
    const { bytes, elapsedMs } = fact;
    this.#moves.push({ startedMs: nowMs - elapsedMs, endedMs: nowMs, bytes });
    if (this.#moves.length > MOVES_MAX) this.#moves.shift();
  }

  /** Nothing before the first one since the node was started. */
  status(): MovesStatus | null {
    if (this.#moves.length === 0) return null;
    let untilMs = Number.NEGATIVE_INFINITY;
    let [elapsedMs, bytes] = [0, 0];
    for (const move of this.#moves.toSorted((one, other) => one.startedMs - other.startedMs)) {
      elapsedMs += Math.max(0, move.endedMs - Math.max(untilMs, move.startedMs));
      untilMs = Math.max(untilMs, move.endedMs);
      bytes += move.bytes;
    }
    return { partitions: this.#moves.length, bytes, elapsedMs: Math.round(elapsedMs) };
  }
}
