/**
 * Serves the reads of journals, and records how far each consumer has read.
 *
 * A read promises that no further entry will have a time up to its end. It therefore ends before
 * the first entry that is not durable yet, and before a time that the member has reserved on its
 * disk. The clock starts from that time after a restart.
 *
 * A reservation lies in the future, but a restart must not advance cluster time: a backup would
 * then date the writes around the restart wrongly. A member therefore releases its reservation when
 * it shuts down. After a crash, it starts only once the reserved time has come.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import type { Instant } from "../base/instant.ts";
import { type Key, headerKeyOf } from "../model/keys/key.ts";
import { JOURNAL_PARTITION } from "../storage/engine.ts";
import { US_PER_MS } from "./cluster-clock.ts";
import { encodeHistory, NO_HISTORY } from "./copyset-history.ts";
import { decodeEntries, writeEntry } from "./entry.ts";
import { journalId, type JournalRows } from "./journal.ts";
import {
  bucketOfJournal,
  FROM_NOW,
  type JournalQuery,
  type JournalReport,
  type JournalResult,
  REGISTER_CONSUMER,
} from "./reads.ts";
import type { JournalAppender } from "./appender.ts";
import { isComplete, type JournalDeps, type JournalStore } from "./store.ts";
import type { JournalActivation } from "./activation.ts";

const RESERVED_KEY = "@/reserved" as Key;
/** A reader polls at least once per second, so it never waits for a reservation. */
const RESERVATION_MS = { length: 2_000, renewBelow: 1_250 };
const CONSUMERS_MAX = 256;
const CONSUMER_SAVE_MS = 5_000;
const NO_LOGS = { logs: [], hasLostLogs: false };

/** Returns how long a member must wait before it starts. `clockMs` is the time of its clock. */
export function reservationLeftMs(rows: JournalRows, clockMs: number): number {
  const { until, lengthMs } = storedReservation(rows);
  // The length limits the wait if the clock is behind cluster time.
  return Math.max(0, Math.min(lengthMs, Math.ceil(until / US_PER_MS - clockMs)));
}

