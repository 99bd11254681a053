/**
 * Implements `consume`, which passes the changes of a named consumer to a handler.
 *
 *     change ─▶ has a marker? ── no ─▶ handler ── returns ─▶ commit its writes with the marker
 *                    ▲                    │ throws
 *                    └───── backoff ──────┴── no retry left ─▶ commit a dead letter with the marker
 */
import { createHash } from "node:crypto";
import { inspect } from "node:util";
import { needsLinearizable } from "../../../core/model/ring/catalogue.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { Layout } from "../../../core/model/ring/layout.ts";
import { checkNames, invalidOption } from "../../request/call-options.ts";
import { type ErrorCode, GrammeError } from "../../request/gramme-error.ts";
import { toFullKey } from "../../request/user-key.ts";
import type { ConsumerRecords } from "../consumer-records.ts";
import {
  type Change,
  type EncodedChange,
  type Gap,
  type SnapshotRead,
  toChange,
  type ValueDecoding,
} from "../change.ts";
import type { Changes } from "../changes.ts";
import type { ChangesOptions } from "../feed-contract.ts";
import { isTemporary, type Lease, type NamedConsumer, pause } from "../named-consumer.ts";
import type { Transaction } from "../transaction.ts";
import { encodeChange, LetterRecords, restoreChange, type StoredLetter } from "./dead-letters.ts";
import type { ConsumeFailure, ConsumeOptions, HandledChange } from "./handler-contract.ts";
import { type MarkedChange, MarkerConflict, Markers } from "./markers.ts";
import { IN_SNAPSHOT, LAST_READ, SnapshotMarkers, withoutIncluded } from "./snapshot-markers.ts";

/** What a handler needs of its bucket and its store. */
export interface HandlerSource<V> {
  readonly bucket: {
    readonly name: string;
    transaction(body: (tx: Transaction<V>) => Promise<void>): Promise<void>;
  };
  readonly consumer: NamedConsumer;
  readonly rules: Required<ValueDecoding<V>>;
  readonly handler: (change: HandledChange<V>, tx: Transaction<V>) => unknown;
  layout(): Layout;
  isClosed(): boolean;
  /** Returns the bucket `_consumers`. */
  records<Value>(): ConsumerRecords<Value>;
  changes(options: ChangesOptions): Changes<V>;
}

type Failure = Pick<StoredLetter, "error" | "attempts" | "failedAt">;

const OPTIONS: ReadonlySet<string> = new Set<keyof ConsumeOptions>([
  "prefix",
  "signal",
  "snapshot",
  "untilCaughtUp",
  "retries",
  "backoffMs",
  "onError",
]);
const DEFAULTS = { retries: 5, backoffMs: 500 };
const BACKOFF_MS_MAX = 3_600_000;
const DOUBLINGS_MAX = 6;
const OUTAGE_PAUSE_MS = 1_000;
/** The change that has caused a crash is about a second of work after the committed cursor. */
const CRASH_COUNTING_MS = 30_000;
const POLL_MS = 1_000;
/** The length of a dead letter's parts falls until they fit into `request.valueBytesMax`. */
const PART_LENGTH = { max: 2 ** 18, min: 64 };
/** A journal drops its entries some time after its retention. */
const RETENTION_MARGIN_MS = 3_600_000;
const MESSAGE_LENGTH_MAX = 1_000;
/** These say nothing about a change, although a client does not retry them by itself. */
const OUTAGE_CODES: readonly ErrorCode[] = [
  "TIMED_OUT",
  "DISK_FULL",
  "OUT_OF_MEMORY",
  "INDEX_NOT_READY",
];

export async function consume<V>(source: HandlerSource<V>, options: ConsumeOptions): Promise<void> {
  checkConsumeOptions(source.handler, options);
  const { prefix, signal, snapshot, untilCaughtUp } = options;
  const { consumer } = source;
  while (!source.isClosed()) {
    let owner: Owner<V> | undefined;
    try {
      assertLinearizable(source);
      const feed = source.changes({ prefix, signal, snapshot, untilCaughtUp });
      for await (const { changes, lease } of feed.batches()) {
        assertLinearizable(source);
        if (lease === undefined) continue;
        if (owner?.lease.id !== lease) owner = new Owner(source, options, consumer.lease!);
        await owner.process(changes);
      }
      return;
    } catch (error) {
      if (error instanceof StoppedByCallback) throw error.cause;
      if (source.isClosed()) return;
      if (!isOutage(error)) throw error;
      await (options.onError ?? warnFor(source))({ type: "outage", error, key: undefined });
      await pause(consumer.clock, OUTAGE_PAUSE_MS, signal);
    }
  }
}

