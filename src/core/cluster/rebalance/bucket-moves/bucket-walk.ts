/** Lists the local rows of one bucket in some partitions, a slice at a time. */
import { keyspace } from "../../../model/keys/key.ts";
import type { RowAddress, ScanPosition } from "../../../storage/engine.ts";
import type { RowStore } from "../row-store.ts";

const KINDS = ["plain", "tuple", "chunk"] as const;
/** Few rows, because a scan reads them in full however large they are. */
const SLICE_ROWS = 32;

export interface WalkedRow extends RowAddress {
  /** It is missing if the row is damaged, and is valid only until the next write. */
  readonly row?: Uint8Array;
}

export class BucketWalk {
  readonly #rows: RowStore;
  /** The keyspaces that had rows at the start. The last one is being read. */
  readonly #remaining: { readonly partition: number; readonly name: string }[] = [];
  readonly #rowCount: number = 0;
  #listedCount = 0;
  #position: ScanPosition | undefined = undefined;

  constructor(
    rows: RowStore,
    bucket: string,
    partitionCount: number,
    includes: (partition: number) => boolean,
  ) {
    this.#rows = rows;
    const names = KINDS.map((kind) => keyspace(bucket, kind));
    for (let partition = 0; partition < partitionCount; partition++) {
      if (!includes(partition)) continue;
      const totals = rows.keyspaces(partition);
      for (const name of names.filter((each) => totals.has(each))) {
        this.#remaining.push({ partition, name });
        this.#rowCount += totals.get(name)!.keys;
      }
    }
  }

  get isDone(): boolean {
    return this.#remaining.length === 0;
  }

  /** The progress, from 0 to 1. */
  get share(): number {
    return this.isDone ? 1 : Math.min(1, this.#listedCount / Math.max(1, this.#rowCount));
  }

  /** Includes damaged rows. After a gap, the engine has failed, and the walk never ends. */
  next(): readonly WalkedRow[] {
    const { partition, name } = this.#remaining.at(-1)!;
    const slice = this.#rows.scan(partition, this.#position, SLICE_ROWS, name);
    if (slice.hasGap) return [];
    this.#position = slice.next;
    if (slice.next === undefined) this.#remaining.pop();
    const rows: WalkedRow[] = slice.entries.map(({ key, row }) => ({ partition, key, row }));
    for (const key of slice.damaged ?? []) rows.push({ partition, key });
    this.#listedCount += rows.length;
    return rows;
  }
}
