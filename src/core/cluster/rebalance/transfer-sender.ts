/**
 * The old owner's side of a partition transfer. It serves the partition's rows page by page.
 *
 * The sender serves nothing until it has adopted the epoch of the request. From then on, every
 * write that it accepts is also sent to the new owner, so rows that a scan misses arrive anyway.
 * Only the sender knows the scan position, and the receiver just counts pages. After a sender
 * restart, or if the scan is evicted, the receiver must start again from the first page.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { recordMetadata } from "../../model/causality/record-metadata.ts";
import type { TransferredRow, TransferPageRequest, TransferPageResponse } from "./messages.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { PageServer } from "../../protocol/page-server.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { RowStore } from "./row-store.ts";

interface SenderScan {
  readonly epoch: number;
  /** Rows that were read but did not fit in the previous page. `gcEpoch` is when they were read. */
  buffered: readonly { readonly key: Key; readonly row: Uint8Array | typeof DAMAGED }[];
  gcEpoch: number;
  isDamaged: boolean;
}

/** Sending or merging this many small rows takes about 1 ms. */
export const PAGE_ROWS = 64;
const SLICE_ROWS = 16;
/** The minimum size that a row counts as, because a smaller row costs both sides as much work. */
const ROW_BYTES_MIN = 1024;

/** Returns the measured cost of sending or receiving a page, in scanned rows. */
export function pageCost(rows: number, isMetadata: boolean): number {
  return isMetadata ? rows : 2 * rows;
}

export class TransferSender {
  readonly #rows: RowStore;
  readonly #pageBytes: number;
  readonly #layout: () => Layout;
  readonly #gcEpoch: () => number;
  readonly #pages: PageServer<SenderScan, TransferPageResponse>;
  readonly #isRefilling: (partition: number) => boolean;
  /** The epoch at which each partition was last sent in full. */
  readonly #sentEpochs: Map<number, number> = new Map();

  constructor(
    rows: RowStore,
    pageBytes: number,
    layout: () => Layout,
    gcEpoch: () => number,
    isRefilling: (partition: number) => boolean,
  ) {
    this.#isRefilling = isRefilling;
    this.#rows = rows;
    this.#pages = new PageServer(rows);
    this.#pageBytes = pageBytes;
    this.#layout = layout;
    this.#gcEpoch = gcEpoch;
  }

  get layout(): Layout {
    return this.#layout();
  }

  /** Drops the scans of partitions whose epoch has changed, because they may retain large rows. */
  onLayout(): void {
    const { layout } = this;
    this.#pages.dropWhere(({ partition, state }) => layout.epochOf(partition) !== state.epoch);
  }

  /** Drops a peer's scans of a partition after it has confirmed that it has all the rows. */
  dropScans(peer: NodeId, partition: number): void {
    this.#pages.dropWhere((scan, reader) => reader === peer && scan.partition === partition);
  }

  /** Returns undefined if the scan must restart from the first page or cannot be served at all. */
  respond(
    from: NodeId,
    request: TransferPageRequest,
    rowsMax: number = PAGE_ROWS,
  ): TransferPageResponse | undefined {
    const pageBytes = Math.min(this.#pageBytes, rowsMax * ROW_BYTES_MIN);
    const response = this.#page(from, request, pageBytes);
    if (response === undefined || request.kind === "rows-request") return response;
    const rows = response.rows.map(({ key, record }) => ({ key, record: recordMetadata(record) }));
    return { ...response, kind: "metadata-response", rows };
  }

  #page(
    from: NodeId,
    request: TransferPageRequest,
    pageBytes: number,
  ): TransferPageResponse | undefined {
    const { id, partition, epoch } = request;
    const { layout } = this;
    if (partition >= layout.partitionCount || layout.epochOf(partition) !== epoch) return undefined;
    const known = this.#pages.find(from, id);
    if (known !== undefined && known.state.epoch !== epoch) return undefined;
    const initial = { epoch, buffered: [], gcEpoch: 0, isDamaged: this.#isRefilling(partition) };
    return this.#pages.serve(from, request, initial, (cursor, scan) => {
      const response = this.#read(cursor, scan, request, pageBytes);
      const isComplete = response.isLast && !response.isDamaged && !cursor.hasGap;
      if (isComplete) this.#sentEpochs.set(partition, epoch);
      return response;
    });
  }

  /** Returns the rows that were read for the last page. They are read in full even for metadata. */
  lastRows(from: NodeId, { id }: TransferPageRequest): readonly TransferredRow[] {
    return this.#pages.find(from, id)?.lastPage?.rows ?? [];
  }

  /** Whether all rows of the partition were sent to some node at this epoch. */
  hasSent(partition: number, epoch: number): boolean {
    return this.#sentEpochs.get(partition) === epoch;
  }

  #readSlice(cursor: PartitionCursor, scan: SenderScan): void {
    const { entries, damaged } = cursor.read(SLICE_ROWS);
    scan.buffered = [...entries, ...damaged.map((key) => ({ key, row: DAMAGED }) as const)];
    scan.gcEpoch = this.#gcEpoch();
  }

  /** Reads the buffered rows again, because the receiver rejects rows from an old GC epoch. */
  #refresh(partition: number, scan: SenderScan): void {
    scan.buffered = scan.buffered.flatMap(({ key }) => {
      const row = this.#rows.get(partition, key);
      return row === undefined ? [] : [{ key, row }];
    });
    scan.gcEpoch = this.#gcEpoch();
  }

  #read(
    cursor: PartitionCursor,
    scan: SenderScan,
    { id, partition, page }: TransferPageRequest,
    pageBytes: number,
  ): TransferPageResponse {
    const rows: TransferredRow[] = [];
    const gcEpoch = this.#gcEpoch();
    if (scan.gcEpoch !== gcEpoch) this.#refresh(partition, scan);
    let bytes = 0;
    while (bytes < pageBytes) {
      if (scan.buffered.length === 0 && cursor.isDone) break;
      if (scan.buffered.length === 0) this.#readSlice(cursor, scan);
      let taken = 0;
      for (const { key, row } of scan.buffered) {
        if (bytes >= pageBytes) break;
        if (row === DAMAGED) scan.isDamaged = true;
        const record = row === DAMAGED ? EMPTY_BYTES : this.#rows.recordIn(row);
        rows.push({ key, record });
        bytes += Math.max(ROW_BYTES_MIN, key.length + record.length);
        taken++;
      }
      scan.buffered = scan.buffered.slice(taken);
    }
    const isLast = scan.buffered.length === 0 && cursor.isDone;
    const { isDamaged } = scan;
    return { kind: "rows-response", id, page, gcEpoch, isLast, isDamaged, rows };
  }
}