function assertLinearizable<V>(source: HandlerSource<V>): void {
  const { name } = source.bucket;
  if (source.layout().catalogue.rules(name).isLinearizable) return;
  throw new GrammeError("KIND_MISMATCH", needsLinearizable(name, "a feed handler"));
}

/** Its cause is what `onError` has thrown, which must not be taken for an outage. */
class StoppedByCallback extends Error {}

class LeaseEnded extends Error {}

class RepeatedCrash extends Error {}

/** Runs the handler under one lease. */
class Owner<V> {
  readonly lease: Lease;
  readonly #source: HandlerSource<V>;
  readonly #options: ConsumeOptions;
  readonly #markers: Markers;
  readonly #snapshotMarkers: SnapshotMarkers;
  readonly #letters: LetterRecords;
  #firstRunAt: number | undefined = undefined;
  /** A run that an outage has left counted must not count twice. */
  #countedRun: string | undefined = undefined;
  #pollAt = Number.NEGATIVE_INFINITY;

  constructor(source: HandlerSource<V>, options: ConsumeOptions, lease: Lease) {
    this.lease = lease;
    this.#source = source;
    this.#options = options;
    this.#markers = new Markers(source.records(), lease.prefix, source.layout().partitioner);
    this.#snapshotMarkers = new SnapshotMarkers(source.records(), lease, source.bucket.name);
    this.#letters = new LetterRecords(() => source.records(), source.consumer);
  }

