/**
 * The state machine for one partition that is being transferred to this node.
 *
 *     fencing ──enough old owners fenced────▶ reading ──▶ reading back ──▶ storing ──▶ done
 *        │                                       │ a source is down or has unreadable rows:
 *        └─ retried until then                   └─ the other old owners are read too
 *
 * An old owner is fenced once it has durably adopted the new epoch. Reading starts when every old
 * owner that is up, and at least half of all old owners, is fenced.
 *
 * During the transfer, writes go to this node as well as to the old owners. A row either existed
 * when the scan started or arrives as a write, so none is missed. Rows are merged with the local
 * ones, so their order and duplicates do not matter. Completion is persisted, so that a restart
 * does not repeat a finished transfer.
 *
 * Only the first source of an empty partition sends all of its rows. Any other sends the metadata
 * of the Merkle leaves that differ, and then the rows that this node lacks. An interrupted copy
 * continues at its cursor, and is then compared in the same way. At the end, this node reads its
 * copy back, and fetches any damaged rows again. See
 * docs/internals/rebalancing.md#copying-and-verifying.
 */
import type { BackgroundJob } from "../../../base/background-scheduler.ts";
import type { Instant } from "../../../base/instant.ts";
import type { Key } from "../../../model/keys/key.ts";
import type { NodeId } from "../../../model/node-id.ts";
import { LEAVES } from "../../../storage/merkle-shape.ts";
import { NO_CURSOR } from "../../../storage/page-reader.ts";
import { type AddressedRecord, type Block, sizeOfRows } from "../../../stream/block.ts";
import type { BlockSink, OnBlockStored } from "../../../stream/stream-receiver.ts";
import { limitsOf } from "../../../stream/stream-sender.ts";
import type { IncomingStream, Streams } from "../../../stream/streams.ts";
import { PartitionReader } from "./partition-reader.ts";
import {
  encodeSubject,
  type PartitionSubject,
  summarize,
  WANTED_KEYS_MAX,
  wantedHashOf,
} from "./partition-subject.ts";
import type { RebalanceDeps } from "../rebalance-deps.ts";
import type { QuorumOverlap, TransferSources } from "./transfer-sources.ts";

export interface TransferDeps extends RebalanceDeps {
  readonly id: number;
  readonly partition: number;
  readonly epoch: number;
  /** The old owners, which must be fenced. Empty for a refill, because no owner changes. */
  readonly before: readonly NodeId[];
  /** Whether some of the old owners are at least half of them. */
  readonly isHalf: QuorumOverlap;
  readonly sources: TransferSources;
  /** Whether this node is expected to lack most of the rows. */
  readonly isEmpty: boolean;
  /** The cursor of an interrupted copy of all rows, or `NO_CURSOR`. */
  readonly cursor: string;
  readonly saveCursor: (cursor: string) => void;
  readonly streams: Pick<Streams, "open" | "blockBytes">;
  readonly job: Pick<BackgroundJob, "readyAt" | "charge">;
  readonly isPaused: () => boolean;
  /** Called when a stream has ended, so that `nextDeadline` is earlier. */
  readonly onStreamEnded: (now: Instant) => void;
}

export class Transfer {
  /** The ID of the fence requests. */
  readonly id: number;
  readonly partition: number;
  readonly epoch: number;
  readonly sources: TransferSources;
  /** Moved forward by the time that the transfer was paused. */
  startedAt: Instant;
  readonly #deps: TransferDeps;
  #state: "fencing" | "reading" | "storing" = "fencing";
  readonly #fenced: Set<NodeId>;
  /** The sources still to be read. The first one is being read now. */
  #remaining: NodeId[] = [];
  #read: NodeId[] = [];
  readonly #skipped: NodeId[] = [];
  #usesFallbacks = false;
  #stream: IncomingStream | undefined = undefined;
  /** Whether all rows from `#cursor` on have yet to be copied. */
  #needsCopy: boolean;
  #cursor: string;
  /** The hashes of the keys that the open stream has so far shown this node to lack. */
  #missing: Set<number> = new Set();
  /** The result of the comparison with the current source. */
  #wanted: ReadonlySet<number> = new Set();
  /** Reads the local copy once all sources have been read. It is undefined after that. */
  #readBack: PartitionReader | undefined;
  readonly #damagedHashes: Set<number> = new Set();
  #requestAt: Instant;
  /** The sources that have a damaged row for a key that this node had no row for at the time. */
  readonly damagedAt: Set<NodeId> = new Set();
  /** The keys of those rows. */
  readonly damagedKeys: Set<Key> = new Set();
  rows = 0;
  bytes = 0;
  /** The rows that a source or this node has read only to check the copy. */
  checkedRows = 0;

