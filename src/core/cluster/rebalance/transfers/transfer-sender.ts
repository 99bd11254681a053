/**
 * The old owner's side of a partition transfer. It is the source of the partition's streams.
 *
 * The sender serves nothing until it has adopted the epoch of the subject. From then on, every
 * write that it accepts is also sent to the new owner, so one scan is enough.
 */
import { BACKLOG_URGENT, type BackgroundJob } from "../../../base/background-scheduler.ts";
import { EMPTY_BYTES } from "../../../base/bytes.ts";
import { hash32OfString } from "../../../base/hashes/hash.ts";
import type { Instant } from "../../../base/instant.ts";
import { recordMetadata } from "../../../model/causality/record-metadata.ts";
import type { Key } from "../../../model/keys/key.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import type { NodeId } from "../../../model/node-id.ts";
import { DAMAGED, type RowEntry } from "../../../storage/engine.ts";
import type { SliceReader } from "../../../storage/key-order-scanner.ts";
import { formatPosition, parsePosition } from "../../../storage/keyspace-scanner.ts";
import { NO_CURSOR, type PageLimits, type RowFilter } from "../../../storage/page-reader.ts";
import { leafFilter } from "../../../storage/row-index.ts";
import { recordBytesOf } from "../../../storage/row.ts";
import type { BlockSource } from "../../../stream/stream-sender.ts";
import { PartitionReader } from "./partition-reader.ts";
import { differingLeaves, type PartitionSubject, wantedHashOf } from "./partition-subject.ts";
import type { RowStore } from "../row-store.ts";

export interface TransferSenderDeps {
  readonly self: NodeId;
  /** Called when `backlog` may have changed. */
  readonly onBacklog: () => void;
  readonly rows: Pick<
    RowStore,
    "get" | "scanner" | "loadScan" | "scanLeaves" | "tree" | "keyspaces" | "hasDamagedRows"
  >;
  readonly job: Pick<BackgroundJob, "readyAt" | "charge">;
  /** A number that differs between the boots of this node. */
  readonly boot: number;
  readonly layout: () => Layout;
  readonly isRefilling: (partition: number) => boolean;
  /** Called when a block goes without a row, because that is unreadable. */
  readonly onDamagedRow: (now: Instant) => void;
}

/** The messages and the disk sync of a block cost as much as this many rows, whatever its size. */
const BLOCK_COST_ROWS = 128;
/** A small partition may grow by this many rows before its scan counts as falling behind. */
const GROWTH_ROWS = 10_000;
/** If more leaves differ, a scan of all rows costs less than a lookup of each of their keys. */
const LISTED_LEAVES_MAX = 256;
/** A slice of a listing takes time even if it finds no key, so a block has only a few. */
const LISTED_SLICES_MAX = 4;

export class TransferSender {
  /** The size of all records that have been sent. */
  sentBytes = 0;
  readonly #deps: TransferSenderDeps;
  /** The epoch at which each partition was last sent in full. */
  readonly #sentEpochs: Map<number, number> = new Map();
  readonly #backlogs: Map<object, number> = new Map();

  constructor(deps: TransferSenderDeps) {
    this.#deps = deps;
  }

