/**
 * One simulated process with nothing in it but an overlay. Each life is a node of its own: it comes
 * back at the same address, under another name and without what it held.
 */
import type { Instant } from "../../../core/base/instant.ts";
import type { Contact } from "../../../core/kademlia/messages.ts";
import { placeOfNode } from "../../../core/kademlia/overlay-id.ts";
import type { Overlay } from "../../../core/kademlia/overlay.ts";
import { nodeId } from "../../../core/model/ring/node-id.ts";

export class OverlayProcess {
  readonly index: number;
  readonly isClient: boolean;
  life = 0;
  isUp = false;
  upSince: Instant = 0;
  /** Of the present life, or the last one. */
  contact: Contact;
  wakeAt: Instant = Number.POSITIVE_INFINITY;
  #overlay: Overlay | undefined = undefined;

  constructor(index: number, isClient: boolean) {
    this.index = index;
    this.isClient = isClient;
    this.contact = this.#contactOf(0);
  }

  get overlay(): Overlay {
    return this.#overlay!;
  }

  begin(now: Instant, make: (contact: Contact) => Overlay): void {
    this.life++;
    this.contact = this.#contactOf(this.life);
    this.isUp = true;
    this.upSince = now;
    this.wakeAt = Number.POSITIVE_INFINITY;
    this.#overlay = make(this.contact);
  }

  #contactOf(life: number): Contact {
    const node = nodeId(`n${this.index}-${life}`);
    const subnet = `${(this.index >> 8) & 255}.${this.index & 255}`;
    return { id: placeOfNode(node), node, address: this.isClient ? "" : `10.${subnet}.1:7400` };
  }
}
