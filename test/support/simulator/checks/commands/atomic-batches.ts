/**
 * Checker `atomic-batches`: an atomic batch is stored whole, and a reader sees part of it only
 * during a repair.
 *
 *     stored whole   the coordinator stores and sends all items together, and a node that handles
 *                    that message stores all of its rows or hints at once, or none
 *     read whole     a page with one value of a batch reflects the other items within its bounds,
 *                    unless a row of the batch was copied on its own and no replica of the read is
 *                    known to have all of them
 *     ends whole     if one value of a batch has reached the final state, all items have
 *
 * The second rule applies unless a replica has lost rows, durable or not, since the batch started,
 * and the third unless any node has. The history lists each item as a put or delete, so the other
 * checkers apply to it too. A page may lack an item whose newer sibling had expired by its response
 * (see `inherited-expiries.ts`).
 */
import type { Instant } from "#src/core/base/instant.ts";
import { utf8Decode } from "#src/core/base/utf8.ts";
import { formatActor } from "#src/core/model/causality/actor.ts";
import { descends } from "#src/core/model/causality/context.ts";
import {
  type CausalRecord,
  type Dot,
  EMPTY_RECORD,
  REGISTER,
} from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { formatUserKey } from "#src/core/model/keys/tuple.ts";
import type { Message } from "#src/core/node/messages.ts";
import { rowsOf } from "#src/core/protocol/messages.ts";
import type { RangeResult } from "#src/core/protocol/range.ts";
import type { RowWrite } from "#src/core/storage/engine.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "../base-checker.ts";
import { CollectedTombstones } from "../storage/collected-tombstones.ts";
import { DataLossTracker } from "../storage/data-loss-tracker.ts";
import { InheritedExpiries } from "../storage/inherited-expiries.ts";
import {
  deltaOf,
  hintOf,
  isSuperseded,
  mergedRecord,
  recordOf,
  valueOf,
} from "../storage/stored-records.ts";

interface Row {
  readonly key: Key;
  readonly delta: CausalRecord;
}

/** One attempt of a batch that has at least one put, as its coordinator sent it. */
interface SentBatch {
  readonly items: readonly HistoryEntry[];
  readonly rows: readonly Row[];
  /** The nodes that have stored all rows with one write, and when they did. */
  readonly holders: Map<NodeId, Instant>;
  /** The number of crashes of all nodes before the batch was sent. */
  readonly crashes: number;
  isRepaired: boolean;
}

export function atomicBatches(run: RunView): Checker {
  return new AtomicBatchesChecker(run);
}

class AtomicBatchesChecker extends BaseChecker {
  readonly id = "atomic-batches";
  readonly rule = "an atomic batch is stored whole, and is read in part only during a repair";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #collected: CollectedTombstones = this.track(new CollectedTombstones());
  readonly #inherited: InheritedExpiries = this.track(new InheritedExpiries(this.run));
  readonly #puts: Map<string, HistoryEntry> = new Map();
  /** The dots of each value in the run. A retry gives a value several. */
  readonly #dots: Map<string, Map<string, Dot>> = new Map();
  /** The join of everything that was stored or sent for each key. */
  readonly #joined: Map<Key, CausalRecord> = new Map();
  readonly #sentByDot: Map<string, SentBatch> = new Map();
  /** The write or hint of several rows that a node is handling, until it rejects or drops it. */
  #handling:
    | {
        readonly node: NodeId;
        readonly at: Instant;
        readonly rows: readonly Row[];
        /** The rows that the node did not have when the message arrived, and their merges. */
        readonly lacked: readonly (Row & { readonly merged: CausalRecord })[];
        readonly isHint: boolean;
      }
    | undefined;
  /** The keys of the messages in the last frame, which all arrive before any is handled. */
  #frame: { readonly node: NodeId; readonly at: Instant; readonly keys: Set<Key> } | undefined;
  /** By coordinator and ID. The writes of a range read are repairs, and not batches. */
  readonly #rangeReads: Set<string> = new Set();
  #crashes = 0;

