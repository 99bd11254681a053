/**
 * The contacts that share so many bits with this node: at most k, and those in waiting.
 *
 *     n12 ● heard 2 s ago         ● n40, n7            waiting: they answered once, and there
 *     n3  ● heard 9 min ago                            was no room; the newest is tried first
 *     n99 ○ silent        ◀────────────────────────── whoever answers next takes this place
 *
 * Who is old and alive stays: nodes that were up for long are likely to stay up, and a flood of new
 * ones cannot wash them out. A place becomes free only when its holder left two questions in a row
 * unanswered (the second is the ping that makes sure). Even then it is kept until somebody wants
 * it: a node that is itself cut off would else forget everybody.
 */
import type { Instant } from "../base/instant.ts";
import type { Contact } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import { subnetOf } from "./subnet.ts";

const FAILURES_OF_THE_SILENT = 2;
const WAITING_MAX = 8;

export interface Acquaintance {
  contact: Contact;
  /** The last sign of life. */
  heardAt: Instant;
  /** The last question or sign of life: who was left alone for longest is pinged next. */
  triedAt: Instant;
  /** Questions that went unanswered since. */
  failures: number;
}

export function isSilent({ failures }: Acquaintance): boolean {
  return failures >= FAILURES_OF_THE_SILENT;
}

export class Bucket {
  readonly #sizeMax: number;
  readonly #subnetMax: number;
  readonly #held: Acquaintance[] = [];
  #waiting: Contact[] = [];

  constructor(sizeMax: number, subnetMax: number) {
    this.#sizeMax = sizeMax;
    this.#subnetMax = subnetMax;
  }

  get held(): readonly Acquaintance[] {
    return this.#held;
  }

  get waiting(): readonly Contact[] {
    return this.#waiting;
  }

  get(id: OverlayId): Acquaintance | undefined {
    for (const acquaintance of this.#held) if (acquaintance.contact.id === id) return acquaintance;
    return undefined;
  }

  /** Somebody answered; true when it was not held, and now is. */
  admit(now: Instant, contact: Contact): boolean {
    const known = this.get(contact.id);
    if (known !== undefined) {
      Object.assign(known, { contact, heardAt: now, triedAt: now, failures: 0 });
      return false;
    }
    const place = this.#placeFor(contact);
    if (place === undefined) return false;
    if (place === this.#sizeMax) {
      this.wait(contact);
      return false;
    }
    this.#held[place] = { contact, heardAt: now, triedAt: now, failures: 0 };
    this.#waiting = this.#waiting.filter(({ id }) => id !== contact.id);
    return true;
  }

  /** Whether somebody new would be held, did it answer. */
  hasRoomFor(contact: Contact): boolean {
    const place = this.#placeFor(contact);
    return place !== undefined && place < this.#sizeMax;
  }

  /** Whoever waits and was heard last; it waits no more. */
  takeWaiting(): Contact | undefined {
    return this.#waiting.pop();
  }

  remove(id: OverlayId): void {
    const index = this.#held.findIndex(({ contact }) => contact.id === id);
    if (index >= 0) this.#held.splice(index, 1);
  }

  /** There may be room later. Whoever waits is asked before it is believed. */
  wait(contact: Contact): void {
    this.#waiting = this.#waiting.filter(({ id }) => id !== contact.id).slice(1 - WAITING_MAX);
    this.#waiting.push(contact);
  }

  /** Undefined when its subnet has its share; the size when there is no room. */
  #placeFor(contact: Contact): number | undefined {
    if (this.#subnetMax < this.#sizeMax && this.#isSubnetFull(contact)) return undefined;
    if (this.#held.length < this.#sizeMax) return this.#held.length;
    const silentAt = this.#held.findIndex(isSilent);
    return silentAt >= 0 ? silentAt : this.#sizeMax;
  }

  #isSubnetFull({ address }: Contact): boolean {
    const subnet = subnetOf(address);
    let neighbours = 0;
    for (const acquaintance of this.#held) {
      if (isSilent(acquaintance)) continue;
      if (subnetOf(acquaintance.contact.address) === subnet) neighbours++;
    }
    return neighbours >= this.#subnetMax;
  }
}
