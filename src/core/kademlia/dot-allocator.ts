/**
 * The dots of this node's own writes. A dot that is handed out twice loses a write, as everywhere
 * (see `replica/replica.ts`), and here the rule is simpler, since whoever writes need not be among
 * those who hold: numbers go on only where this process remembers the last one. Whatever it does
 * not remember, or of which a record knows more than it does, goes on in an epoch that nobody has
 * seen.
 */
import type { ActorId } from "../model/causality/actor.ts";
import type { CausalContext } from "../model/causality/context.ts";
import { highestDotOf } from "../model/causality/context.ts";
import type { OverlayId } from "./overlay-id.ts";

/** Epochs that this identity has never used: `EpochLease` of the replica room is one. */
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

  /** Undefined when no epoch is left. */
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