  constructor(now: Instant, deps: TransferDeps) {
    this.id = deps.id;
    this.partition = deps.partition;
    this.epoch = deps.epoch;
    this.sources = deps.sources;
    this.startedAt = now;
    this.#deps = deps;
    this.#cursor = deps.cursor;
    this.#needsCopy = deps.isEmpty || deps.cursor !== NO_CURSOR;
    const scan = { cursor: NO_CURSOR, recordOf: () => undefined };
    this.#readBack = new PartitionReader(deps, deps.partition, scan);
    this.#requestAt = now;
    this.#fenced = new Set(deps.before.includes(deps.self) ? [deps.self] : []);
  }

  get nextDeadline(): Instant {
    if (this.isReadingBack) return this.#readBack!.readyAt;
    return this.#state === "storing" ? Number.POSITIVE_INFINITY : this.#requestAt;
  }

  /** The sources that were read completely. */
  get from(): readonly NodeId[] {
    return this.#read;
  }

  /** The sources that were skipped because they were down for too long. */
  get skipped(): readonly NodeId[] {
    return this.#skipped;
  }

  get isReading(): boolean {
    return this.#state === "reading";
  }

  get isReadingBack(): boolean {
    return this.#readBack !== undefined && this.#hasReadSources;
  }

  /** Whether all rows are durable, and have been read back. */
  get isComplete(): boolean {
    return this.#readBack === undefined && this.#hasReadSources;
  }

