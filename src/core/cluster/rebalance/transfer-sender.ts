/**
 * An old owner's part in filling a new one: it reads its rows from the first to the last, a page at
 * a time, for whoever asks.
 *
 * It gives nothing before it goes by the epoch of the question itself. From then on it takes no
 * write that the new owner is not told as well, so that whatever a scan misses comes by itself.
 * Where a scan stands is known here alone: the new owner counts pages. After a restart, or when
 * others needed the room, it has to begin anew.
 */
import { recordMetadata } from "../../model/causality/record-metadata.ts";
import type { TransferredRow, TransferPageRequest, TransferPageResponse } from "./messages.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { PageServer } from "../../protocol/page-server.ts";
import type { RowEntry } from "../../storage/engine.ts";
import type { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { RowStore } from "./row-store.ts";

interface SenderScan {
  readonly epoch: number;
  /** Read, and without room in the page before; and in which era. */
  buffered: readonly RowEntry[];
  gcEpoch: number;
  isDamaged: boolean;
}

const SLICE_ROWS = 16;
/** What a small row counts for: both sides have as much to do for it as for one of this size. */
const ROW_BYTES_MIN = 1024;

export class TransferSender {
  readonly #rows: RowStore;
  readonly #pageBytes: number;
  readonly #layout: () => Layout;
  readonly #gcEpoch: () => number;
  readonly #pages: PageServer<SenderScan, TransferPageResponse>;
  /** Partitions that somebody has asked all rows of, and the epoch of that. */
  readonly #sentEpochs: Map<number, number> = new Map();

  constructor(rows: RowStore, pageBytes: number, layout: () => Layout, gcEpoch: () => number) {
    this.#rows = rows;
    this.#pages = new PageServer(rows);
    this.#pageBytes = pageBytes;
    this.#layout = layout;
    this.#gcEpoch = gcEpoch;
  }

  get layout(): Layout {
    return this.#layout();
  }

  /** Who has gone on with a partition asks no more for it: its rows may be large. */
  onLayout(): void {
    const { layout } = this;
    this.#pages.dropWhere(({ partition, state }) => layout.epochOf(partition) !== state.epoch);
  }

  /** It has all of that partition, and asks for no page again. */
  dropScans(peer: NodeId, partition: number): void {
    this.#pages.dropWhere((scan, reader) => reader === peer && scan.partition === partition);
  }

  /** Nothing, when it has to be asked for from the first page on, or cannot be given at all. */
  respond(from: NodeId, request: TransferPageRequest): TransferPageResponse | undefined {
    const response = this.#page(from, request);
    if (response === undefined || request.kind === "rows-request") return response;
    const rows = response.rows.map(({ key, record }) => ({ key, record: recordMetadata(record) }));
    return { ...response, kind: "metadata-response", rows };
  }

  #page(from: NodeId, request: TransferPageRequest): TransferPageResponse | undefined {
    const { id, partition, epoch } = request;
    const { layout } = this;
    if (partition >= layout.partitionCount || layout.epochOf(partition) !== epoch) return undefined;
    const known = this.#pages.find(from, id);
    if (known !== undefined && known.state.epoch !== epoch) return undefined;
    const initial = { epoch, buffered: [], gcEpoch: 0, isDamaged: false };
    return this.#pages.serve(from, request, initial, (cursor, scan) => {
      const response = this.#read(cursor, scan, request);
      if (response.isLast && !response.isDamaged) this.#sentEpochs.set(partition, epoch);
      return response;
    });
  }

  /** For how many pages the last one counts: a large row is read whole, for its outline too. */
  weightOf(from: NodeId, { id }: TransferPageRequest): number {
    const rows = this.#pages.find(from, id)?.lastPage?.rows ?? [];
    const bytes = rows.reduce((sum, { record }) => sum + record.length, 0);
    return Math.max(1, Math.floor(bytes / this.#pageBytes));
  }

  /** Whether somebody was given all rows of the partition at this epoch. */
  hasSent(partition: number, epoch: number): boolean {
    return this.#sentEpochs.get(partition) === epoch;
  }

  #readSlice(cursor: PartitionCursor, scan: SenderScan): void {
    const { entries, damaged } = cursor.read(SLICE_ROWS);
    if (damaged.length > 0) scan.isDamaged = true;
    scan.buffered = entries;
    scan.gcEpoch = this.#gcEpoch();
  }

  #read(
    cursor: PartitionCursor,
    scan: SenderScan,
    { id, page }: TransferPageRequest,
  ): TransferPageResponse {
    const rows: TransferredRow[] = [];
    // What has waited since the page before is the oldest.
    const gcEpoch = scan.buffered.length > 0 ? scan.gcEpoch : this.#gcEpoch();
    let bytes = 0;
    while (bytes < this.#pageBytes) {
      if (scan.buffered.length === 0 && cursor.isDone) break;
      if (scan.buffered.length === 0) this.#readSlice(cursor, scan);
      let taken = 0;
      for (const { key, row } of scan.buffered) {
        if (bytes >= this.#pageBytes) break;
        const record = this.#rows.recordIn(row);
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
