/**
 * Paces the pages that this node sends to new owners, one at a time.
 *
 *     requests ──▶ page ─ pause ─ page ─ pause ─ page      longer pauses under client load
 *
 * A receiver is often a new node without clients, so it would request pages as fast as it can. The
 * senders serve clients in the meantime, so they set the pace.
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { TransferPageRequest } from "./messages.ts";

export interface PageQueueDeps {
  readonly pauseMs: number;
  /** The fraction of the full transfer rate that the current load allows. */
  readonly rateFactor: (now: Instant) => number;
  /** Sends a page and returns its cost, in pages. */
  readonly sendPage: (to: NodeId, request: TransferPageRequest) => number;
}

interface QueuedRequest {
  readonly from: NodeId;
  readonly request: TransferPageRequest;
}

/** Requests beyond this limit are dropped, and their senders retry. */
const WAITING_MAX = 1_024;

export class PageQueue {
  readonly #deps: PageQueueDeps;
  /** Keyed by transfer ID and sender. A repeated request replaces the queued one. */
  readonly #waiting: Map<string, QueuedRequest> = new Map();
  #throttledUntil: Instant = Number.NEGATIVE_INFINITY;

  constructor(deps: PageQueueDeps) {
    this.#deps = deps;
  }

  get nextDeadline(): Instant {
    return this.#waiting.size === 0 ? Number.POSITIVE_INFINITY : this.#throttledUntil;
  }

  enqueue(now: Instant, from: NodeId, request: TransferPageRequest): void {
    const name = `${request.id} ${from}`;
    if (this.#waiting.size >= WAITING_MAX && !this.#waiting.has(name)) return;
    this.#waiting.set(name, { from, request });
    this.advance(now);
  }

  advance(now: Instant): void {
    if (now < this.#throttledUntil) return;
    for (const [name, { from, request }] of this.#waiting) {
      const { pauseMs, rateFactor, sendPage } = this.#deps;
      this.#waiting.delete(name);
      this.#throttledUntil = now + (sendPage(from, request) * pauseMs) / rateFactor(now);
      return;
    }
  }
}
