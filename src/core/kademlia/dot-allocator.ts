/**
 * Allocates dots for this node's overlay writes. Issuing a dot twice would lose a write.
 *
 * Unlike in a cluster, the writer need not store the record, so it cannot rely on a local copy. A
 * key's counter continues only while this process has its last dot cached. After a cache miss, or
 * if the record contains a later dot, the allocator starts an unused epoch.
 *
 * An epoch here is an actor epoch, not a layout epoch. The counter starts at 1 in each.
 */
import type { ActorId } from "../model/causality/actor.ts";
import type { CausalContext } from "../model/causality/context.ts";
import { highestDotOf } from "../model/causality/context.ts";
import type { OverlayId } from "./overlay-id.ts";

/** Supplies epochs that this actor has never used. `EpochLease` implements it. */
export interface EpochSource {
  take(): number | undefined;
}

export interface OverlayDot {
  readonly epoch: number;
  readonly n: number;
}

const CACHE_ENTRIES_MAX = 4_096;

export class DotAllocator {
  readonly identity: ActorId;
  readonly #epochs: EpochSource;
  readonly #last: Map<OverlayId, OverlayDot> = new Map();

  constructor(identity: ActorId, epochs: EpochSource) {
    this.identity = identity;
    this.#epochs = epochs;
  }

  /** Returns the next dot for a key, or undefined if the epochs are exhausted. */
  next(keyId: OverlayId, seen: CausalContext): OverlayDot | undefined {
    const last = this.#last.get(keyId);
    const known = highestDotOf(seen, this.identity);
    const dot = last === undefined || isAhead(known, last) ? this.#first() : increment(last);
    if (dot === undefined) return undefined;
    this.#last.delete(keyId);
    this.#last.set(keyId, dot);
    if (this.#last.size > CACHE_ENTRIES_MAX) this.#last.delete(this.#last.keys().next().value!);
    return dot;
  }

  #first(): OverlayDot | undefined {
    const epoch = this.#epochs.take();
    return epoch === undefined ? undefined : { epoch, n: 1 };
  }
}

function increment({ epoch, n }: OverlayDot): OverlayDot {
  return { epoch, n: n + 1 };
}

function isAhead(known: OverlayDot | undefined, last: OverlayDot): boolean {
  if (known === undefined) return false;
  return known.epoch !== last.epoch ? known.epoch > last.epoch : known.n > last.n;
}
