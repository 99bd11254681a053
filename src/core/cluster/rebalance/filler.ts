/**
 * What this node has to be filled with before it may own it, a few partitions at a time.
 *
 *     layout: 12 and 47 are filling, with this node among the next owners
 *         ──▶ Fill of 12, Fill of 47 ──all durable──▶ filled: the voters are told
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { FILLING } from "../../model/ring/change.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { Absences } from "./absences.ts";
import type { LayoutFact } from "./events.ts";
import { Fill } from "./fill.ts";
import { type LayoutConfig, OUTLINES_WEIGHT } from "./layout-config.ts";
import type { Fenced, LayoutMessage, RowsRefused, RowsTold } from "./messages.ts";
import type { OwnRows } from "./own-rows.ts";
import type { RowStore } from "./row-store.ts";
import { type Sources, sourcesFor } from "./sources.ts";

export interface FillerSetup {
  readonly self: NodeId;
  readonly config: LayoutConfig;
  readonly rows: RowStore;
  readonly own: OwnRows;
  readonly effects: Pick<Effects<never, LayoutFact>, "note">;
  readonly send: (to: NodeId, message: LayoutMessage) => void;
  readonly isUp: (peer: NodeId) => boolean;
  readonly absences: Absences;
  readonly isOver: (from: NodeId, era: number) => boolean;
  readonly share: (now: Instant) => number;
  /** Brings the registers of a partition to its new owners; they are in no row of it. */
  readonly carry: (now: Instant, partition: number, done: (now: Instant) => void) => void;
  /** There is something new to tell. */
  readonly onFilled: (now: Instant) => void;
}

/** A partition on its way to this node. */
export interface FillReport {
  readonly partition: number;
  /** Who has to say something next. */
  readonly waitsFor: NodeId | undefined;
  readonly rows: number;
  readonly bytes: number;
}

/** What to do when all of it is here. */
interface Take {
  readonly fill: Fill;
  readonly done: () => void;
}

interface Offer {
  readonly from: NodeId;
  readonly epoch: number;
  readonly done: () => void;
}

const NEVER = Number.POSITIVE_INFINITY;

export class Filler {
  readonly #setup: FillerSetup;
  readonly #fills: Map<number, Fill> = new Map();
  /** Partitions that are filling and need nothing more from this node. */
  readonly #filled: Set<number> = new Set();
  /** Rows of partitions that this node holds, and somebody else has found. */
  readonly #takes: Map<number, Take> = new Map();
  /** Those that wait for their turn: one that has failed comes behind the others. */
  readonly #offers: Map<number, Offer> = new Map();
  #waiting: readonly number[] = [];
  #beginAt: Instant = NEVER;
  /** No page is asked for before. */
  #restsUntil: Instant = Number.NEGATIVE_INFINITY;
  #pausedAt: Instant = NEVER;
  #layout: Layout;
  #lastId: number;

  constructor(setup: FillerSetup, layout: Layout, firstId: number) {
    this.#setup = setup;
    this.#layout = layout;
    this.#lastId = firstId;
  }

  get filled(): readonly number[] {
    return [...this.#filled];
  }

  report(): readonly FillReport[] {
    return [...this.#fills.values()].map(({ partition, waitsFor, rows, bytes }) => {
      return { partition, waitsFor, rows, bytes };
    });
  }

