/**
 * The five doors out of a node.
 *
 * A sink records: it returns nothing, suspends nothing and never calls back into the node while the
 * node runs. The host turns the calls into bytes and syscalls at its own pace; the simulator turns
 * them into events.
 */
import type { NodeId } from "../model/ring/node-id.ts";
import type { RowWrite } from "../storage/engine.ts";
import type { ReplicationEvent } from "./events.ts";
import type { ReplicationMessage } from "./messages.ts";
import type { Outcome } from "./outcomes.ts";

/** `M` and `E` are the messages and events that the holder may send and emit. */
export interface Effects<M = ReplicationMessage, E = ReplicationEvent> {
  /**
   * Best effort: the message may be lost, doubled, reordered or very late. `isPatient`: no client
   * waits for it, whatever its kind, and what clients wait for may overtake it.
   */
  send(to: NodeId, message: M, isLowPriority?: boolean): void;
  /**
   * Visible to reads at once; `Node.completed` is called with the token when all of it is durable.
   */
  persist(writes: readonly RowWrite[], token: number): void;
  /** Exactly once for each request the node was given. */
  reply(request: number, outcome: Outcome): void;
  /**
   * Connect to whoever is at this address, or, when a member is named, to that one: `located` says
   * who was there. Best effort; whoever is not found is looked for again.
   */
  contact(address: string, member: NodeId | undefined): void;
  /** An observation: logs, metrics, the simulator's trace and test assertions derive from it. */
  emit(event: E): void;
}