  /**
   * A scan in key order also meets the rows that are appended meanwhile. Its backlog grows with
   * them, so writers that would outrun it first raise its share, and are then stalled.
   */
  get backlog(): number {
    return Math.max(0, ...this.#backlogs.values());
  }

  open(subject: PartitionSubject, cursor: string): BlockSource {
    const { layout, job, isRefilling, onBacklog } = this.#deps;
    const { partition, epoch, part } = subject;
    // The trees are compared once, so the rows of a refill that ends later may be left out.
    let isIncomplete = isRefilling(partition);
    // Many streams can open in one turn of the event loop, so the first read compares the trees.
    let reader: Pick<PartitionReader, "read" | "readyAt"> | undefined;
    const urgency = this.#urgencyOf(partition);
    let [readRows, expectedRows] = [0, GROWTH_ROWS];
    for (const { keys } of this.#deps.rows.keyspaces(partition).values()) expectedRows += keys;
    const read: BlockSource["read"] = (now, limits) => {
      if (layout().epochOf(partition) !== epoch) return "rejected";
      isIncomplete ||= isRefilling(partition);
      reader ??= this.#createReader(subject, cursor);
      this.#backlogs.set(read, urgency * Math.max(1, readRows / expectedRows));
      onBacklog();
      const page = reader.read(now, limits);
      if (page === "later") return page;
      readRows += page.rows;
      job.charge(now, BLOCK_COST_ROWS);
      const { records, damaged, next } = page;
      for (const { record } of records) this.sentBytes += record.length;
      const isLast = next === NO_CURSOR;
      if (damaged.length > 0) this.#deps.onDamagedRow(now);
      isIncomplete ||= damaged.length > 0;
      if (isLast && !isIncomplete && cursor === NO_CURSOR && part !== "keys") {
        this.#sentEpochs.set(partition, epoch);
      }
      const rows = records.concat(damaged.map((key) => ({ key, record: EMPTY_BYTES })));
      return { rows, readRows: page.rows, next, isLast, isIncomplete };
    };
    const onClosed = (): void => {
      this.#backlogs.delete(read);
      onBacklog();
    };
    return { read, onClosed, readyAt: () => (reader ?? job).readyAt };
  }

  /** Whether all rows of the partition were sent to some node at this epoch. */
  hasSent(partition: number, epoch: number): boolean {
    return this.#sentEpochs.get(partition) === epoch;
  }

  /** Stale rows can wait. A refill is urgent, because its partition lacks a replica. */
  #urgencyOf(partition: number): number {
    const { all, coOwners } = this.#deps.layout().holders(partition);
    if (!all.includes(this.#deps.self)) return 0;
    return coOwners.length === 0 ? BACKLOG_URGENT : BACKLOG_URGENT / 2;
  }

  #createReader(
    { partition, part, numbers }: PartitionSubject,
    cursor: string,
  ): Pick<PartitionReader, "read" | "readyAt"> {
    const { rows, job } = this.#deps;
    const leaves = part === "differences" ? differingLeaves(rows.tree(partition), numbers) : [];
    const request = { cursor, recordOf: filterOf(part, part === "keys" ? numbers : leaves) };
    // A damaged row must be reported, although it may be in none of these leaves.
    if (
      part !== "differences" ||
      leaves.length > LISTED_LEAVES_MAX ||
      rows.hasDamagedRows(partition)
    ) {
      return new PartitionReader(this.#deps, partition, request);
    }
    const listing = this.#leafScanner(partition, leaves);
    const reader = new PartitionReader(
      { rows: { scanner: () => listing }, job },
      partition,
      request,
    );
    return {
      get readyAt(): Instant {
        return reader.readyAt;
      },
      read: (now: Instant, limits: PageLimits) => {
        let slices = 0;
        return reader.read(now, { ...limits, isTimeUp: () => ++slices >= LISTED_SLICES_MAX });
      },
    };
  }

  /**
   * A position is valid only for the same boot and leaves, and any other starts the listing again.
   * Its tag sorts before all keys, so a scan in key order starts again too.
   */
  #leafScanner(partition: number, leaves: readonly number[]): SliceReader {
    const { rows, boot } = this.#deps;
    const tag = `!${boot} ${hash32OfString(leaves.join(), 0)} `;
    return (cursor, limit) => {
      const entries: RowEntry[] = [];
      const damaged: Key[] = [];
      if (leaves.length === 0) return { entries, next: undefined };
      const from = cursor.startsWith(tag) ? parsePosition(cursor.slice(tag.length)) : undefined;
      const listed = rows.scanLeaves(partition, leaves, from, limit);
      if (listed === undefined) return { entries, next: undefined, hasGap: true };
      for (const { key } of listed.entries) {
        const row = rows.get(partition, key);
        if (row === DAMAGED) damaged.push(key);
        else if (row !== undefined) entries.push({ key, row });
      }
      const next = listed.next === undefined ? undefined : tag + formatPosition(listed.next);
      return { entries, damaged, next };
    };
  }
}

/** `wanted` has the hashes of keys, or else the differing leaves. */
function filterOf(part: PartitionSubject["part"], wanted: readonly number[]): RowFilter {
  if (part === "all") return recordBytesOf;
  if (part === "keys") {
    const hashes = new Set(wanted);
    return (row, key) => (hashes.has(wantedHashOf(key)) ? recordBytesOf(row) : undefined);
  }
  const isWanted = leafFilter(wanted);
  return (row, key) => (isWanted(key) ? recordMetadata(recordBytesOf(row)) : undefined);
}
