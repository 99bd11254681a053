/** Remembers the unreadable rows that a node has found, until they are repaired or removed. */
import type { Key } from "../../model/ring/key.ts";
import {
  DAMAGED,
  DAMAGED_ROWS_MAX,
  type EngineReader,
  type RowAddress,
} from "../../storage/engine.ts";

export class DamagedRows {
  readonly #rows: Pick<EngineReader, "get" | "takeDamaged">;
  readonly #partitions: Map<Key, number> = new Map();

  constructor(rows: Pick<EngineReader, "get" | "takeDamaged">) {
    this.#rows = rows;
  }

  add(partition: number, key: Key): void {
    if (this.#partitions.size < DAMAGED_ROWS_MAX) this.#partitions.set(key, partition);
  }

  /** Returns the rows that are still unreadable, in the partitions that the node still holds. */
  list(isHeld: (partition: number) => boolean): readonly RowAddress[] {
    for (const { partition, key } of this.#rows.takeDamaged?.() ?? []) this.add(partition, key);
    for (const [key, partition] of this.#partitions) {
      const isDamaged = isHeld(partition) && this.#rows.get(partition, key) === DAMAGED;
      if (!isDamaged) this.#partitions.delete(key);
    }
    return [...this.#partitions].map(([key, partition]) => ({ partition, key }));
  }
}
