/** The state that the overlay's components share: the routing table, deadlines and effects. */
import type { Random } from "../base/random.ts";
import type { DeadlineWheel } from "../base/deadlines.ts";
import type { KademliaEvent } from "./events.ts";
import type { Contact, KademliaMessage } from "./messages.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import type { OverlayOutcome } from "./overlay-outcomes.ts";
import type { RoutingTable } from "./routing-table.ts";

/** The recipient of a message: a contact, or an address whose node id is not known yet. */
export type OverlayDestination = Contact | { readonly node: undefined; readonly address: string };

/**
 * The overlay's outputs. An implementation records each call and never calls back into the overlay.
 */
export interface OverlayEffects {
  /**
   * Best effort. The message is dropped if the node at the address is not the one named. For a
   * reply, `to` is the `sender` object of the request, by which a host can find its connection.
   */
  send(to: OverlayDestination, message: KademliaMessage): void;
  /** Called exactly once per request. */
  reply(request: number, outcome: OverlayOutcome): void;
  emit(event: KademliaEvent): void;
}

export interface KademliaEnv {
  readonly config: OverlayConfig;
  readonly random: Random;
  readonly effects: OverlayEffects;
  readonly deadlines: DeadlineWheel;
  readonly self: Contact;
  readonly table: RoutingTable;
}

/** A client only sends requests. It appears in no routing table and stores no records. */
export function isClient({ self }: KademliaEnv): boolean {
  return self.address === "";
}
