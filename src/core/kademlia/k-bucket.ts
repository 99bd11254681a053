/**
 * A k-bucket: up to k contacts that share the same number of leading bits with the local id, and a
 * cache of replacements.
 *
 *     n12 ● seen 2 s ago          ● n40, n7            replacements: seen while the bucket
 *     n3  ● seen 9 min ago                             was full; the newest is tried first
 *     n99 ○ stale         ◀────────────────────────── the next responder takes this slot
 *
 * Live contacts are never displaced. Nodes with a long uptime are likely to stay up, and a flood of
 * new nodes cannot flush them out. A slot becomes available only after two consecutive timeouts,
 * the second being a confirming ping. The stale contact then stays until its slot is needed, so
 * that a partitioned node does not lose all its contacts.
 */
import type { Instant } from "../base/instant.ts";
import type { Contact } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";

const STALE_AFTER_FAILURES = 2;
const REPLACEMENTS_MAX = 8;

export interface RoutingEntry {
  contact: Contact;
  /** When a message from the contact last arrived. */
  lastSeenAt: Instant;
  /** When the contact was last pinged or seen. The contact with the oldest value is pinged next. */
  lastTriedAt: Instant;
  /** Consecutive timeouts since the contact was last seen. */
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

  /** Records a reply from a node. Returns true if the node was newly added. */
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

  /** Returns whether this new node would be added if it responded. */
  hasCapacityFor(contact: Contact): boolean {
    const slot = this.#slotFor(contact);
    return slot !== undefined && slot < this.#sizeMax;
  }

  /** Removes and returns the most recently seen replacement. */
  takeReplacement(): Contact | undefined {
    return this.#replacements.pop();
  }

  remove(id: OverlayId): void {
    const index = this.#entries.findIndex(({ contact }) => contact.id === id);
    if (index >= 0) this.#entries.splice(index, 1);
  }

  /** Remembers a node for when a slot becomes available. It is pinged before it is added. */
  addReplacement(contact: Contact): void {
    this.#replacements = this.#replacements
      .filter(({ id }) => id !== contact.id)
      .slice(1 - REPLACEMENTS_MAX);
    this.#replacements.push(contact);
  }

  /**
   * Returns the slot index, the bucket size if it is full, or undefined if the subnet limit is
   * reached.
   */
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

const IPV4 = /^(\d+\.\d+\.\d+)\.\d+(?::\d+)?$/;
const PORT = /:\d+$/;
const IPV6_GROUPS = 3;

/**
 * Returns the subnet of an address. Node ids are cheap to create and addresses are not, so a
 * bucket can limit its contacts per subnet.
 *
 *     10.1.2.3:7400              10.1.2           IPv4: /24
 *     [2001:db8:7:1::5]:7400     2001:db8:7       IPv6: /48
 *     db1.example.org:7400       db1.example.org
 */
export function subnetOf(address: string): string {
  const ipv4 = IPV4.exec(address)?.[1];
  if (ipv4 !== undefined) return ipv4;
  if (!address.startsWith("[")) return address.replace(PORT, "");
  // "::" replaces one or more zero groups, so only the groups before it identify the network.
  const [before = ""] = address.slice(1).split("::");
  return before.split(":").slice(0, IPV6_GROUPS).join(":");
}
