/**
 * A scope is a hash slot, or all groups of one partition. Its keys share a commit log, and every
 * range, index check and unique index stays within one. A transaction across partitions holds
 * whole scopes, in the order of their numbers. Groups come last.
 */
import type { Key } from "../keys/key.ts";
import { type Partitioner, SLOT_COUNT, slotOf } from "./slot.ts";

export const SCOPE_END: number = 2 * SLOT_COUNT;

/** Also accepts the prefix of a range. */
export function scopeOf(partitioner: Partitioner, key: Key): number {
  const partition = partitioner.groupPartitionOf(key);
  return partition === undefined ? slotOf(key) : SLOT_COUNT + partition;
}

/** Returns a slot of the scope's partition. */
export function slotOfScope(partitioner: Partitioner, scope: number): number {
  return scope < SLOT_COUNT ? scope : partitioner.firstSlotOf(scope - SLOT_COUNT);
}

export function isOneScope(partitioner: Partitioner, keys: readonly Key[]): boolean {
  let scope: number | undefined;
  for (const key of keys) {
    if (key === keys[0]) continue;
    if (scopeOf(partitioner, key) !== (scope ??= scopeOf(partitioner, keys[0]!))) return false;
  }
  return true;
}
