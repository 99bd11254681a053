/**
 * One operation of a simulated client, from its first attempt to its completion.
 *
 *     attempt ──▶ succeeded ─────────────────────────▶ ok
 *      ▲    └───▶ failed ── not retryable ───────────▶ fail · info
 *      └ backoff ◀─ retryable
 *
 * The client library's retry policy decides whether and when to retry. A node that is down, crashes
 * or does not respond counts as an ordinary failure.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { RatioBudget } from "../../core/base/ratio-budget.ts";
import type { AtomicBatch } from "../../core/protocol/atomic-batch.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { CallOutcome } from "../../core/retry/call-outcome.ts";
import { Retries } from "../../core/retry/retries.ts";
import type { Throttle } from "../../core/retry/throttle.ts";
import type { RecordedEntry } from "./history.ts";

/** The client that issued an operation. A closed client does not retry. */
export interface ClientState {
  readonly name: string;
  readonly isClosed: boolean;
  readonly retryBudget: RatioBudget;
  /** Undefined if the client bypasses throttling. */
  readonly throttle: Throttle | undefined;
}

/**
 * The atomic batch that carries the write of an update. The history records it as the put or delete
 * that it amounts to, so that all checkers apply.
 */
export interface UpdateRequest {
  readonly batch: AtomicBatch;
  readonly expectedValues: readonly string[];
}

/** A handle to a client operation. It is filled in when the operation ends. */
export class ClientOperation {
  /** The client that issued the operation. */
  readonly client: ClientState;
  /** The history entry, which holds the status and any returned values. */
  readonly entry: RecordedEntry;
  /** The retry state. */
  readonly retries: Retries;
  /** The final outcome, or undefined while the operation is open. */
  outcome: CallOutcome | undefined = undefined;
  /**
   * Called once when the operation ends. It may run inside a node, so it must only schedule work.
   */
  onDone: (() => void) | undefined = undefined;

  constructor(
    client: ClientState,
    entry: RecordedEntry,
    request: ClientRequest,
    retriesMax: number | undefined,
  ) {
    this.client = client;
    this.entry = entry;
    const { timeoutMs } = request;
    const deadlineAt = timeoutMs === 0 ? Infinity : entry.invokedAt + timeoutMs;
    this.retries = new Retries(
      request,
      retriesMax,
      deadlineAt,
      client.retryBudget,
      entry.invokedAt,
    );
    client.retryBudget.deposit();
  }

  /** The context to pass to a later write. It is empty if the response had none. */
  get context(): Uint8Array {
    return this.outcome?.context ?? EMPTY_BYTES;
  }

  /** True once the operation has ended, successfully or not. */
  get isDone(): boolean {
    return this.entry.status !== "open";
  }
}
