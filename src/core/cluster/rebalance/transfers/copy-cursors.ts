/**
 * The keys at which this node continues the copies of large partitions after an interruption.
 *
 * A cursor only saves work. A copy that starts at one is followed by a comparison with its source,
 * so no row is missed if the cursor is wrong, or if this node has missed writes meanwhile.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../../base/bytes.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import { NO_CURSOR } from "../../../storage/page-reader.ts";
import type { SystemRows } from "../system-rows.ts";

const ROW = "cursors";

export class CopyCursors {
  readonly #rows: SystemRows;
  readonly #cursors: Map<number, { readonly epoch: number; readonly cursor: string }> = new Map();

  constructor(rows: SystemRows) {
    this.#rows = rows;
  }

  load(): void {
    for (const reader = new ByteReader(this.#rows.get(ROW) ?? EMPTY_BYTES); reader.remaining > 0;) {
      const [partition, epoch, cursor] = [reader.varint(), reader.varint(), reader.binary()];
      if (reader.failed) return;
      this.#cursors.set(partition, { epoch, cursor });
    }
  }

  get(partition: number): string {
    return this.#cursors.get(partition)?.cursor ?? NO_CURSOR;
  }

  set(partition: number, epoch: number, cursor: string): void {
    if (cursor === this.get(partition)) return;
    if (cursor === NO_CURSOR) this.#cursors.delete(partition);
    else this.#cursors.set(partition, { epoch, cursor });
    const writer = new ByteWriter();
    for (const [each, saved] of this.#cursors) {
      writer.varint(each);
      writer.varint(saved.epoch);
      writer.binary(saved.cursor);
    }
    this.#rows.put(ROW, this.#cursors.size === 0 ? undefined : writer.finish(), () => {});
  }

  /** Forgets the copies that a new epoch has ended. */
  onLayout(layout: Layout): void {
    for (const [partition, { epoch }] of this.#cursors) {
      if (epoch !== layout.epochOf(partition)) this.set(partition, epoch, NO_CURSOR);
    }
  }
}
