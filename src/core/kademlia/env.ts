/** The state that the overlay's components share: the routing table, deadlines and effects. */
import type { DeadlineWheel } from "../base/deadlines.ts";
import type { Random } from "../base/random.ts";
import type { Contact, KademliaRequest } from "./messages.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import type { RoutingTable } from "./routing-table.ts";

/** The recipient of a request: a contact, or an address whose node id is not known yet. */
export type OverlayDestination = Contact | { readonly node: undefined; readonly address: string };

/**
 * Sends a request, and must not call back into the overlay before it returns. The request is
 * dropped if the node at the address is not the one named. The host passes `id` to `onReply`.
 */
export type SendRequest = (to: OverlayDestination, id: number, request: KademliaRequest) => void;

export interface KademliaEnv {
  readonly config: OverlayConfig;
  readonly random: Random;
  readonly send: SendRequest;
  /** Returns addresses at which the overlay can be entered. */
  readonly seeds: () => readonly string[];
  readonly deadlines: DeadlineWheel;
  readonly self: Contact;
  readonly table: RoutingTable;
}
