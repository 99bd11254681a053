/** Counts the keys and bytes of each keyspace in each partition. */
import { keyspaceOf } from "../model/keys/key.ts";
import type { EngineStats } from "./engine.ts";
import { PartitionTable } from "./partition-table.ts";

export interface KeyspaceTotal {
  readonly partition: number;
  readonly name: string;
  keys: number;
  bytes: number;
}

interface PartitionTotals<Total> {
  readonly byName: Map<string, Total>;
  /** The most recently used entry, which spares most calls a substring and a lookup. */
  last: Total | undefined;
}

const NO_KEYSPACES: ReadonlyMap<string, EngineStats> = new Map();

/** `Total` lets an engine attach its own data to each keyspace. */
export class KeyspaceTotals<Total extends KeyspaceTotal> {
  readonly #partitions: PartitionTable<PartitionTotals<Total>> = new PartitionTable();
  readonly #create: (partition: number, name: string) => Total;
  #lastName = "";
  /** The number of entries in all partitions. */
  size = 0;

  constructor(create: (partition: number, name: string) => Total) {
    this.#create = create;
  }

  of(partition: number): ReadonlyMap<string, EngineStats> {
    return this.#partitions.get(partition)?.byName ?? NO_KEYSPACES;
  }

  get(partition: number, keyspace: string): Total | undefined {
    return this.#partitions.get(partition)?.byName.get(keyspace);
  }

  /** Returns the totals of a key's keyspace, if it has keys in the partition. */
  find(partition: number, key: string): Total | undefined {
    const totals = this.#partitions.get(partition);
    if (totals === undefined) return undefined;
    if (totals.last !== undefined && isIn(totals.last.name, key)) return totals.last;
    return (totals.last = totals.byName.get(keyspaceOf(key)));
  }

  /** Adjusts and returns the totals of a key's keyspace. They are dropped with its last key. */
  add(partition: number, key: string, keys: number, bytes: number): Total {
    const totals =
      this.#partitions.get(partition) ??
      this.#partitions.set(partition, { byName: new Map(), last: undefined });
    const total = this.find(partition, key) ?? this.#insert(partition, key);
    totals.last = total;
    total.keys += keys;
    total.bytes += bytes;
    if (total.keys === 0) {
      totals.byName.delete(total.name);
      totals.last = undefined;
      this.size--;
    }
    return total;
  }

  *[Symbol.iterator](): Generator<Total, void> {
    for (const totals of this.#partitions) yield* totals.byName.values();
  }

  #insert(partition: number, key: string): Total {
    // Partitions that share the string of a name also share its place in the CPU's cache.
    if (this.#lastName !== keyspaceOf(key)) this.#lastName = keyspaceOf(key);
    const total = this.#create(partition, this.#lastName);
    this.#partitions.get(partition)!.byName.set(total.name, total);
    this.size++;
    return total;
  }
}

function isIn(keyspace: string, key: string): boolean {
  return keyspace === "" ? !key.includes("/") : key.startsWith(keyspace);
}
