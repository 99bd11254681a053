/** Divides an atomic batch by the scopes of its keys, in the same way on a client and on a node. */
import type { Key } from "../model/keys/key.ts";
import { isOneScope, scopeOf } from "../model/ring/scope.ts";
import type { Partitioner } from "../model/ring/slot.ts";
import {
  type AtomicBatch,
  type AtomicCheck,
  type AtomicItem,
  batchKeysOf,
} from "./atomic-batch.ts";
import { PART_BYTES_MAX } from "./cross-partition.ts";
import { batchBytes } from "./request-size.ts";

/** The checks and items of one scope, in their order. */
export interface BatchPart {
  readonly scope: number;
  readonly checks: readonly AtomicCheck[];
  readonly items: readonly AtomicItem[];
}

/** Returns the parts in the order of their scopes, or undefined if the batch is not divided. */
export function partsOf(partitioner: Partitioner, batch: AtomicBatch): BatchPart[] | undefined {
  const { checks, items, preview, claim, step } = batch;
  if (preview || claim || step || isOneScope(partitioner, batchKeysOf(batch))) return undefined;
  const parts = new Map<number, { scope: number; checks: AtomicCheck[]; items: AtomicItem[] }>();
  const partOf = (key: Key) => {
    const scope = scopeOf(partitioner, key);
    if (!parts.has(scope)) parts.set(scope, { scope, checks: [], items: [] });
    return parts.get(scope)!;
  };
  for (const check of checks) partOf(check.key).checks.push(check);
  for (const item of items) partOf(item.key).items.push(item);
  return [...parts.values()].sort((one, other) => one.scope - other.scope);
}

/**
 * Returns the key for the request of a batch, which names its home. That is the highest scope, so
 * that all transactions take their scopes in one order. Only a home may be large, so a part that
 * comes near the limit of the others is preferred.
 */
export function homeKeyOf(partitioner: Partitioner | undefined, batch: AtomicBatch): Key {
  const parts = partitioner && partsOf(partitioner, batch);
  if (parts === undefined) return batchKeysOf(batch)[0]!;
  const sizes = parts.map(({ items }) => batchBytes({ checks: [], items }, 0));
  const largest = Math.max(...sizes);
  return batchKeysOf(parts.at(largest > PART_BYTES_MAX / 2 ? sizes.indexOf(largest) : -1)!)[0]!;
}

/** A node keeps one turn per transaction ID, and may lead several scopes of a transaction. */
export function turnIdIn(scope: number, transactionId: number): number {
  // The result must be a safe integer for any ID that a client sends.
  return (transactionId % 2 ** 52) + 1 + scope;
}