export class JournalReadHandler {
  readonly #deps: JournalDeps;
  readonly #store: JournalStore;
  readonly #activation: JournalActivation;
  readonly #appender: JournalAppender;
  /** `requested` is 0 until this boot has made a reservation. */
  readonly #reserved: { requested: number; durable: number };
  #consumersSavedAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(
    deps: JournalDeps,
    store: JournalStore,
    activation: JournalActivation,
    appender: JournalAppender,
  ) {
    this.#deps = deps;
    this.#store = store;
    this.#activation = activation;
    this.#appender = appender;
    const durable = this.#store.all.size === 0 ? 0 : storedReservation(deps.rows).until;
    this.#reserved = { requested: 0, durable };
  }

  /** No read has returned a later time. */
  get reservedUntil(): number {
    return this.#reserved.durable;
  }

  /** Gives up the reserved time that no read has used. The member must serve no further read. */
  releaseReservation(): void {
    if (this.#reserved.requested > 0) this.#writeReservation(this.#store.clock.latest, 0);
  }

  read(query: JournalQuery): JournalResult {
    const { journal: name, author, after, bytesMax, prefix } = query;
    this.#activation.applyIfDue();
    if (query.leaseMs > 0) this.#activation.lease(name, query.leaseMs);
    if (query.consumer !== "") this.#recordConsumer(query);
    // The reader compares this time with that of other members, so it must not lack any downtime.
    const time = this.#store.unconfirmed.isOpen ? this.#store.timeOfWrite() : this.#store.time();
    const journal = this.#store.all.get(journalId(name, author || undefined));
    const isKept = journal !== undefined && journal.isOn && isComplete(journal);
    const inherited = [...this.#store.all.values()].flatMap((each) => {
      const isListed = each.name === name && each.isOn && each.head.end > 0;
      return isListed ? [{ author: each.author!, end: each.head.end }] : [];
    });
    const logs = after === FROM_NOW ? this.#logsOf(bucketOfJournal(name)) : NO_LOGS;
    const own = this.#store.on.get(name)?.history ?? NO_HISTORY;
    const lastStep = own.steps.at(-1)?.time ?? 0;
    const history = (query.knownStep ?? lastStep) === lastStep ? EMPTY_BYTES : encodeHistory(own);
    const result = { isKept, time, w: this.#deps.config.w, history, inherited, ...logs };
    if (isKept) this.#reserve(time);
    if (!isKept || after === FROM_NOW) {
      return { ...result, from: after, upTo: after, entries: EMPTY_BYTES, hasMore: false };
    }
    const limit =
      author === ""
        ? Math.min(time, this.#appender.unsyncedFrom - 1, this.#reserved.durable)
        : time;
    const slice = journal.read(after, limit, bytesMax);
    const unconfirmed = author === "" ? this.#store.unconfirmed.after(after) : undefined;
    return { ...result, ...slice, unconfirmed, entries: withPrefix(slice.entries, prefix) };
  }

  report(): readonly JournalReport[] {
    const all = [...this.#store.all.values()];
    const time = all.length === 0 ? 0 : this.#store.time();
    return [...new Set(all.map(({ name }) => name))].sort().map((name) => ({
      name,
      bytes: all.reduce((sum, each) => sum + (each.name === name ? each.bytes : 0), 0),
      consumers: [...(this.#store.all.get(name)?.head.consumers ?? [])].map(([consumer, upTo]) => {
        return { name: consumer, lagMs: Math.max(0, Math.round((time - upTo) / US_PER_MS)) };
      }),
    }));
  }

  #logsOf(bucket: string | undefined): ReturnType<JournalDeps["logsOf"]> {
    const { layout, logsOf } = this.#deps;
    const hasCommits = bucket === undefined || layout().catalogue.rules(bucket).isLinearizable;
    return hasCommits ? logsOf(bucket) : NO_LOGS;
  }

  #recordConsumer({ journal: name, consumer, consumerTime }: JournalQuery): void {
    const journal = this.#store.all.get(name);
    if (journal === undefined) return;
    const { consumers } = journal.head;
    const isKnown = consumers.has(consumer);
    const upTo =
      consumerTime === REGISTER_CONSUMER
        ? (consumers.get(consumer) ?? this.#store.time())
        : consumerTime;
    if (upTo === 0) consumers.delete(consumer);
    else if (isKnown || consumers.size < CONSUMERS_MAX) consumers.set(consumer, upTo);
    const now = this.#deps.now();
    const isDue = now >= this.#consumersSavedAt + CONSUMER_SAVE_MS;
    if (!isDue && isKnown === consumers.has(consumer)) return;
    this.#consumersSavedAt = now;
    const reported = [...this.#store.all.values()].filter(({ head }) => head.consumers.size > 0);
    this.#store.write([...new Set([journal, ...reported])].map((each) => each.headWrite()));
  }

  #reserve(time: number): void {
    const reserved = this.#reserved;
    if (reserved.requested >= time + RESERVATION_MS.renewBelow * US_PER_MS) return;
    reserved.requested = time + RESERVATION_MS.length * US_PER_MS;
    this.#writeReservation(reserved.requested, RESERVATION_MS.length);
  }

  #writeReservation(until: number, lengthMs: number): void {
    const writer = new ByteWriter();
    writer.varint(until);
    writer.varint(lengthMs);
    const row = writer.finish();
    const write = { partition: JOURNAL_PARTITION, key: RESERVED_KEY, row, canUseReserve: true };
    this.#store.write([write], (_now, result) => {
      if (result === "durable") this.#reserved.durable = until;
    });
  }
}

function storedReservation(rows: JournalRows): { until: number; lengthMs: number } {
  const row = rows.get(JOURNAL_PARTITION, RESERVED_KEY);
  const reader = new ByteReader(typeof row === "object" ? row : EMPTY_BYTES);
  return { until: reader.varint(), lengthMs: reader.varint() };
}

/** Removes the rows of other keys. The entries no longer name the ones before them. */
function withPrefix(bytes: Uint8Array, prefix: string): Uint8Array {
  if (prefix === "") return bytes;
  const writer = new ByteWriter(0);
  for (const entry of decodeEntries(bytes) ?? []) {
    const rows = entry.rows.filter(({ key }) => headerKeyOf(key).startsWith(prefix));
    if (rows.length > 0) writeEntry(writer, { ...entry, rows }, entry.time);
  }
  return writer.view();
}
