/**
 * What the parts of an overlay share: one table of contacts, one wheel of deadlines, the doors out.
 */
import type { Random } from "../base/random.ts";
import type { DeadlineWheel } from "../base/deadlines.ts";
import type { KademliaEvent } from "./events.ts";
import type { Contact, KademliaMessage } from "./messages.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import type { OverlayOutcome } from "./overlay-outcomes.ts";
import type { RoutingTable } from "./routing-table.ts";

/** Somebody to be asked: a contact, or whoever is found at an address. */
export type OverlayDestination = Contact | { readonly node: undefined; readonly address: string };

/** The doors out: they record, return nothing, and never call back in. */
export interface OverlayEffects {
  /** Best effort. A node that is named and is not the one at that address hears nothing. */
  send(to: OverlayDestination, message: KademliaMessage): void;
  /** Exactly once for each request. */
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

/** A client asks and is never asked: it is in no table and holds no record. */
export function isClient({ self }: KademliaEnv): boolean {
  return self.address === "";
}
