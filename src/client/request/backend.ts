/**
 * The one way to what is stored, whoever stands behind it: a node in this process, sockets to nodes
 * elsewhere, or an overlay without any layout.
 *
 * A request goes in with the function that settles it. No promise is made here: the public API
 * makes one for each request of its user, and a program that wants none pays for none. Everything
 * that can go wrong with a connection arrives as an outcome; a door never throws for it.
 */
import type { CallOutcome } from "../../core/retry/call-outcome.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";

export type OutcomeCallback = (outcome: CallOutcome) => void;

export interface RequestBackend {
  /**
   * Starts a request and answers its number. `request.id` is ignored, the number is the door's own.
   * `settle` is called exactly once and never inside this call, or not at all after `cancel`; what
   * it throws is nobody's to catch.
   */
  submit(request: ClientRequest, settle: OutcomeCallback): number;
  /**
   * Forgets who waits. A write that is on its way may still take effect. An unknown number is no
   * error.
   */
  cancel(id: number): void;
  /** Waits a bounded time for open requests, then ends; whatever is still open settles. */
  close(): Promise<void>;
}

/** Into a cluster, which has a layout. */
export interface Backend extends RequestBackend {
  layout(): Layout;
}
