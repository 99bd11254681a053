/**
 * A k-bucket: up to k contacts that share the same number of leading bits with the local id, and a
 * cache of replacements.
 *
 *     n12 ● seen 2 s ago          ● n40, n7            replacements: seen while the bucket
 *     n3  ● seen 9 min ago                             was full; the newest is tried first
 *     n99 ○ stale         ◀────────────────────────── the next responder takes its place
 *
 * Live contacts are never displaced. Nodes with a long uptime are likely to stay up, and a flood of
 * new nodes cannot flush them out. A place becomes free only after two consecutive timeouts,
 * the second being a confirming ping. The stale contact then stays until its place is needed, so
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
  readonly #entries: RoutingEntry[] = [];
  #replacements: Contact[] = [];

  constructor(sizeMax: number) {
    this.#sizeMax = sizeMax;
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
    const index = this.#freeIndex();
    if (index < 0) {
      this.addReplacement(contact);
      return false;
    }
    this.#entries[index] = { contact, lastSeenAt: now, lastTriedAt: now, failures: 0 };
    this.#replacements = this.#replacements.filter(({ id }) => id !== contact.id);
    return true;
  }

  /** Whether a new node would be added if it responded. */
  get hasRoom(): boolean {
    return this.#freeIndex() >= 0;
  }

  /** Removes and returns the most recently seen replacement. */
  takeReplacement(): Contact | undefined {
    return this.#replacements.pop();
  }

  remove(id: OverlayId): void {
    const index = this.#entries.findIndex(({ contact }) => contact.id === id);
    if (index >= 0) this.#entries.splice(index, 1);
  }

  /** Remembers a node for when a place becomes free. It is pinged before it is added. */
  addReplacement(contact: Contact): void {
    this.#replacements = this.#replacements
      .filter(({ id }) => id !== contact.id)
      .slice(1 - REPLACEMENTS_MAX);
    this.#replacements.push(contact);
  }

  /** Returns the index for a new contact, or -1 if the bucket is full of live ones. */
  #freeIndex(): number {
    if (this.#entries.length < this.#sizeMax) return this.#entries.length;
    return this.#entries.findIndex(isStale);
  }
}
