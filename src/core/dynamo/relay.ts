/**
 * Sends a write to the replicas of other regions, so that it crosses each link once.
 *
 *     coordinator ══ write-relay ══▶ relay ──▶ the other replicas of its region
 *          ▲                           │                  │
 *          └──────── write-ack ────────┴──────────────────┘
 *
 * The relay is one of the replicas, and keeps no state. Each replica acknowledges to the
 * coordinator, which resends the write or stores a hint if the relay fails (see `write-sender.ts`).
 */
import type { NodeId } from "../model/node-id.ts";
import { type WriteMessage, writeRelay } from "../protocol/messages.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";

/**
 * Sends the write to the connected replicas of one region, which are in the bitmask `targets`.
 * Returns the bit of the relay, or 0 if none is needed.
 */
export function relayWrite(
  { self, effects, liveness }: CoordinatorEnv,
  replicas: readonly NodeId[],
  targets: number,
  message: WriteMessage,
): number {
  const nodes = replicas.filter((_, replica) => (targets & (1 << replica)) !== 0);
  if (nodes.length === 0) return 0;
  // The writes of a key keep their order while they use the same relay.
  const relay =
    nodes.find((node) => liveness.isResponsive(node)) ??
    nodes.reduce((one, other) => (liveness.cost(other) < liveness.cost(one) ? other : one));
  for (const node of nodes) liveness.onRequestSent(node);
  const others = nodes.filter((node) => node !== relay).sort();
  effects.send(relay, others.length === 0 ? message : writeRelay(self, others, [message]));
  return others.length === 0 ? 0 : 1 << replicas.indexOf(relay);
}
