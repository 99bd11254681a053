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
import type { RowEntry, ScanPosition } from "../../storage/engine.ts";
import type { RowStore } from "./row-store.ts";

interface SenderScan {
  readonly id: number;
  readonly partition: number;
  readonly epoch: number;
  next: ScanPosition | undefined;
  isAtEnd: boolean;
  /** Read, and without room in the page before; and in which era. */
  buffered: readonly RowEntry[];
  gcEpoch: number;
  isDamaged: boolean;
  /** What was told last: asked for again when it was lost. */
  lastPage: TransferPageResponse | undefined;
}

const SLICE_ROWS = 16;
/** What a small row counts for: both sides have as much to do for it as for one of this size. */
const ROW_BYTES_MIN = 1024;
/** Scans of one peer that are remembered. */
const SCANS_MAX = 32;

export class TransferSender {
  readonly #rows: RowStore;
  readonly #pageBytes: number;
  readonly #layout: () => Layout;
  readonly #gcEpoch: () => number;
  /** Those asked for last stand last. */
  readonly #scans: Map<NodeId, Map<number, SenderScan>> = new Map();
  /** Partitions that somebody has asked all rows of, and the epoch of that. */
  readonly #sentEpochs: Map<number, number> = new Map();

  constructor(rows: RowStore, pageBytes: number, layout: () => Layout, gcEpoch: () => number) {
    this.#rows = rows;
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
    for (const [peer, peerScans] of this.#scans) {
      for (const [id, { partition, epoch }] of peerScans) {
        if (layout.epochOf(partition) !== epoch) peerScans.delete(id);
      }
      if (peerScans.size === 0) this.#scans.delete(peer);
    }
  }

  /** It has all of that partition, and asks for no page again. */
  dropScans(peer: NodeId, partition: number): void {
    const peerScans = this.#scans.get(peer);
    for (const scan of peerScans?.values() ?? []) {
      if (scan.partition === partition) peerScans?.delete(scan.id);
    }
  }

  /** Nothing, when it has to be asked for from the first page on, or cannot be given at all. */
  respond(from: NodeId, request: TransferPageRequest): TransferPageResponse | undefined {
    const response = this.#page(from, request);
    if (response === undefined || request.kind === "rows-request") return response;
    const rows = response.rows.map(({ key, record }) => ({ key, record: recordMetadata(record) }));
    return { ...response, kind: "metadata-response", rows };
  }

  #page(
    from: NodeId,
    { id, partition, epoch, page }: TransferPageRequest,
  ): TransferPageResponse | undefined {
    const { layout } = this;
    if (partition >= layout.partitionCount || layout.epochOf(partition) !== epoch) return undefined;
    const peerScans = this.#scansOf(from);
    // A first page that was lost or late is told again as it was: whoever has it asks for the next.
    const scan = peerScans.get(id) ?? (page === 0 ? this.#start(id, partition, epoch) : undefined);
    if (scan?.epoch !== epoch || scan.partition !== partition) return undefined;
    peerScans.delete(id);
    peerScans.set(id, scan);
    for (const oldest of peerScans.keys()) {
      if (peerScans.size <= SCANS_MAX) break;
      peerScans.delete(oldest);
    }
    if (scan.lastPage?.page === page) return scan.lastPage;
    if (page !== (scan.lastPage?.page ?? -1) + 1 || scan.lastPage?.isLast === true) {
      return undefined;
    }
    const response = this.#read(scan, page);
    scan.lastPage = response;
    if (response.isLast && !response.isDamaged) this.#sentEpochs.set(partition, epoch);
    return response;
  }

  /** For how many pages the last one counts: a large row is read whole, for its outline too. */
  weightOf(from: NodeId, { id }: TransferPageRequest): number {
    const rows = this.#scans.get(from)?.get(id)?.lastPage?.rows ?? [];
    const bytes = rows.reduce((sum, { record }) => sum + record.length, 0);
    return Math.max(1, Math.floor(bytes / this.#pageBytes));
  }

  /** Whether somebody was given all rows of the partition at this epoch. */
  hasSent(partition: number, epoch: number): boolean {
    return this.#sentEpochs.get(partition) === epoch;
  }

  #start(id: number, partition: number, epoch: number): SenderScan {
    const start = { next: undefined, isAtEnd: false, buffered: [], gcEpoch: 0, isDamaged: false };
    return { id, partition, epoch, ...start, lastPage: undefined };
  }

  #scansOf(peer: NodeId): Map<number, SenderScan> {
    let peerScans = this.#scans.get(peer);
    if (peerScans === undefined) this.#scans.set(peer, (peerScans = new Map()));
    return peerScans;
  }

  #readSlice(scan: SenderScan): void {
    const { entries, next, damaged } = this.#rows.scan(scan.partition, scan.next, SLICE_ROWS);
    if (damaged !== undefined) scan.isDamaged = true;
    scan.buffered = entries;
    scan.gcEpoch = this.#gcEpoch();
    scan.next = next;
    scan.isAtEnd = next === undefined;
  }

  #read(scan: SenderScan, page: number): TransferPageResponse {
    const rows: TransferredRow[] = [];
    // What has waited since the page before is the oldest.
    const gcEpoch = scan.buffered.length > 0 ? scan.gcEpoch : this.#gcEpoch();
    let bytes = 0;
    while (bytes < this.#pageBytes) {
      if (scan.buffered.length === 0 && scan.isAtEnd) break;
      if (scan.buffered.length === 0) this.#readSlice(scan);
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
    const isLast = scan.buffered.length === 0 && scan.isAtEnd;
    const { id, isDamaged } = scan;
    return { kind: "rows-response", id, page, gcEpoch, isLast, isDamaged, rows };
  }
}
