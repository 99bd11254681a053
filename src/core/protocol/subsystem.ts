/**
 * The events in the life of a node that concern several subsystems. The node calls each hook on the
 * subsystems that have it, in the order of `Subsystems.hooks`.
 */
import type { Instant } from "../base/instant.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import type { Hello } from "./messages.ts";

export type MessageHandler<M> = (now: Instant, from: NodeId, message: M) => void;

/** A subsystem that receives messages has such a table, named `handlers`. `Node` joins them. */
export type MessageHandlers<M extends { readonly kind: string }> = {
  readonly [Each in M as Each["kind"]]: MessageHandler<Each>;
};

export interface Subsystem {
  /** Starts the background work. The other hooks may be called earlier. */
  start?(now: Instant): void;
  /** A new layout is durable and takes effect. This is not called for the first layout. */
  onLayout?(now: Instant, layout: Layout, before: Layout): void;
  /** A connection to the peer has opened, or has replaced another one. `onPeerUp` follows. */
  onConnected?(now: Instant, peer: NodeId, hello: Hello): void;
  /** The peer has connected, or the failure detector no longer considers it dead or left. */
  onPeerUp?(now: Instant, peer: NodeId): void;
  /** The peer has disconnected, or the failure detector has declared it dead. */
  onPeerLost?(now: Instant, peer: NodeId): void;
  /** A full disk has rejected a write of the replica's rows. */
  onWriteRejected?(now: Instant): void;
}
