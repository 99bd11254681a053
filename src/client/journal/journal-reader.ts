/**
 * Reads one journal from all members, in rounds. `JournalMerge` decides what to read and what to
 * return, and this class does the requests.
 *
 *     round: a read of every member ─▶ entries ─▶ round ─▶ …
 *        ▲                          └▶ none ─▶ a waiting request to every member ─┐
 *        └────────────────────────────────────────────── the first response ◀─────┘
 *
 * A round does not wait for a member whose last read has failed.
 */
import { binaryToBytes, bytesToBinary } from "../../core/base/utf8.ts";
import {
  decodePosition,
  encodePosition,
  type FeedPosition,
  stateAt,
} from "../../core/feed/cursor.ts";
import {
  JournalMerge,
  type PlannedRead,
  type TakenEntries,
} from "../../core/feed/journal-merge.ts";
import type { DeclaredLevel } from "../../core/model/buckets/catalogue.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { US_PER_MS } from "../../core/journal/cluster-clock.ts";
import type { Copyset } from "../../core/model/ring/copysets.ts";
import { bucketOfJournal, FROM_NOW } from "../../core/journal/reads.ts";
import { SILENCE_MS } from "../../core/retry/retries.ts";
import type { JournalResponse } from "../../core/wire/journal-codec.ts";
import { aborted, closed } from "../request/call.ts";
import { awaitNodes, CallRetries } from "../request/call-retries.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { RowBackend } from "../scan/row-backend.ts";

export interface JournalReaderOptions {
  /** The name of a bucket, or the result of `backupJournalOf`. */
  readonly journal: string;
  /** See `JournalQuery`. With 0, the bucket needs the setting `journal`. */
  readonly leaseMs: number;
  /** Selects the rows whose key starts with this. It includes the bucket. */
  readonly prefix?: string | undefined;
  /** The default is the present moment. */
  readonly cursor?: string | undefined;
  /** Whether a start at the present moment needs `JournalMerge.hasQuorum`, to rule out a gap. */
  readonly needsQuorum?: boolean;
  /** Receives the `grantedPrefix` of each response. */
  readonly onGranted?: (prefix: string) => void;
  readonly signal?: AbortSignal | undefined;
}

export interface JournalBatch extends TakenEntries {
  /** Up to this cluster time, every acknowledged write has been returned, or a gap. */
  readonly time: number;
  /** Resumes after these entries. */
  readonly cursor: string;
  /** The cluster time minus the wall-clock time of this process. */
  readonly aheadUs: number;
}

/** `next` returns after this time even if it has nothing to report. */
export const HEARTBEAT_MS = 1_000;
/** No round depends on a waiting request, so its member is not probed meanwhile. */
const WAITING_TIMEOUT_MS = 10_000;
/** A member whose last read has failed is read at this interval. */
const RETRY_MS = 250;
/** Rounds start at least this far apart. The pause grows while entries wait for a member. */
const PAUSE_MS = { min: 4, max: 100 };

export class JournalReader {
  /** The default W of each member that has responded. */
  readonly writeLevels: Map<NodeId, DeclaredLevel> = new Map();
  readonly #backend: RowBackend;
  readonly #options: JournalReaderOptions;
  readonly #reading: Set<string> = new Set();
  readonly #waitingAt: Set<NodeId> = new Set();
  /** When each member whose last read has failed is asked again. */
  readonly #retryAt: Map<NodeId, number> = new Map();
  #merge: JournalMerge | undefined = undefined;
  #start: FeedPosition | undefined = undefined;
  #plannedEpoch = 0;
  /** The latest layout epoch that a member has reported. */
  #epoch = 0;
  #aheadUs = 0;
  #latestTime = 0;
  #report = { consumer: "", consumerTime: 0 };
  #problem = "";
  #roundAt = 0;
  #pauseMs = PAUSE_MS.min;
  #isIdle = false;
  /** Set if a read of this round has left more to read, even if it has selected nothing. */
  #isCatchingUp = false;
  #error: Error | undefined = undefined;
  readonly #sleepers: Set<() => void> = new Set();

  /** Rejects with INVALID_ARGUMENT if the cursor is not one of this journal. */
  static async open(backend: RowBackend, options: JournalReaderOptions): Promise<JournalReader> {
    const { cursor, journal, signal } = options;
    const position = cursor === undefined ? undefined : parseCursor(cursor, journal);
    if (signal?.aborted === true) throw aborted(signal);
    const reader = new JournalReader(backend, options);
    try {
      reader.#start = position ?? (await reader.#positionNow());
    } catch (error) {
      reader.close();
      throw error;
    }
    reader.#merge = new JournalMerge(reader.#start);
    return reader;
  }

