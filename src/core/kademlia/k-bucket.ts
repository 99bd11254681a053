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

const STALE_AFTER_FAILURES = 2;
const REPLACEMENTS_MAX = 8;

export interface RoutingEntry {
  contact: Contact;
  /** The last sign of life. */
  lastSeenAt: Instant;
  /** The last question or sign of life: who was left alone for longest is pinged next. */
  lastTriedAt: Instant;
  /** Questions that went unanswered since. */
  failures: number;
}

export function isStale({ failures }: RoutingEntry): boolean {
  return failures >= STALE_AFTER_FAILURES;
}

export class KBucket {
  readonly #sizeMax: number;
  readonly #subnetMax: number;
  readonly #entries: RoutingEntry[] = [];
  #replacements: Contact[] = [];

  constructor(sizeMax: number, subnetMax: number) {
    this.#sizeMax = sizeMax;
    this.#subnetMax = subnetMax;
  }

  get entries(): readonly RoutingEntry[] {
    return this.#entries;
  }

  get replacements(): readonly Contact[] {
    return this.#replacements;
  }

  get(id: OverlayId): RoutingEntry | undefined {
    for (const entry of this.#entries) if (entry.contact.id === id) return entry;
    return undefined;
  }

  /** Somebody answered; true when it was not held, and now is. */
  admit(now: Instant, contact: Contact): boolean {
    const known = this.get(contact.id);
    if (known !== undefined) {
      Object.assign(known, { contact, lastSeenAt: now, lastTriedAt: now, failures: 0 });
      return false;
    }
    const slot = this.#slotFor(contact);
    if (slot === undefined) return false;
    if (slot === this.#sizeMax) {
      this.addReplacement(contact);
      return false;
    }
    this.#entries[slot] = { contact, lastSeenAt: now, lastTriedAt: now, failures: 0 };
    this.#replacements = this.#replacements.filter(({ id }) => id !== contact.id);
    return true;
  }

  /** Whether somebody new would be held, did it answer. */
  hasCapacityFor(contact: Contact): boolean {
    const slot = this.#slotFor(contact);
    return slot !== undefined && slot < this.#sizeMax;
  }

  /** Whoever waits and was heard last; it waits no more. */
  takeReplacement(): Contact | undefined {
    return this.#replacements.pop();
  }

  remove(id: OverlayId): void {
    const index = this.#entries.findIndex(({ contact }) => contact.id === id);
    if (index >= 0) this.#entries.splice(index, 1);
  }

  /** There may be room later. Whoever waits is asked before it is believed. */
  addReplacement(contact: Contact): void {
    this.#replacements = this.#replacements
      .filter(({ id }) => id !== contact.id)
      .slice(1 - REPLACEMENTS_MAX);
    this.#replacements.push(contact);
  }

  /** Undefined when its subnet has its share; the size when there is no room. */
  #slotFor(contact: Contact): number | undefined {
    if (this.#subnetMax < this.#sizeMax && this.#isSubnetFull(contact)) return undefined;
    if (this.#entries.length < this.#sizeMax) return this.#entries.length;
    const staleIndex = this.#entries.findIndex(isStale);
    return staleIndex >= 0 ? staleIndex : this.#sizeMax;
  }

  #isSubnetFull({ address }: Contact): boolean {
    const subnet = subnetOf(address);
    let sameSubnet = 0;
    for (const entry of this.#entries) {
      if (isStale(entry)) continue;
      if (subnetOf(entry.contact.address) === subnet) sameSubnet++;
    }
    return sameSubnet >= this.#subnetMax;
  }
}

/**
 * Whose neighbour an address is. Nodes are cheap to invent and addresses are not, so an open
 * overlay lets only a few contacts of one subnet into a bucket.
 *
 *     10.1.2.3:7400              10.1.2           IPv4: /24
 *     [2001:db8:7:1::5]:7400     2001:db8:7       IPv6: /48
 *     db1.example.org:7400       db1.example.org
 */

const IPV4 = /^(\d+\.\d+\.\d+)\.\d+(?::\d+)?$/;
const PORT = /:\d+$/;
const IPV6_GROUPS = 3;

export function subnetOf(address: string): string {
  const ipv4 = IPV4.exec(address)?.[1];
  if (ipv4 !== undefined) return ipv4;
  if (!address.startsWith("[")) return address.replace(PORT, "");
  // "::" stands for at least one group of zeros, and behind it nothing says where a network ends.
  const [before = ""] = address.slice(1).split("::");
  return before.split(":").slice(0, IPV6_GROUPS).join(":");
}
