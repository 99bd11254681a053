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
import type { TransferPageRequest } from "./messages.ts";

export interface PageQueueDeps {
  readonly pauseMs: number;
  /** Of the usual pace, what there is time for. */
  readonly rateFactor: (now: Instant) => number;
  /** Answers for how many pages that counts. */
  readonly sendPage: (to: NodeId, request: TransferPageRequest) => number;
}

interface QueuedRequest {
  readonly from: NodeId;
  readonly request: TransferPageRequest;
}

/** Whoever finds no place asks again. */
const WAITING_MAX = 1_024;

export class PageQueue {
  readonly #deps: PageQueueDeps;
  /** By who asked and for what: the same question once, as it was asked last. */
  readonly #waiting: Map<string, QueuedRequest> = new Map();
  #throttledUntil: Instant = Number.NEGATIVE_INFINITY;

  constructor(deps: PageQueueDeps) {
    this.#deps = deps;
  }

  get nextDeadline(): Instant {
    return this.#waiting.size === 0 ? Number.POSITIVE_INFINITY : this.#throttledUntil;
  }

  enqueue(now: Instant, from: NodeId, enqueue: TransferPageRequest): void {
    const name = `${enqueue.id} ${from}`;
    if (this.#waiting.size >= WAITING_MAX && !this.#waiting.has(name)) return;
    this.#waiting.set(name, { from, request: enqueue });
    this.advance(now);
  }

  advance(now: Instant): void {
    if (now < this.#throttledUntil) return;
    for (const [name, { from, request: enqueue }] of this.#waiting) {
      const { pauseMs, rateFactor, sendPage } = this.#deps;
      this.#waiting.delete(name);
      this.#throttledUntil = now + (sendPage(from, enqueue) * pauseMs) / rateFactor(now);
      return;
    }
  }
}
