/**
 * The outputs of a node. The core performs no I/O; it calls these methods instead.
 *
 * An implementation only records each call. It returns nothing, does not block, and never calls
 * back into the node. The server turns the calls into network and disk I/O, and the simulator turns
 * them into scheduled events.
 */
import type { NodeId } from "../model/node-id.ts";
import type { RowWrite } from "../storage/engine.ts";
import type { ReplicationEvent } from "./events.ts";
import type { ReplicationMessage } from "./messages.ts";
import type { Outcome } from "./outcomes.ts";
import type { RequestTiming } from "./request-timing.ts";

/** `M` and `E` are the messages and events that the calling subsystem may send and emit. */
export interface Effects<M = ReplicationMessage, E = ReplicationEvent> {
  /**
   * Sends a message on a best-effort basis: it may be lost, duplicated, reordered or delayed. Set
   * `isLowPriority` if no client is waiting for it, so that client traffic can overtake it.
   */
  send(to: NodeId, message: M, isLowPriority?: boolean): void;
  /**
   * Writes rows, which are visible to reads immediately. The host calls `Node.completed` with the
   * token once all of them are durable. Returns false if there is no space. Nothing changes in that
   * case, and the token completes as `full`. Tokens come from `Completions`.
   */
  persist(writes: readonly RowWrite[], token: number): boolean;
  /** Responds to a client request. It is called exactly once per request. */
  reply(request: number, outcome: Outcome, timing: RequestTiming): void;
  /**
   * Connects to an address, optionally expecting a specific member there. A `located` message
   * reports the node that was found. The attempt may fail silently, and the caller then retries.
   */
  contact(address: string, member: NodeId | undefined): void;
  /**
   * Reports an event. Logs, metrics, simulator traces and test assertions are derived from events.
   */
  emit(event: E): void;
}
