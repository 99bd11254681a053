/**
 * Tracks the dots that this node has issued but could not store.
 *
 *     minted ──disk full──▶ kept ──a row that covers the dot is durable──▶ removed
 *
 * Other replicas may already store such a dot, so the key's next dot must come after it even though
 * the local row lacks it. An entry lasts until any node writes the key again.
 */
import type { ActorId } from "../model/causality/actor.ts";
import { contains, type CausalContext } from "../model/causality/context.ts";
import type { Key } from "../model/keys/key.ts";

/** The epoch and counter of one of this node's dots. */
export interface LocalDot {
  readonly epoch: number;
  readonly n: number;
}

/** The maximum number of tracked keys. At the limit, no dots are issued for other keys. */
export const UNPERSISTED_MAX = 10_000;

export class UnpersistedDots {
  readonly #identity: ActorId;
  readonly #dots: Map<Key, LocalDot> = new Map();

  constructor(identity: ActorId) {
    this.#identity = identity;
  }

  /** Whether the limit is reached, so that only keys that are already tracked can get a dot. */
  get isFull(): boolean {
    return this.#dots.size >= UNPERSISTED_MAX;
  }

  get(key: Key): LocalDot | undefined {
    return this.#dots.size === 0 ? undefined : this.#dots.get(key);
  }

  /** Records the write of the key's latest dot. A stored row needs no entry unless it has one. */
  onWritten(key: Key, dot: LocalDot, isStored: boolean): void {
    if (!isStored || this.get(key) !== undefined) this.#dots.set(key, dot);
  }

  /** Returns the key's unpersisted dot if the context has it. */
  seenBy(context: CausalContext, key: Key): LocalDot | undefined {
    const dot = this.get(key);
    if (dot === undefined) return undefined;
    const actor = { ...this.#identity, epoch: dot.epoch };
    return contains(context, actor, dot.n) ? dot : undefined;
  }

  /** Removes the dot once a row that covers it is durable. A later dot of the key stays. */
  onDurable(key: Key, dot: LocalDot): void {
    if (this.get(key) === dot) this.#dots.delete(key);
  }
}
