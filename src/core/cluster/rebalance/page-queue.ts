/**
 * Queues the page requests or the pages of transfers, and handles one at a time.
 *
 * Several transfers run at once, so their messages arrive together. Handling all of them on arrival
 * would hold the event loop for several pages. After a full page, the queue therefore waits for the
 * next call of `advance`.
 *
 * Requests also wait for the background scheduler. A receiver is often a new node without clients,
 * so it would request pages as fast as it can. The senders serve clients, so they set the pace.
 */
import type { BackgroundJob } from "../../base/background-scheduler.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { PAGE_ROWS } from "./transfer-sender.ts";

export interface PageQueueDeps<Message> {
  readonly job: Pick<BackgroundJob, "readyAt">;
  /** Sends or merges a page, and returns the number of its rows. */
  readonly handle: (now: Instant, from: NodeId, message: Message) => number;
  /** Copies a message that has to wait. Required if it has views of its frame, which is reused. */
  readonly copy?: (message: Message) => Message;
}

/** Messages beyond this limit are dropped, and their transfers retry. */
const WAITING_MAX = 1_024;

export class PageQueue<Message extends { readonly id: number }> {
  readonly #deps: PageQueueDeps<Message>;
  /** Keyed by request ID and sender. A repeated message replaces the queued one. */
  readonly #waiting: Map<string, { readonly from: NodeId; readonly message: Message }> = new Map();
  #rowsSinceAdvance = 0;

  constructor(deps: PageQueueDeps<Message>) {
    this.#deps = deps;
  }

  get nextDeadline(): Instant {
    return this.#waiting.size === 0 ? Number.POSITIVE_INFINITY : this.#deps.job.readyAt;
  }

  enqueue(now: Instant, from: NodeId, message: Message): void {
    const name = `${message.id} ${from}`;
    if (this.#waiting.size >= WAITING_MAX && !this.#waiting.has(name)) return;
    this.#waiting.set(name, { from, message });
    if (this.#rowsSinceAdvance < PAGE_ROWS) this.#handleNext(now);
    const { copy } = this.#deps;
    if (copy === undefined || !this.#waiting.has(name)) return;
    this.#waiting.set(name, { from, message: copy(message) });
  }

  advance(now: Instant): void {
    this.#rowsSinceAdvance = 0;
    this.#handleNext(now);
  }

  #handleNext(now: Instant): void {
    if (now < this.#deps.job.readyAt) return;
    for (const [name, { from, message }] of this.#waiting) {
      this.#waiting.delete(name);
      this.#rowsSinceAdvance += this.#deps.handle(now, from, message);
      return;
    }
  }
}
