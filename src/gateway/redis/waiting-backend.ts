/**
 * Makes store requests wait for capacity. Redis clients do not retry, and a multi-key command that
 * fails halfway leaves some of its keys written. A request that a node rejects with OVERLOADED has
 * had no effect, so it is submitted again. Its command stays in flight meanwhile, which stops the
 * connection from reading further commands.
 */
import type { Backend, OutcomeCallback } from "../../client/request/backend.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { COLLECTION_BUSY_DETAIL } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";

/** The longest wait for a request without its own timeout. */
const WAIT_MS_MAX = 10_000;
/** The same for a collection that is loading or being cleared, which takes longer as it grows. */
const COLLECTION_WAIT_MS_MAX = 300_000;
const DELAY_MS_MIN = 2;
const DELAY_MS_MAX = 100;

export class WaitingBackend implements Backend {
  readonly #backend: Backend;
  /** Cancels a request that was rejected at least once, by the id of its first attempt. */
  readonly #cancelers: Map<number, () => void> = new Map();

  constructor(backend: Backend) {
    this.#backend = backend;
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    let firstRejectedAt: number | undefined;
    const onOutcome: OutcomeCallback = (outcome) => {
      if (outcome.kind === "failed" && outcome.code === "OVERLOADED") {
        const waitedMs = performance.now() - (firstRejectedAt ??= performance.now());
        const delayMs = Math.min(DELAY_MS_MAX, DELAY_MS_MIN + Math.random() * waitedMs);
        const isBusy = outcome.detail.includes(COLLECTION_BUSY_DETAIL);
        const waitMsMax = isBusy ? COLLECTION_WAIT_MS_MAX : WAIT_MS_MAX;
        const leftMs = Math.floor((request.timeoutMs || waitMsMax) - waitedMs - delayMs);
        if (leftMs > 0) {
          const next = request.timeoutMs === 0 ? request : { ...request, timeoutMs: leftMs };
          return this.#submitLater(id, next, delayMs, onOutcome);
        }
      }
      if (firstRejectedAt !== undefined) this.#cancelers.delete(id);
      settle(outcome);
    };
    const id = this.#backend.submit(request, onOutcome);
    return id;
  }

  cancel(id: number): void {
    this.#backend.cancel(id);
    this.#cancelers.get(id)?.();
    this.#cancelers.delete(id);
  }

  layout(): Layout {
    return this.#backend.layout();
  }

  close(): Promise<void> {
    return this.#backend.close();
  }

  #submitLater(id: number, request: ClientRequest, delayMs: number, settle: OutcomeCallback): void {
    const timer = setTimeout(() => {
      const attempt = this.#backend.submit(request, settle);
      this.#cancelers.set(id, () => this.#backend.cancel(attempt));
    }, delayMs);
    this.#cancelers.set(id, () => clearTimeout(timer));
  }
}
