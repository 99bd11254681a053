/**
 * Actors, which issue dots (version identifiers). An actor is the identity of a node's data plus an
 * epoch.
 *
 * The identity is 64 random bits. It is generated when the data directory is created, and again
 * whenever the node cannot prove that it still has everything it stored. It is not the node id: a
 * node that loses its disk keeps its id and its place in the layout, but must never issue the same
 * dot twice. The epoch is chosen per key from a leased counter (`epoch-lease.ts`), so that a dot is
 * not reused even if the node loses the record of a single key.
 *
 * The two halves of the identity are signed 32-bit integers, which V8 keeps unboxed. The order of
 * actors has no meaning, but it must be total because records have a canonical encoding.
 */
export interface ActorId {
  readonly high: number;
  readonly low: number;
}

export interface Actor extends ActorId {
  readonly epoch: number;
}

/** Epochs fit in 48 bits. */
export const EPOCH_MAX: number = 2 ** 48 - 1;

export function compareActors(left: Actor, right: Actor): number {
  if (left.high !== right.high) return left.high < right.high ? -1 : 1;
  if (left.low !== right.low) return left.low < right.low ? -1 : 1;
  return left.epoch === right.epoch ? 0 : left.epoch < right.epoch ? -1 : 1;
}

export function sameIdentity(left: ActorId, right: ActorId): boolean {
  return left.high === right.high && left.low === right.low;
}

export function formatActorId({ high, low }: ActorId): string {
  const half = (value: number): string => (value >>> 0).toString(16).padStart(8, "0");
  return half(high) + half(low);
}

export function formatActor(actor: Actor): string {
  return `${formatActorId(actor)}/${actor.epoch}`;
}