  get nextDeadline(): Instant {
    let at = NEVER;
    for (const fill of this.#going()) at = Math.min(at, this.#dueAt(fill));
    return Math.min(at, this.#beginAt);
  }

  onLayout(now: Instant, layout: Layout): void {
    this.#layout = layout;
    this.#countPause(now);
    for (const { partition, epoch } of this.#fills.values()) {
      if (layout.epochOf(partition) !== epoch) this.#fills.delete(partition);
    }
    for (const { fill } of this.#takes.values()) {
      const isThere = fill.sources.all.every((source) => layout.node(source) !== undefined);
      if (!isThere || layout.epochOf(fill.partition) !== fill.epoch) {
        this.#takes.delete(fill.partition);
      }
    }
    this.#filled.clear();
    const waiting: number[] = [];
    const stages = layout.change?.stages ?? [];
    for (let partition = 0; partition < stages.length; partition++) {
      if (stages[partition] !== FILLING || this.#fills.has(partition)) continue;
      if (!layout.holders(partition).coOwners.includes(this.#setup.self)) continue;
      if (this.#needsNothing(partition) || this.#isFilled(partition)) this.#filled.add(partition);
      else waiting.push(partition);
    }
    this.#waiting = waiting;
    this.#begin(now);
  }

  /** Reads the rows that `from` has of a partition and does not hold any more. */
  take(now: Instant, from: NodeId, partition: number, done: () => void): void {
    if (!this.#takes.has(partition)) {
      this.#offers.set(partition, { from, epoch: this.#layout.epochOf(partition), done });
    }
    this.#beginTakes(now);
  }

  #beginTakes(now: Instant): void {
    for (const [partition, { from, epoch, done }] of this.#offers) {
      if (this.#takes.size >= this.#setup.config.fillsMax) return;
      this.#offers.delete(partition);
      if (epoch !== this.#layout.epochOf(partition) || !this.#setup.isUp(from)) continue;
      const fill = this.#fillFrom(now, partition, [from], { all: [from], instead: [] });
      this.#takes.set(partition, { fill, done });
      fill.advance(now);
    }
  }

  /** It may have left for good. If not, it offers them again. */
  onPeerLost(peer: NodeId): void {
    for (const { fill } of this.#takes.values()) {
      if (fill.waitsFor === peer) this.#takes.delete(fill.partition);
    }
  }

  /** Rows may be missing that were read: everything begins anew, in a while. */
  onRowRefused(now: Instant): void {
    if (this.#fills.size + this.#takes.size === 0) return;
    this.#waiting = [...this.#waiting, ...this.#fills.keys()];
    this.#fills.clear();
    for (const { fill } of this.#takes.values()) {
      if (fill.rows > 0) this.#takes.delete(fill.partition);
    }
    this.#beginAt = now + this.#setup.config.repeatMs;
  }

  advance(now: Instant): void {
    if (now >= this.#beginAt) this.#begin(now);
    for (const fill of this.#going()) {
      if (now < this.#dueAt(fill)) continue;
      if (fill.isReading) this.#rest(now, fill.isVerifying ? OUTLINES_WEIGHT : 1);
      fill.advance(now);
      this.#finish(now, fill);
    }
  }

  /**
   * Pages come from several nodes, and this one may serve clients as well: between any two. A row
   * that is larger than a page counts for as many as it would fill.
   */
  #rest(now: Instant, pages: number): void {
    const { config, share } = this.#setup;
    const restMs = (pages * config.pagePauseMs) / share(now);
    this.#restsUntil = Math.max(this.#restsUntil, now) + restMs;
  }

  #dueAt(fill: Fill): Instant {
    return fill.isReading ? Math.max(fill.nextDeadline, this.#restsUntil) : fill.nextDeadline;
  }

  /** How long a fill takes tells how fast rows come: a pause says nothing of that. */
  #countPause(now: Instant): void {
    if (this.#isPaused) {
      this.#pausedAt = Math.min(this.#pausedAt, now);
    } else {
      for (const fill of this.#fills.values()) fill.startedAt += Math.max(0, now - this.#pausedAt);
      this.#pausedAt = NEVER;
    }
  }

  /** Those that go on: not what a paused change has begun. */
  *#going(): Iterable<Fill> {
    if (!this.#isPaused) yield* this.#fills.values();
    for (const { fill } of this.#takes.values()) yield fill;
  }

  /** What was asked for before still comes; the next page is asked for when the change goes on. */
  get #isPaused(): boolean {
    return this.#layout.change?.isPaused === true;
  }

  onFenced(now: Instant, from: NodeId, { id }: Fenced): void {
    this.#fillOf(id)?.onFenced(now, from);
  }

  onRows(now: Instant, from: NodeId, told: RowsTold): void {
    const fill = this.#fillOf(told.id);
    if (fill?.isWaitingFor(from, told) !== true) return;
    // What was read long ago may have been forgotten since: all of it is read again.
    if (this.#setup.isOver(from, told.era)) return fill.onRefused(now, from);
    const { rows } = this.#setup;
    for (const { key, record } of told.rows) {
      if (told.kind === "outlines-told") {
        if (!rows.absorbs(fill.partition, key, record)) return fill.onLacking(now);
      } else if (!rows.merge(fill.partition, key, record)) {
        // One that cannot be joined now comes again with its page.
        return;
      }
    }
    const bytes = told.rows.reduce((sum, { record }) => sum + record.length, 0);
    this.#rest(now, Math.floor(bytes / this.#setup.config.pageBytes));
    fill.onRows(now, from, told);
    this.#finish(now, fill);
  }

  onRefused(now: Instant, from: NodeId, { id }: RowsRefused): void {
    this.#fillOf(id)?.onRefused(now, from);
  }

  #begin(now: Instant): void {
    const { self, config } = this.#setup;
    this.#beginAt = NEVER;
    if (this.#isPaused) return;
    while (this.#waiting.length > 0 && this.#fills.size < config.fillsMax) {
      const partition = this.#waiting[0]!;
      this.#waiting = this.#waiting.slice(1);
      const { owners: before, coOwners: after } = this.#layout.holders(partition);
      const fill = this.#fillFrom(now, partition, before, sourcesFor(self, before, after));
      this.#fills.set(partition, fill);
      fill.advance(now);
    }
  }

  #fillFrom(now: Instant, partition: number, before: readonly NodeId[], sources: Sources): Fill {
    const { self, config, isUp, absences, send } = this.#setup;
    const epoch = this.#layout.epochOf(partition);
    const nextId = (): number => ++this.#lastId;
    const isHeld = this.#layout.isOwner(self, partition);
    const way = { nextId, partition, epoch, before, self, sources, isHeld };
    return new Fill(now, { ...way, config, isUp, absences, send });
  }

  #needsNothing(partition: number): boolean {
    const { owners, coOwners } = this.#layout.holders(partition);
    return sourcesFor(this.#setup.self, owners, coOwners).all.length === 0;
  }

  *#all(): Iterable<Fill> {
    yield* this.#fills.values();
    for (const { fill } of this.#takes.values()) yield fill;
  }

  /** All is read: once the registers are there as well, and all is durable, it is filled. */
  #finish(now: Instant, fill: Fill): void {
    if (!fill.isRead) return;
    fill.store();
    const { partition } = fill;
    const take = this.#takes.get(partition);
    if (take?.fill === fill) return this.#finishTake(partition, take);
    this.#setup.carry(now, partition, () => {
      if (this.#fills.get(partition) === fill) this.#noteFilled(fill);
    });
  }

  #noteFilled(fill: Fill): void {
    const { partition, epoch } = fill;
    const writer = new ByteWriter();
    writer.varint(epoch);
    this.#setup.own.put(rowName(partition), writer.finish(), (now, answer) => {
      if (this.#fills.get(partition) !== fill) return;
      this.#fills.delete(partition);
      // Without room for that word there was none for the rows: all begins anew.
      if (answer === "durable") this.#onFilled(now, fill);
      else this.#waiting = [...this.#waiting, partition];
      this.#begin(now);
    });
  }

  #finishTake(partition: number, take: Take): void {
    this.#setup.own.putVital("taken", new Uint8Array(1), (now, answer) => {
      if (this.#takes.get(partition) !== take) return;
      this.#takes.delete(partition);
      if (answer === "durable" && take.fill.without.length === 0) take.done();
      this.#beginTakes(now);
    });
  }

  #onFilled(now: Instant, { partition, from, without, rows, bytes, startedAt }: Fill): void {
    this.#filled.add(partition);
    const { effects, onFilled } = this.#setup;
    const elapsedMs = now - startedAt;
    const read = { partition, from, without, rows, bytes };
    effects.note({ kind: "partition-filled", ...read, elapsedMs });
    onFilled(now);
  }

  #isFilled(partition: number): boolean {
    const row = this.#setup.own.get(rowName(partition));
    return row !== undefined && new ByteReader(row).varint() === this.#layout.epochOf(partition);
  }

  #fillOf(id: number): Fill | undefined {
    for (const fill of this.#all()) if (fill.id === id) return fill;
    return undefined;
  }
}

function rowName(partition: number): string {
  return `filled-${partition}`;
}