  get #hasReadSources(): boolean {
    return this.isReading && this.#remaining.length === 0 && this.#isEnough;
  }

  /** If fallback sources are in use, at least half of the old owners must have been read. */
  get #isEnough(): boolean {
    const { isHalf, self } = this.#deps;
    if (!this.#usesFallbacks || this.sources.fallbacks.length === 0) return true;
    return isHalf((node) => node === self || this.#read.includes(node));
  }

  store(): void {
    this.#state = "storing";
    this.closeStream();
  }

  /** Call this before the transfer is dropped. */
  closeStream(): void {
    this.#stream?.close();
    this.#stream = undefined;
    this.#missing = new Set();
  }

  /** The node that the transfer is waiting for, if any. */
  get waitsFor(): NodeId | undefined {
    if (this.#state === "reading") return this.#remaining[0];
    return this.#deps.before.find((node) => !this.#fenced.has(node));
  }

  advance(now: Instant): void {
    if (now < this.nextDeadline) return;
    if (this.isReadingBack) return this.#readBackBlock(now);
    this.#requestAt = now + this.#deps.config.repeatMs;
    if (this.#state === "fencing") return this.#requestFences(now);
    this.#skipDownSource(now);
    if (this.#cursor !== NO_CURSOR) this.#deps.saveCursor(this.#cursor);
    if (this.#missing.size > WANTED_KEYS_MAX) {
      // The rest of the comparison could not change its result.
      this.#needsCopy = true;
      this.closeStream();
    }
    if (this.#remaining.length > 0) this.#stream ??= this.#openStream(now);
  }

  onFenced(now: Instant, from: NodeId): void {
    if (this.#state !== "fencing" || !this.#deps.before.includes(from)) return;
    this.#fenced.add(from);
    this.#startReading(now);
  }

  #nextSubject(source: NodeId): PartitionSubject {
    const { partition, epoch, rows } = this.#deps;
    const keys = this.#read.includes(source) ? this.#damagedHashes : this.#wanted;
    const isCopy = this.#needsCopy || keys.size > WANTED_KEYS_MAX;
    if (isCopy) return { partition, epoch, part: "all", numbers: [] };
    if (keys.size > 0) return { partition, epoch, part: "keys", numbers: [...keys] };
    const tree = rows.tree(partition);
    const numbers = summarize(tree, Math.min(LEAVES, 1 + 2 * tree.leaves.used().length));
    return { partition, epoch, part: "differences", numbers };
  }

  #openStream(now: Instant): IncomingStream {
    const { streams, job, config, isPaused, onStreamEnded } = this.#deps;
    const source = this.#remaining[0]!;
    const subject = this.#nextSubject(source);
    const { part } = subject;
    const from = part === "all" ? this.#cursor : NO_CURSOR;
    const sink: BlockSink = {
      readyAt: () => (isPaused() ? Number.POSITIVE_INFINITY : job.readyAt),
      store: (at, block, done) => this.#storeBlock(at, block, part, done),
      onEnd: (at, result) => {
        this.#requestAt = result === "complete" ? at : at + config.repeatMs;
        if (result === "complete") this.#onRead(source, part, from !== NO_CURSOR);
        this.closeStream();
        onStreamEnded(at);
      },
    };
    return streams.open(now, source, encodeSubject(subject), sink, from);
  }

  /** With `differences`, the block has only metadata. The local rows must still become durable. */
  #storeBlock(
    now: Instant,
    block: Block,
    part: PartitionSubject["part"],
    done: OnBlockStored,
  ): void {
    const { partition, rows, job } = this.#deps;
    if (block.isIncomplete) this.#addFallbackSources();
    const records: AddressedRecord[] = [];
    for (const { key, record } of block.rows) {
      if (record.length === 0) {
        if (rows.get(partition, key) !== undefined) continue;
        this.damagedAt.add(this.#remaining[0]!);
        this.damagedKeys.add(key);
      } else if (part !== "differences") records.push({ partition, key, record });
      else if (!rows.dominates(partition, key, record)) this.#missing.add(wantedHashOf(key));
    }
    const bytes = sizeOfRows(records);
    job.charge(now, block.rows.length, bytes);
    this.rows += records.length;
    this.bytes += bytes;
    if (part !== "all") this.checkedRows += block.readRows ?? 0;
    else if (!block.isLast) this.#cursor = block.next;
    rows.storeBlock(records, done);
  }

  #onRead(source: NodeId, part: PartitionSubject["part"], isResumed: boolean): void {
    if (part === "all") [this.#needsCopy, this.#cursor] = [false, NO_CURSOR];
    this.#wanted = this.#missing;
    // Rule A21: the rows before the cursor are from an earlier time, or from another source.
    if (isResumed || this.#wanted.size > 0) return;
    if (!this.#read.includes(source)) this.#read.push(source);
    this.#remaining.shift();
  }

  #readBackBlock(now: Instant): void {
    const page = this.#readBack!.read(now, limitsOf(this.#deps.streams.blockBytes(now)));
    if (page === "later") return;
    this.checkedRows += page.rows;
    for (const key of page.damaged) this.#damagedHashes.add(wantedHashOf(key));
    if (page.next !== NO_CURSOR) return;
    this.#readBack = undefined;
    this.#requestAt = now;
    if (this.#damagedHashes.size > 0) this.#remaining = [...this.#read];
  }

  #requestFences(now: Instant): void {
    const { partition, epoch, before, send } = this.#deps;
    const { id } = this;
    for (const node of before) {
      if (!this.#fenced.has(node)) send(node, { kind: "fence-request", id, partition, epoch });
    }
    this.#startReading(now);
  }

  /**
   * Whether half of the old owners, including all reachable ones, have adopted the epoch. A write
   * for the old epoch can then no longer be acknowledged.
   */
  get isFenced(): boolean {
    const { before, isHalf, isUp } = this.#deps;
    if (!isHalf((node) => this.#fenced.has(node))) return false;
    return before.every((node) => this.#fenced.has(node) || !isUp(node));
  }

  #startReading(now: Instant): void {
    if (!this.isFenced) return;
    this.#state = "reading";
    this.#remaining = [...this.sources.all];
    this.#requestAt = now;
  }

  /** Skips a source that has been down for too long, if half of the old owners are reachable. */
  #skipDownSource(now: Instant): void {
    const { downtime, isHalf, isUp, self } = this.#deps;
    const source = this.#remaining[0];
    if (source === undefined) return this.#addFallbackSources();
    if (!downtime.isLongDown(now, source)) return;
    if (this.sources.fallbacks.length > 0 && !isHalf((node) => node === self || isUp(node))) return;
    this.#skipped.push(source);
    this.#read = this.#read.filter((node) => node !== source);
    this.#remaining.shift();
    this.#wanted = new Set();
    this.closeStream();
    this.#addFallbackSources();
  }

  /** Adds all other reachable old owners as sources. */
  #addFallbackSources(): void {
    this.#usesFallbacks = true;
    const { isUp } = this.#deps;
    for (const node of this.sources.fallbacks) {
      if (isUp(node) && !this.#read.includes(node) && !this.#remaining.includes(node)) {
        this.#remaining.push(node);
      }
    }
  }
}
