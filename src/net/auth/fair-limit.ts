/**
 * A limited number of permits, such as connections or feeds, that one token cannot monopolize.
 *
 * Any owner may take every free permit. When none is free, the owner with the most permits loses
 * its oldest one to an owner with at least two fewer. Under contention, the shares thus become
 * equal.
 */

/** The name of a token. Clients without one share `undefined`, or are identified by an object. */
export type PermitOwner = string | object | undefined;

export class FairLimit<Holder> implements Iterable<Holder> {
  readonly #limit: number | (() => number);
  readonly #evict: (holder: Holder) => void;
  readonly #owners: Map<Holder, PermitOwner> = new Map();
  readonly #byOwner: Map<PermitOwner, Set<Holder>> = new Map();

  /**
   * `limit` is a function if it can change. A lower limit takes no permit away. `evict` is called
   * for a holder that has just lost its permit.
   */
  constructor(limit: number | (() => number), evict: (holder: Holder) => void) {
    this.#limit = limit;
    this.#evict = evict;
  }

  get size(): number {
    return this.#owners.size;
  }

  /** Returns whether the owner may `add` a holder, after evicting another if necessary. */
  tryReserve(owner: PermitOwner): boolean {
    if (this.size < (typeof this.#limit === "number" ? this.#limit : this.#limit())) return true;
    let largest: ReadonlySet<Holder> = new Set();
    for (const holders of this.#byOwner.values()) {
      if (holders.size > largest.size) largest = holders;
    }
    if (largest.size < (this.#byOwner.get(owner)?.size ?? 0) + 2) return false;
    const oldest = largest.values().next().value!;
    this.delete(oldest);
    this.#evict(oldest);
    return true;
  }

  add(owner: PermitOwner, holder: Holder): void {
    this.#owners.set(holder, owner);
    this.#byOwner.set(owner, (this.#byOwner.get(owner) ?? new Set<Holder>()).add(holder));
  }

  /** Returns false if the holder has no permit. */
  delete(holder: Holder): boolean {
    const owner = this.#owners.get(holder);
    if (!this.#owners.delete(holder)) return false;
    const holders = this.#byOwner.get(owner)!;
    holders.delete(holder);
    if (holders.size === 0) this.#byOwner.delete(owner);
    return true;
  }

  /** Iterates from the oldest holder to the newest. */
  [Symbol.iterator](): Iterator<Holder> {
    return this.#owners.keys();
  }
}