  private constructor(backend: RowBackend, options: JournalReaderOptions) {
    this.#backend = backend;
    this.#options = options;
    options.signal?.addEventListener("abort", this.#onAbort);
  }

  /** The position at which the reader was opened. */
  get start(): FeedPosition {
    return this.#start!;
  }

  /** See `JournalMerge.copysets`. */
  get copysets(): readonly Copyset[] | undefined {
    return this.#merge!.copysets;
  }

  /** Resolves with new entries, or after about a second. Only one call may be pending. */
  async next(): Promise<JournalBatch> {
    const merge = this.#merge!;
    for (const endsAt = performance.now() + HEARTBEAT_MS; ;) {
      if (this.#isIdle) await this.#waitForEntries(endsAt);
      await this.pause(this.#roundAt + this.#pauseMs - performance.now());
      this.#isCatchingUp = false;
      await this.#round();
      this.#plan();
      // A newer layout may have members whose journals have not been read.
      const merged = merge.take(this.#epoch <= this.#plannedEpoch);
      const hasNews = merged.entries.length > 0 || merged.hasGap || merged.holes.length > 0;
      this.#isIdle = !merge.hasBacklog;
      const isStalled = !hasNews && !this.#isIdle && !this.#isCatchingUp;
      this.#pauseMs = isStalled ? Math.min(2 * this.#pauseMs, PAUSE_MS.max) : PAUSE_MS.min;
      if (!hasNews && performance.now() < endsAt) continue;
      const { time } = merge;
      const cursor = formatCursor(merged.positionAt(Infinity, stateAt(time)));
      return { ...merged, time, cursor, aheadUs: this.#aheadUs };
    }
  }

  /** Returns the present state of each member, or undefined for one that does not respond. */
  async readNow(): Promise<ReadonlyMap<NodeId, JournalResponse | undefined>> {
    const results = new Map<NodeId, JournalResponse | undefined>();
    await Promise.all(this.#askMembers(results));
    if (this.#error !== undefined) throw this.#error;
    return results;
  }

  /** Tells the members, with the next reads, up to which time a consumer is done. 0 removes it. */
  report(consumer: string, time: number): void {
    this.#report = { consumer, consumerTime: time };
  }

  /** Waits, but rejects as soon as the reader has ended. */
  async pause(ms: number): Promise<void> {
    for (const until = performance.now() + ms; ;) {
      await this.#sleep(until - performance.now());
      if (until - performance.now() < 1) return;
    }
  }

  /** A pending or later `next` rejects with CLOSED. */
  close(): void {
    this.#fail(closed());
  }

  readonly #onAbort = (): void => this.#fail(aborted(this.#options.signal!));

  #fail(error: Error): void {
    this.#error ??= error;
    this.#options.signal?.removeEventListener("abort", this.#onAbort);
    this.#wake();
  }

  /** Returns early if a response arrives. */
  async #sleep(ms: number): Promise<void> {
    if (ms > 0 && this.#error === undefined) {
      const timer = setTimeout(() => this.#wake(), ms);
      await new Promise<void>((resolve) => this.#sleepers.add(resolve));
      clearTimeout(timer);
    }
    if (this.#error !== undefined) throw this.#error;
  }

  #wake(): void {
    for (const resolve of this.#sleepers) resolve();
    this.#sleepers.clear();
  }

  async #positionNow(): Promise<FeedPosition> {
    for (const retries = new CallRetries(this.#backend, this.#options); ;) {
      const results = new Map<NodeId, JournalResponse | undefined>();
      const reads = this.#askMembers(results);
      const { journal, needsQuorum = false } = this.#options;
      const { catalogue } = this.#backend.layout();
      const bucket = bucketOfJournal(journal);
      const isLinearizable = bucket !== undefined && catalogue.rules(bucket).isLinearizable;
      const positionOf = (): FeedPosition | undefined =>
        JournalMerge.positionNow(journal, results, isLinearizable);
      // The calls of a store may be waiting, so a slow member is left behind if it is not needed.
      await awaitNodes(reads, () => {
        return needsQuorum && JournalMerge.hasQuorum(results) && positionOf()
          ? SILENCE_MS
          : Infinity;
      });
      const position = positionOf();
      const canStart = !needsQuorum || JournalMerge.hasQuorum(results);
      if (position !== undefined && canStart) return position;
      if (this.#error !== undefined) throw this.#error;
      if (!(await retries.wait())) {
        const problem = `too few members serve the journal ${journal}: ${this.#problem}`;
        throw new GrammeError("UNAVAILABLE", problem, { remedy: "Check gramme status, and retry" });
      }
    }
  }

  #askMembers(results: Map<NodeId, JournalResponse | undefined>): Promise<void>[] {
    return this.#members().map(async (node) => {
      const read = { node, author: "", after: FROM_NOW, bytesMax: 0, knownStep: 0 } as const;
      results.set(node, undefined);
      results.set(node, await this.#send(read, false));
    });
  }

  #members(): readonly NodeId[] {
    return this.#backend.layout().nodes.map(({ id }) => id);
  }

  #plan(): readonly PlannedRead[] {
    this.#plannedEpoch = this.#backend.layout().epoch;
    return this.#merge!.plan(this.#members(), this.#backend.layout().removed);
  }

  async #round(): Promise<void> {
    const now = (this.#roundAt = performance.now());
    const awaited = new Set<PlannedRead>();
    for (const read of this.#plan()) {
      const retryAt = this.#retryAt.get(read.node);
      if (this.#reading.has(read.author || read.node) || (retryAt ?? 0) > now) {
        if (retryAt !== undefined) this.#merge!.onResult(read, undefined, false);
        continue;
      }
      if (retryAt === undefined) awaited.add(read);
      void this.#read(read).then(() => awaited.delete(read) && awaited.size === 0 && this.#wake());
    }
    // A member that is even slower counts as unreachable, but its response is still used.
    const endsAt = now + HEARTBEAT_MS;
    while (awaited.size > 0 && performance.now() < endsAt) {
      await this.#sleep(endsAt - performance.now());
    }
    // After a pause of this process, the responses may be waiting in its sockets.
    if (awaited.size > 0) await this.#sleep(PAUSE_MS.max);
    for (const read of awaited) this.#onRead(read, undefined, false);
  }

  async #read(read: PlannedRead): Promise<void> {
    const epoch = this.#plannedEpoch;
    this.#reading.add(read.author || read.node);
    const response = await this.#send(read, false);
    this.#reading.delete(read.author || read.node);
    this.#onRead(read, response, epoch === this.#plannedEpoch);
  }

  #onRead(read: PlannedRead, response: JournalResponse | undefined, isAfterPlan: boolean): void {
    if (response?.isKept === true) this.#retryAt.delete(read.node);
    else this.#retryAt.set(read.node, performance.now() + RETRY_MS);
    this.#isCatchingUp ||= response?.hasMore === true && response.upTo > read.after;
    this.#merge!.onResult(read, response, isAfterPlan);
  }

  async #waitForEntries(endsAt: number): Promise<void> {
    for (const read of this.#plan()) {
      const { node, author } = read;
      if (author !== "" || this.#retryAt.has(node) || this.#waitingAt.has(node)) continue;
      this.#waitingAt.add(node);
      void this.#send({ ...read, bytesMax: 0 }, true).then((response) => {
        this.#waitingAt.delete(node);
        // A node with too many waiting requests is read at a fixed rate instead.
        if (response === undefined) this.#pauseMs = PAUSE_MS.max;
        this.#isIdle = false;
        this.#wake();
      });
    }
    const until = Math.min(
      endsAt,
      performance.now() + (this.#retryAt.size > 0 ? RETRY_MS : Infinity),
    );
    while (this.#isIdle && performance.now() < until) await this.#sleep(until - performance.now());
  }

  /** Returns undefined if the request has failed. It never rejects. */
  async #send(
    { node, ...read }: PlannedRead,
    waits: boolean,
  ): Promise<JournalResponse | undefined> {
    const { journal, leaseMs, prefix = "" } = this.#options;
    const query = { journal, ...read, prefix, leaseMs, ...this.#report };
    try {
      const request = { kind: "journal-request", ...query, waits } as const;
      const response = await this.#backend.copy(
        node,
        request,
        waits ? WAITING_TIMEOUT_MS : undefined,
      );
      if (response.kind !== "journal-response") {
        this.#problem = response.kind === "failed" ? response.detail : `${node} is busy`;
        return undefined;
      }
      if (this.#error === undefined) this.#options.onGranted?.(response.grantedPrefix);
      if (!response.isKept) this.#problem = `${node} has too many journals, or an older layout`;
      if (response.hasLostLogs) this.#problem = `${node} is recovering its commit logs`;
      this.#epoch = Math.max(this.#epoch, response.epoch);
      this.writeLevels.set(node, response.w);
      // The time of a member that has just started can be far behind.
      if (response.time > this.#latestTime) {
        this.#latestTime = response.time;
        this.#aheadUs = response.time - Date.now() * US_PER_MS;
      }
      return response;
    } catch (error) {
      this.#fail(error as Error);
      return undefined;
    }
  }
}

/** A cursor is safe in a URL, in a header and as an argument. */
export function formatCursor(position: FeedPosition): string {
  const base64 = btoa(bytesToBinary(encodePosition(position)));
  return base64.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

export function parseCursor(cursor: string, journal: string): FeedPosition {
  const isBase64 = /^[\w-]+$/.test(cursor) && cursor.length % 4 !== 1;
  const binary = isBase64 ? atob(cursor.replaceAll("-", "+").replaceAll("_", "/")) : "";
  const position = decodePosition(binaryToBytes(binary));
  if (position?.journal === journal) return position;
  const problem =
    position === undefined
      ? "the cursor is not one of a change feed"
      : `the cursor belongs to the changes of ${position.journal}, not of ${journal}`;
  throw new GrammeError("INVALID_ARGUMENT", problem, {
    remedy: "Pass the cursor of a change, as it is",
  });
}
