/**
 * An old owner's part in filling a new one: it reads its rows from the first to the last, a page at
 * a time, for whoever asks.
 *
 * It gives nothing before it goes by the epoch of the question itself. From then on it takes no
 * write that the new owner is not told as well, so that whatever a scan misses comes by itself.
 * Where a scan stands is known here alone: the new owner counts pages. After a restart, or when
 * others needed the room, it has to begin anew.
 */
import { outlineOf } from "../../model/causality/record-outline.ts";
import type { MovedRow, RowsAsk, RowsTold } from "./messages.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RowEntry, ScanPosition } from "../../storage/engine.ts";
import type { RowStore } from "./row-store.ts";

interface Scan {
  readonly id: number;
  readonly partition: number;
  readonly epoch: number;
  next: ScanPosition | undefined;
  isAtEnd: boolean;
  /** Read, and without room in the page before; and in which era. */
  rest: readonly RowEntry[];
  era: number;
  isDamaged: boolean;
  /** What was told last: asked for again when it was lost. */
  told: RowsTold | undefined;
}

const SLICE_ROWS = 16;
/** What a small row counts for: both sides have as much to do for it as for one of this size. */
const ROW_BYTES_MIN = 1024;
/** Scans of one peer that are remembered. */
const SCANS_MAX = 32;

export class Giver {
  readonly #rows: RowStore;
  readonly #pageBytes: number;
  readonly #layout: () => Layout;
  readonly #era: () => number;
  /** Those asked for last stand last. */
  readonly #scans: Map<NodeId, Map<number, Scan>> = new Map();
  /** Partitions that somebody has asked all rows of, and the epoch of that. */
  readonly #given: Map<number, number> = new Map();

  constructor(rows: RowStore, pageBytes: number, layout: () => Layout, era: () => number) {
    this.#rows = rows;
    this.#pageBytes = pageBytes;
    this.#layout = layout;
    this.#era = era;
  }

  get layout(): Layout {
    return this.#layout();
  }

  /** Who has gone on with a partition asks no more for it: its rows may be large. */
  onLayout(): void {
    const { layout } = this;
    for (const [peer, ofPeer] of this.#scans) {
      for (const [id, { partition, epoch }] of ofPeer) {
        if (layout.epochOf(partition) !== epoch) ofPeer.delete(id);
      }
      if (ofPeer.size === 0) this.#scans.delete(peer);
    }
  }

  /** It has all of that partition, and asks for no page again. */
  forget(peer: NodeId, partition: number): void {
    const ofPeer = this.#scans.get(peer);
    for (const scan of ofPeer?.values() ?? []) {
      if (scan.partition === partition) ofPeer?.delete(scan.id);
    }
  }

  /** Nothing, when it has to be asked for from the first page on, or cannot be given at all. */
  answer(from: NodeId, ask: RowsAsk): RowsTold | undefined {
    const told = this.#page(from, ask);
    if (told === undefined || ask.kind === "rows-ask") return told;
    const rows = told.rows.map(({ key, record }) => ({ key, record: outlineOf(record) }));
    return { ...told, kind: "outlines-told", rows };
  }

  #page(from: NodeId, { id, partition, epoch, page }: RowsAsk): RowsTold | undefined {
    const { layout } = this;
    if (partition >= layout.partitionCount || layout.epochOf(partition) !== epoch) return undefined;
    const ofPeer = this.#scansOf(from);
    // A first page that was lost or late is told again as it was: whoever has it asks for the next.
    const scan = ofPeer.get(id) ?? (page === 0 ? this.#begin(id, partition, epoch) : undefined);
    if (scan?.epoch !== epoch || scan.partition !== partition) return undefined;
    ofPeer.delete(id);
    ofPeer.set(id, scan);
    for (const oldest of ofPeer.keys()) {
      if (ofPeer.size <= SCANS_MAX) break;
      ofPeer.delete(oldest);
    }
    if (scan.told?.page === page) return scan.told;
    if (page !== (scan.told?.page ?? -1) + 1 || scan.told?.isLast === true) return undefined;
    const told = this.#read(scan, page);
    scan.told = told;
    if (told.isLast && !told.isDamaged) this.#given.set(partition, epoch);
    return told;
  }

  /** For how many pages the last one counts: a large row is read whole, for its outline too. */
  weightOf(from: NodeId, { id }: RowsAsk): number {
    const rows = this.#scans.get(from)?.get(id)?.told?.rows ?? [];
    const bytes = rows.reduce((sum, { record }) => sum + record.length, 0);
    return Math.max(1, Math.floor(bytes / this.#pageBytes));
  }

  /** Whether somebody was given all rows of the partition at this epoch. */
  hasGiven(partition: number, epoch: number): boolean {
    return this.#given.get(partition) === epoch;
  }

  #begin(id: number, partition: number, epoch: number): Scan {
    const start = { next: undefined, isAtEnd: false, rest: [], era: 0, isDamaged: false };
    return { id, partition, epoch, ...start, told: undefined };
  }

  #scansOf(peer: NodeId): Map<number, Scan> {
    let ofPeer = this.#scans.get(peer);
    if (ofPeer === undefined) this.#scans.set(peer, (ofPeer = new Map()));
    return ofPeer;
  }

  #scanOn(scan: Scan): void {
    const { entries, next, damaged } = this.#rows.scan(scan.partition, scan.next, SLICE_ROWS);
    if (damaged !== undefined) scan.isDamaged = true;
    scan.rest = entries;
    scan.era = this.#era();
    scan.next = next;
    scan.isAtEnd = next === undefined;
  }

  #read(scan: Scan, page: number): RowsTold {
    const rows: MovedRow[] = [];
    // What has waited since the page before is the oldest.
    const era = scan.rest.length > 0 ? scan.era : this.#era();
    let bytes = 0;
    while (bytes < this.#pageBytes) {
      if (scan.rest.length === 0 && scan.isAtEnd) break;
      if (scan.rest.length === 0) this.#scanOn(scan);
      let taken = 0;
      for (const { key, row } of scan.rest) {
        if (bytes >= this.#pageBytes) break;
        const record = this.#rows.recordIn(row);
        rows.push({ key, record });
        bytes += Math.max(ROW_BYTES_MIN, key.length + record.length);
        taken++;
      }
      scan.rest = scan.rest.slice(taken);
    }
    const isLast = scan.rest.length === 0 && scan.isAtEnd;
    const { id, isDamaged } = scan;
    return { kind: "rows-told", id, page, era, isLast, isDamaged, rows };
  }
}
