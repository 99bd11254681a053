/**
 * Pages of rows that others have asked this node for, given one after the other.
 *
 *     ask, ask, ask ──▶ page ─ rest ─ page ─ rest ─ page      longer rests while clients wait
 *
 * Who is filled is often new and has no clients yet, so it would ask as fast as it can read. Those
 * that it asks serve everybody meanwhile: it is they who know how much time there is.
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RowsAsk } from "./messages.ts";

export interface PageQueueSetup {
  readonly pauseMs: number;
  /** Of the usual pace, what there is time for. */
  readonly share: (now: Instant) => number;
  /** Answers for how many pages that counts. */
  readonly give: (to: NodeId, ask: RowsAsk) => number;
}

interface Asked {
  readonly from: NodeId;
  readonly ask: RowsAsk;
}

/** Whoever finds no place asks again. */
const WAITING_MAX = 1_024;

export class PageQueue {
  readonly #setup: PageQueueSetup;
  /** By who asked and for what: the same question once, as it was asked last. */
  readonly #waiting: Map<string, Asked> = new Map();
  #restsUntil: Instant = Number.NEGATIVE_INFINITY;

  constructor(setup: PageQueueSetup) {
    this.#setup = setup;
  }

  get nextDeadline(): Instant {
    return this.#waiting.size === 0 ? Number.POSITIVE_INFINITY : this.#restsUntil;
  }

  ask(now: Instant, from: NodeId, ask: RowsAsk): void {
    const name = `${ask.id} ${from}`;
    if (this.#waiting.size >= WAITING_MAX && !this.#waiting.has(name)) return;
    this.#waiting.set(name, { from, ask });
    this.advance(now);
  }

  advance(now: Instant): void {
    if (now < this.#restsUntil) return;
    for (const [name, { from, ask }] of this.#waiting) {
      const { pauseMs, share, give } = this.#setup;
      this.#waiting.delete(name);
      this.#restsUntil = now + (give(from, ask) * pauseMs) / share(now);
      return;
    }
  }
}