  async process(changes: readonly Change<V>[]): Promise<void> {
    try {
      await this.#untilDone(() => this.#poll());
      for (const change of changes) {
        await this.#untilDone(() =>
          change.type === "gap" ? this.#recordGap(change) : this.#deliver(change),
        );
        this.lease.markDone(change);
      }
    } catch (error) {
      if (!(error instanceof LeaseEnded)) throw error;
      // After this, the feed can no longer commit the cursor of the unfinished batch.
      await this.lease.release();
    }
  }

  /** Repeats a step through outages, for as long as the lease lasts. */
  async #untilDone(step: () => Promise<void>): Promise<void> {
    for (;;) {
      await this.#confirmLease();
      try {
        return await step();
      } catch (error) {
        if (error instanceof MarkerConflict) continue;
        if (error instanceof StoppedByCallback || !isOutage(error)) throw error;
        await this.#report({ type: "outage", error, key: undefined });
        await this.lease.pause(OUTAGE_PAUSE_MS);
      }
    }
  }

  async #confirmLease(): Promise<void> {
    if (!(await this.lease.confirm())) throw new LeaseEnded();
  }

  async #deliver(whole: HandledChange<V>): Promise<void> {
    const { rules } = this.#source;
    const original = rules.encodings.get(whole)!;
    const { endsWrite, isSnapshot, position } = whole;
    const [encoded, marked] = await this.#unhandled(original, whole);
    if (encoded === undefined) return;
    const context = { endsWrite, isSnapshot, position, cursor: () => whole.cursor };
    const change =
      encoded === original ? whole : (toChange(encoded, context, rules) as HandledChange<V>);
    const { key } = encoded;
    // One write can end a collection and start one of another type.
    const kind = encoded.kind === "collection" ? encoded.dataType : encoded.kind;
    const id = idOf(this.lease.prefix, key, kind, change.id, position);
    const failure = await this.#runWithRetries(id, change, marked);
    if (failure === undefined) return;
    const text = encodeChange(change, encoded);
    for (let length = PART_LENGTH.max; ; length /= 4) {
      try {
        const stored = await this.#letters.split(id, text, length, idOf(text, length));
        return await this.#store({ id, key, ...failure, change: stored }, marked);
      } catch (error) {
        if (!GrammeError.is(error, "VALUE_TOO_LARGE") || length <= PART_LENGTH.min) throw error;
      }
    }
  }

  /** Returns the part of a change that no snapshot has given the handler, and its marker. */
  async #unhandled(
    encoded: EncodedChange,
    { position }: HandledChange<V>,
  ): Promise<readonly [EncodedChange | undefined, MarkedChange]> {
    const { key, read } = encoded;
    if (read !== undefined) {
      const reads = await this.#markers.readsOf(this.#inSnapshot(key, []));
      return [withoutIncluded(encoded, reads), this.#inSnapshot(key, [...reads, read])];
    }
    if (position === undefined) {
      const { bucket, consumer } = this.#source;
      const problem =
        `consumer ${consumer.name} has changes from when ${bucket.name} was a Dynamo bucket, ` +
        "which a handler could get twice";
      throw new GrammeError("KIND_MISMATCH", problem, {
        hint: "Read them with changes(), or remove the consumer and start with a snapshot",
      });
    }
    const { partition, sequence, index } = position;
    const name = `partition/${partition}`;
    const marked: MarkedChange = { name, partition, position: [sequence, index] };
    if (!this.#snapshotMarkers.areInUse) return [encoded, marked];
    const reads = await this.#markers.readsOf(this.#inSnapshot(key, []));
    if (!reads.some(({ after, upTo }) => (after ?? upTo) === undefined)) {
      // The snapshot of another owner may include this change, so it must skip the key.
      const last = this.#inSnapshot(key, [...reads, LAST_READ]);
      await this.#source.records().transaction((tx) => this.#markers.add(tx, last, last.partition));
    }
    return [withoutIncluded(encoded, reads, sequence), marked];
  }

  #inSnapshot(key: Key, reads: readonly SnapshotRead[]): MarkedChange {
    const partition = this.#markers.partitionOf(key);
    return { name: IN_SNAPSHOT + idOf(key), partition, position: [0, reads.length], reads };
  }

  get #ttlMs(): number {
    const settings = this.#source.layout().catalogue.get(this.#source.bucket.name);
    return (settings?.journal?.retentionMs ?? 0) + RETENTION_MARGIN_MS;
  }

  #store(letter: StoredLetter, marked: MarkedChange): Promise<void> {
    const [{ bucket }, key] = [this.#letters, this.#letters.keyOf(letter.id)];
    return bucket.transaction(async (tx) => {
      tx.put(key, letter);
      await this.#markers.add(tx, marked, this.#markers.partitionOf(toFullKey(bucket.name, key)));
    });
  }

  async #recordGap({ cursor }: Gap): Promise<void> {
    const error = new Error("the journal lost changes before the consumer could read them");
    await this.#report({ type: "gap", error, key: undefined });
    const id = idOf(cursor);
    await this.#letters.bucket.put(this.#letters.keyOf(id), { id, ...failureOf(error, 0) });
  }

  async #poll(): Promise<void> {
    const { clock } = this.#source.consumer;
    if (clock.now() < this.#pollAt) return;
    await this.#snapshotMarkers.step();
    const { bucket, replaysKey } = this.#letters;
    for await (const id of bucket.memberSet(replaysKey).scan()) await this.#replay(id);
    this.#pollAt = clock.now() + POLL_MS;
  }

  async #replay(id: string): Promise<void> {
    const [{ bucket, replaysKey }, key] = [this.#letters, this.#letters.keyOf(id)];
    const letter = await bucket.get(key);
    const text = letter && (await this.#letters.join(letter));
    let failure: Failure | undefined;
    if (letter !== undefined && text !== undefined) {
      const change = restoreChange(text, this.#source.rules);
      const marked = { name: `replay/${id}`, partition: this.#markers.partitionOf(letter.key!) };
      failure = await this.#runWithRetries(`${id}/${letter.attempts}`, change, marked);
      if (failure === undefined) await this.#letters.delete(id);
    }
    await bucket.transaction(async (tx) => {
      const current = await tx.get(key);
      tx.memberSet(replaysKey).delete(id);
      if (current === undefined || failure === undefined) return;
      tx.put(key, { ...current, ...failure, attempts: current.attempts + failure.attempts });
    });
  }

  /** Returns undefined once the change is done. It throws for an outage. */
  async #runWithRetries(
    id: string,
    change: HandledChange<V>,
    marked: MarkedChange,
  ): Promise<Failure | undefined> {
    const { retries = DEFAULTS.retries, backoffMs = DEFAULTS.backoffMs } = this.#options;
    while ((await this.#markers.find(marked)) === undefined) {
      await this.#confirmLease();
      try {
        await this.#countingCrashes(id, change, () => this.#run(change, marked));
        return undefined;
      } catch (error) {
        if (!isCausedByChange(error)) throw error;
        // A handler may fail because its process is stopping.
        await this.#confirmLease();
        // The cluster keeps the count, because a process may end before its last retry.
        const counter = this.#source.records().counter(`${this.lease.prefix}attempts/${id}`);
        const attempts = await counter.add(1, { ttlMs: this.#ttlMs });
        const isLast =
          attempts > retries ||
          error instanceof RepeatedCrash ||
          GrammeError.is(error, "CODEC_FAILED");
        await this.#report({ type: isLast ? "dead-letter" : "retry", error, key: change.key });
        if (isLast) return failureOf(error, attempts);
        await this.lease.pause(backoffMs * 2 ** Math.min(attempts - 1, DOUBLINGS_MAX));
      }
    }
    // The read that another owner has committed in this place may cover other members.
    if (marked.reads !== undefined) throw new MarkerConflict();
    return undefined;
  }

  /** After a crash, a run counts as another one until it has ended. That costs two writes. */
  async #countingCrashes(
    id: string,
    change: HandledChange<V>,
    run: () => Promise<void>,
  ): Promise<void> {
    const now = this.#source.consumer.clock.now();
    const isEarly = now < (this.#firstRunAt ??= now) + CRASH_COUNTING_MS;
    if (!this.lease.followsCrash || !(isEarly || change.isSnapshot)) return run();
    const [records, key] = [this.#source.records(), `${this.lease.prefix}crashes/${id}`];
    const amount = this.#countedRun === key ? 0 : 1;
    this.#countedRun = key;
    const crashes = (await records.counter(key).add(amount, { ttlMs: this.#ttlMs })) - 1;
    if (crashes > (this.#options.retries ?? DEFAULTS.retries)) {
      throw new RepeatedCrash("the process has ended again and again while it handled this change");
    }
    try {
      await run();
    } finally {
      await records.delete(key);
      this.#countedRun = undefined;
    }
  }

  #run(change: HandledChange<V>, marked: MarkedChange): Promise<void> {
    const { bucket, handler } = this.#source;
    return bucket.transaction(async (tx) => {
      const attempt = tx.in({ "~join": (own) => own });
      try {
        await handler(change, tx);
      } catch (error) {
        // The handler may have replaced the error of a read with its own.
        const failed = await attempt.end();
        throw isOutage(failed?.error) ? failed!.error : error;
      }
      const written = attempt.batch.items[0]?.key;
      if (written === undefined) return;
      if (change.isSnapshot) {
        // A later owner may have removed the markers of the snapshot.
        await this.#confirmLease();
      }
      await this.#markers.add(tx, marked, this.#source.layout().partitioner.of(written));
    });
  }

  async #report(failure: ConsumeFailure): Promise<void> {
    try {
      await (this.#options.onError ?? warnFor(this.#source))(failure);
    } catch (cause) {
      throw new StoppedByCallback("onError has thrown", { cause });
    }
  }
}

function checkConsumeOptions(handler: unknown, options: ConsumeOptions): void {
  if (typeof handler !== "function") throw invalidOption("the handler", "a function", handler);
  checkNames("consume", options, OPTIONS);
  const { retries = 0, backoffMs = 0, onError = handler } = options;
  if (!(Number.isInteger(retries) || retries === Infinity) || retries < 0) {
    throw invalidOption("retries", "an integer from 0, or Infinity", retries);
  }
  if (!Number.isFinite(backoffMs) || backoffMs < 0 || backoffMs > BACKOFF_MS_MAX) {
    throw invalidOption("backoffMs", `a number from 0 to ${BACKOFF_MS_MAX}`, backoffMs);
  }
  if (typeof onError !== "function") throw invalidOption("onError", "a function", onError);
}

/** A warning has no key, because warnings end up in logs. */
function warnFor<V>({ bucket, consumer }: HandlerSource<V>): (failure: ConsumeFailure) => void {
  return ({ type, error }) => {
    const command = `gramme changes -b ${bucket.name} --dead-letters ${consumer.name}`;
    const isRetried = type === "retry" || type === "outage";
    const action = isRetried ? "will try again" : `stores a dead letter (see ${command})`;
    process.emitWarning(
      `consumer ${consumer.name} of ${bucket.name} ${action}: ${messageOf(error)}`,
    );
  };
}

function isOutage(error: unknown): boolean {
  const seen = new Set<unknown>();
  for (let each = error; each instanceof Error && !seen.has(each); each = each.cause) {
    if (isTemporary(each) || (GrammeError.is(each) && OUTAGE_CODES.includes(each.code))) {
      return true;
    }
    seen.add(each);
  }
  return false;
}

function isCausedByChange(error: unknown): boolean {
  const isOwn = [MarkerConflict, LeaseEnded].some((type) => error instanceof type);
  // After these, every change would fail in the same way.
  const isRefused = GrammeError.is(error, "FORBIDDEN") || GrammeError.is(error, "KIND_MISMATCH");
  return !isOwn && !isOutage(error) && !isRefused;
}

function failureOf(error: unknown, attempts: number): Failure {
  return { error: messageOf(error), attempts, failedAt: Date.now() };
}

function messageOf(error: unknown): string {
  return (error instanceof Error ? error.message : inspect(error)).slice(0, MESSAGE_LENGTH_MAX);
}

function idOf(...parts: readonly unknown[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, 24);
}
