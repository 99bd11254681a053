/**
 * Queues page requests, and serves one at a time when the background scheduler allows it.
 *
 * A receiver is often a new node without clients, so it would request pages as fast as it can. The
 * senders serve clients in the meantime, so they set the pace.
 */
import type { BackgroundJob } from "../../base/background-scheduler.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { TransferPageRequest } from "./messages.ts";

export interface PageQueueDeps {
  readonly job: Pick<BackgroundJob, "readyAt">;
  /** Sends a page and charges it to the job. */
  readonly sendPage: (now: Instant, to: NodeId, request: TransferPageRequest) => void;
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

  constructor(deps: PageQueueDeps) {
    this.#deps = deps;
  }

  get nextDeadline(): Instant {
    return this.#waiting.size === 0 ? Number.POSITIVE_INFINITY : this.#deps.job.readyAt;
  }

  enqueue(now: Instant, from: NodeId, request: TransferPageRequest): void {
    const name = `${request.id} ${from}`;
    if (this.#waiting.size >= WAITING_MAX && !this.#waiting.has(name)) return;
    this.#waiting.set(name, { from, request });
    this.advance(now);
  }

  advance(now: Instant): void {
    if (now < this.#deps.job.readyAt) return;
    for (const [name, { from, request }] of this.#waiting) {
      this.#waiting.delete(name);
      return this.#deps.sendPage(now, from, request);
    }
  }
}
