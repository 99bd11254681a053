/**
 * One operation of a client, from its first try to its end.
 *
 *     try ──▶ done ──────────────────────────────────▶ ok
 *      ▲└───▶ failed ── else ────────────────────────▶ fail · info
 *      └ wait ◀─ may be tried again
 *
 * Whether and after which wait it is tried again, the client library's own rule decides. That a
 * node was down, died or kept silent is a failure like others.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { RatioBudget } from "../../core/base/ratio-budget.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { CallOutcome } from "../../core/retry/call-outcome.ts";
import { Retries } from "../../core/retry/retries.ts";
import type { Throttle } from "../../core/retry/throttle.ts";
import type { RecordedEntry } from "./history.ts";

/** Whose operation it is. Once closed, nothing is tried again for it. */
export interface ClientState {
  readonly name: string;
  readonly isClosed: boolean;
  readonly retryBudget: RatioBudget;
  /** Undefined for who asks however often it is refused. */
  readonly throttle: Throttle | undefined;
}

/** A handle: filled in when the operation ends. */
export class ClientOperation {
  readonly client: ClientState;
  readonly entry: RecordedEntry;
  readonly retries: Retries;
  outcome: CallOutcome | undefined = undefined;
  /** Called once, when the operation ends, maybe from inside a node: it may schedule, not act. */
  onDone: (() => void) | undefined = undefined;

  constructor(
    client: ClientState,
    entry: RecordedEntry,
    request: ClientRequest,
    retriesMax: number,
  ) {
    this.client = client;
    this.entry = entry;
    const { timeoutMs } = request;
    const deadlineAt = timeoutMs === 0 ? Infinity : entry.invokedAt + timeoutMs;
    this.retries = new Retries(request, retriesMax, deadlineAt, client.retryBudget);
    client.retryBudget.deposit();
  }

  /** The context for a later write; no bytes when there was none. */
  get context(): Uint8Array {
    return this.outcome?.context ?? EMPTY_BYTES;
  }

  get isDone(): boolean {
    return this.entry.status !== "open";
  }
}