  constructor(run: RunView) {
    super(run);
    this.observe({
      onInvoke: (entry) => {
        if (entry.batch && entry.value !== undefined) this.#puts.set(entry.value, entry);
      },
      onSend: (from, _to, message) => {
        const { kind } = message;
        if (kind === "rejected") this.#handling = undefined;
        if (kind === "range-read") this.#rangeReads.add(`${from} ${message.id}`);
        if (kind === "write" && this.#rangeReads.has(`${from} ${message.id}`)) {
          return rowsIn(message).forEach(({ key, delta }) => this.#onRecord(key, delta));
        }
        this.#onSend(from, rowsIn(message));
      },
      onEvent: (_node, { kind }) => {
        if (kind === "message-dropped") this.#handling = undefined;
      },
      onReceive: (_from, node, message, at) => {
        const [rows, isHint] = [rowsIn(message), message.kind === "hint"];
        this.#handling = undefined;
        const unshared = this.#newInFrame(node, at, rows);
        if (rows.length <= 1) return;
        const lacked = unshared.flatMap((row) => {
          if (this.#has(node, row, isHint)) return [];
          const before = this.#stored(node, row, isHint) ?? EMPTY_RECORD;
          return { ...row, merged: before.join(row.delta) };
        });
        this.#handling = { node, at, rows, lacked, isHint };
      },
      onPersist: (node, writes) => this.#onPersist(node, writes),
      onHint: (node) => this.#checkStored(node),
      onCrash: () => {
        this.#crashes++;
      },
      onRange: (read, result) => {
        if (result !== undefined) this.#checkPage(read, result);
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    for (const { items, rows, crashes } of new Set(this.#sentByDot.values())) {
      const isLost = (item: HistoryEntry): boolean =>
        this.#losses.anyLossSince(item) || this.#losses.durableLossAnywhereSince(item);
      if (!this.counts(crashes === this.#crashes && !items.some(isLost))) continue;
      const reached = rows.filter((row) => this.#covers(mergedRecord(run, row.key), row));
      if (reached.length === rows.length || reached.every(({ delta }) => delta.isTombstone)) {
        continue;
      }
      this.#report(items, `ends with ${reached.length} of its ${rows.length} rows`);
    }
  }

  /** Two deletes of a key have the same delta, so its row cannot show which of them was stored. */
  #newInFrame(node: NodeId, at: Instant, rows: readonly Row[]): readonly Row[] {
    if (this.#frame?.node !== node || this.#frame.at !== at) {
      this.#frame = { node, at, keys: new Set() };
    }
    const { keys } = this.#frame;
    const unshared = rows.filter(({ key, delta }) => !delta.isTombstone || !keys.has(key));
    for (const { key } of rows) keys.add(key);
    return unshared;
  }

  #onSend(from: NodeId, rows: readonly Row[]): void {
    const dots = rows.flatMap(({ delta }) =>
      delta.dots.filter((dot) => this.#puts.has(valueOf(dot))),
    );
    const items = dots[0] && this.#puts.get(valueOf(dots[0]))!.batch!;
    for (const { key, delta } of rows) this.#onRecord(key, delta);
    if (items === undefined || rows.length === 1 || this.#sentByDot.has(nameOf(dots[0]!))) return;
    this.#checkPuts(items, rows, `was sent by ${from}`);
    const sent = { items, rows, holders: new Map(), crashes: this.#crashes, isRepaired: false };
    for (const dot of dots) this.#sentByDot.set(nameOf(dot), sent);
    if (this.#hasAll(from, rows)) sent.holders.set(from, this.run.now);
  }

  #onPersist(node: NodeId, writes: readonly RowWrite[]): void {
    const { run } = this;
    this.#checkStored(node);
    for (const { key, row } of writes) {
      const record = recordOf(row)!;
      for (const dot of record.dots) {
        const items = this.#puts.get(valueOf(dot))?.batch;
        if (items === undefined) continue;
        const isNew = this.#dots.get(valueOf(dot))?.has(nameOf(dot)) !== true;
        if (isNew) this.#checkPuts(items, writes, `was stored by its coordinator ${node}`);
        const sent = this.#sentByDot.get(nameOf(dot));
        if (sent === undefined || sent.holders.has(node)) continue;
        const isWhole = writes.length > 1 && this.#hasAll(node, sent.rows);
        if (isWhole) sent.holders.set(node, run.now);
        else sent.isRepaired = true;
      }
      this.#onRecord(key, record);
    }
  }

  #onRecord(key: Key, record: CausalRecord): void {
    this.#joined.set(key, (this.#joined.get(key) ?? EMPTY_RECORD).join(record));
    for (const dot of record.dots) {
      const dots = this.#dots.get(valueOf(dot)) ?? new Map<string, Dot>();
      this.#dots.set(valueOf(dot), dots.set(nameOf(dot), dot));
    }
  }

  /** A delete may be absent, because it has no row if its key was never written. */
  #checkPuts(
    items: readonly HistoryEntry[],
    rows: readonly { readonly key: Key }[],
    action: string,
  ): void {
    this.checked++;
    const missing = items.find(({ operation, key }) => {
      return operation === "put" && !rows.some((row) => row.key === key);
    });
    if (missing !== undefined) this.#report(items, `${action} without ${missing.value}`);
  }

  /**
   * A timer, or a message that has waited for the disk, can store one of the keys first. A write
   * therefore counts as that of the message only if it adds one of the message's deltas, and no
   * later write of that key.
   */
  #checkStored(node: NodeId): void {
    const handling = this.#handling;
    if (handling?.node !== node || handling.at !== this.run.now) return;
    const added = handling.lacked.find((row) => {
      const stored = this.#stored(node, row, handling.isHint);
      return this.#includes(stored, row) && descends(row.merged.context, stored!.context);
    });
    if (added === undefined) return;
    this.#handling = undefined;
    this.checked++;
    const missing = handling.rows.find((row) => !this.#has(node, row, handling.isHint));
    if (missing === undefined) return;
    const [stored, other] = [added.key, missing.key].map(formatUserKey);
    this.violations.push(`${node} stored row ${stored} of a write without its row ${other}`);
  }

  #has(node: NodeId, row: Row, isHint: boolean): boolean {
    return this.#covers(this.#stored(node, row, isHint), row);
  }

  #stored(node: NodeId, { key }: Row, isHint: boolean): CausalRecord | undefined {
    const { run } = this;
    return isHint ? hintOf(run.hint(node, key))?.record : recordOf(run.row(node, key));
  }

  #checkPage(read: HistoryEntry, { entries, next }: RangeResult): void {
    const { from, to, reverse } = read.range!;
    const page = new Map<string, readonly string[]>();
    for (const { suffix, values } of entries) {
      page.set(
        read.key + suffix,
        values.map((value) => utf8Decode(value)!),
      );
    }
    for (const value of [...page.values()].flat()) {
      const [name, ...retried] = this.#dots.get(value)?.keys() ?? [];
      const sent = retried.length === 0 ? this.#sentByDot.get(name ?? "") : undefined;
      if (sent === undefined || !this.#mustBeWhole(read, sent)) continue;
      for (const row of sent.rows) {
        const suffix = row.key.slice(read.key.length);
        const isBeyond = next !== undefined && (reverse ? suffix < next : suffix > next);
        const values = page.get(row.key);
        // An entry without values is damaged, and is left to a get.
        if (suffix < from || suffix >= to || isBeyond || values?.length === 0) continue;
        this.checked++;
        if (this.#reflects(values ?? [], row)) continue;
        const other = formatUserKey(row.key);
        this.#report(
          sent.items,
          `is partial in a range of ${read.client}: ${value} without ${other}`,
        );
      }
    }
  }

  #mustBeWhole({ receipt, key, invokedAt }: HistoryEntry, sent: SentBatch): boolean {
    const { items, holders, isRepaired } = sent;
    // A replica that has lost the batch may have received part of it again.
    if (items.some((item) => this.#losses.anyLossSince(item))) return false;
    const { layout } = this.run;
    if (!isRepaired) return true;
    if (receipt!.epoch !== layout.epochOf(layout.partitioner.of(key))) return false;
    return this.run.replicas(key).some((node, index) => {
      return (
        (receipt!.answered & (1 << index)) !== 0 && (holders.get(node) ?? Infinity) < invokedAt
      );
    });
  }

  /** Whether the values of a key are from after this write. */
  #reflects(values: readonly string[], { key, delta }: Row): boolean {
    const isRemoved = (value: string): boolean =>
      [...this.#dots.get(value)!.values()].every((dot) => isSuperseded(delta, dot));
    if (values.some(isRemoved)) return false;
    const dot = delta.dots.find(({ kind }) => kind === REGISTER);
    if (dot === undefined || isSuperseded(this.#joined.get(key)!, dot)) return true;
    return values.includes(valueOf(dot)) || this.#inherited.mayHaveExpired(key, dot);
  }

  #hasAll(node: NodeId, rows: readonly Row[]): boolean {
    return rows.every((row) => this.#includes(recordOf(this.run.row(node, row.key)), row));
  }

  /** A record that lacks a delete may still have seen every dot that the delete covers. */
  #includes(record: CausalRecord | undefined, row: Row): boolean {
    return this.#covers(record, row) && !record!.dots.some((dot) => isSuperseded(row.delta, dot));
  }

  #covers(record: CausalRecord | undefined, { key, delta }: Row): boolean {
    return (
      record !== undefined && descends(this.#collected.with(key, record.context), delta.context)
    );
  }

  #report([first]: readonly HistoryEntry[], problem: string): void {
    const { bucket, key, sequence, client } = first!;
    this.violations.push(
      `${bucket}/${formatUserKey(key)}: batch ${sequence} of ${client} ${problem}`,
    );
  }
}

function rowsIn(message: Message): readonly Row[] {
  if (message.kind !== "write" && message.kind !== "hint") return [];
  return rowsOf(message).map(({ key, delta }) => ({ key, delta: deltaOf(delta) }));
}

function nameOf(dot: Dot): string {
  return `${formatActor(dot)}#${dot.n}`;
}
