/**
 * The journals of a member: it appends to them with its writes, serves reads, and keeps them within
 * their retention. See docs/internals/journal.md.
 *
 * A journal is on while its bucket has the setting `journal`, or while a reader holds a lease on
 * it. While none is on, a write costs one comparison more.
 *
 * A read promises that no further entry will have a time up to its end. It therefore ends before
 * the first entry that is not durable yet, and before a time that the member has reserved on its
 * disk. The clock starts from that time after a restart.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { Deadline, type DeadlineTarget, type DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { ActorId } from "../../model/causality/actor.ts";
import { JOURNAL_BYTES_DEFAULT } from "../../model/ring/catalogue.ts";
import { copysetsOf, copysetsOfAll } from "../../model/ring/copysets.ts";
import { bucketOf, type Key, headerKeyOf } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { NodeConfig } from "../../protocol/config.ts";
import { type Completions, NO_TOKEN, type OnCompleted } from "../../protocol/completions.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { SloppyBuckets } from "../../protocol/sloppy-buckets.ts";
import type { Subsystem } from "../../protocol/subsystem.ts";
import { type CombinedWrites, JOURNAL_PARTITION, type RowWrite } from "../../storage/engine.ts";
import { ClusterClock, US_PER_MS } from "./cluster-clock.ts";
import { encodeHistory, NO_HISTORY, withCopysets } from "./copyset-history.ts";
import {
  ALL_BUCKETS,
  decodeEntries,
  entryBytesMax,
  type JournalEntry,
  type JournalRow,
  NO_STAMP,
  OLDEST_STAMP,
  writeEntry,
} from "./entry.ts";
import { JournalHandover } from "./handover.ts";
import { Journal, journalId, type JournalRows } from "./journal.ts";
import type { JournalMessage, JournalPart } from "./messages.ts";
import { FROM_NOW, type JournalQuery, type JournalReport, type JournalResult } from "./reads.ts";
import type { WallTime } from "../../base/wall-time.ts";

/** The stamp of a write that this member is coordinating right now. */
export const OWN_STAMP: number = Number.POSITIVE_INFINITY;

export interface JournalsDeps {
  readonly self: NodeId;
  readonly actor: ActorId;
  readonly config: Pick<NodeConfig, "w" | "valueBytesMax">;
  readonly rows: JournalRows;
  readonly combinedWrites: CombinedWrites;
  readonly effects: Pick<Effects<JournalMessage>, "send" | "persist">;
  readonly deadlines: DeadlineWheel;
  readonly completions: Completions;
  readonly random: Random;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  /** The time of the current input. */
  readonly now: () => Instant;
  readonly wall: WallTime;
  readonly sloppyBuckets: SloppyBuckets;
  readonly logsOf: (bucket: string) => Pick<JournalResult, "logs" | "hasLostLogs">;
  /** Whether the member has no agreed time, and most clocks that it reaches differ from its own. */
  readonly isClockDisputed: () => boolean;
}

/** What a write adds to the journals. */
export type JournaledWrite = Omit<JournalEntry, "time">;

/** The part of `Journals` that the write paths use. */
export type JournalWriter = Pick<Journals, "covers" | "persist" | "append">;

const RESERVED_KEY = "@/reserved" as Key;
/** A reader polls at least once per second, so it never waits for a reservation. */
const RESERVATION_MS = { length: 2_000, renewBelow: 1_250 };
const TRIM = { intervalMs: 1_000, busyMs: 2, pages: 4 };
const SHED_AGE_MS = 10_000;
const LEASED_JOURNALS_MAX = 256;
const CONNECT_MS = 30_000;
const CONSUMERS_MAX = 256;
const CONSUMER_SAVE_MS = 5_000;
/** A consumer that is this far behind is no longer reported. */
const CONSUMER_FORGET_MS = 7 * 24 * 60 * 60 * 1_000;
/** Cluster time never goes back, so an unconfirmed clock may advance it by at most this. */
const DOWNTIME_MS_MAX = 7 * 24 * 60 * 60 * 1_000;
const PART_OVERHEAD_BYTES = 1024 * 1024;
/** The space for the journal rows of a combined write, and what each needs beside its entries. */
const COMBINED_BYTES = { max: 128 * 1024, row: 512 };
/** The target of a write that needs a token only to be found in `#unsynced`. */
const UNAWAITED = { onCompleted: (): void => {} };
const NO_LOGS = { logs: [], hasLostLogs: false };

/** The combined write of the current tick. */
interface Combined {
  readonly token: number;
  /** The journals whose rows end it. */
  readonly journals: Set<Journal>;
  bytesLeft: number;
}

type Selection = readonly (readonly [Journal, readonly JournalRow[]])[];

export class Journals implements Subsystem, DeadlineTarget {
  readonly clock: ClusterClock = new ClusterClock();
  readonly handover: JournalHandover;
  /** Grows whenever entries become readable. */
  version = 0;
  readonly #deps: JournalsDeps;
  /** All journals by ID, including those that are off and still have rows. */
  readonly #all: Map<string, Journal> = new Map();
  /** The own journals that are on, by name. */
  readonly #on: Map<string, Journal> = new Map();
  readonly #deadline: Deadline = new Deadline(this);
  #combined: Combined | undefined = undefined;
  /** The tokens and first times of the writes that are not durable yet, from `#unsyncedAt` on. */
  #unsynced: number[] = [];
  #unsyncedAt = 0;
  readonly #reserved: { requested: number; durable: number };
  #consumersSavedAt: Instant = Number.NEGATIVE_INFINITY;
  /**
   * The journals that have begun while no peer was connected. Their hole must cover all entries of
   * a lost disk, so they begin again if the clock turns out to be behind while the peers connect.
   */
  readonly #begunAlone: Journal[] = [];
  /** The peers whose time has arrived since then. They may be down again. */
  readonly #heard: Set<NodeId> = new Set();
  /** The inputs from which the copysets of each journal were last computed. */
  readonly #recorded: WeakMap<Journal, string> = new WeakMap();
  #startedAt: Instant = 0;
  #shedAt: Instant = Number.NEGATIVE_INFINITY;
  /** Set after a start or a layout change, until the journals have their settings. */
  #needsSettings = false;
  /** Set if the timer has fired within a tick. Its work waits, so that the tick has one row. */
  #isTrimDue = false;

  constructor(deps: JournalsDeps) {
    this.#deps = deps;
    for (const journal of Journal.load(deps.rows, deps.actor)) {
      this.#all.set(journalId(journal.name, journal.author), journal);
    }
    const row = this.#all.size === 0 ? undefined : deps.rows.get(JOURNAL_PARTITION, RESERVED_KEY);
    const reserved = typeof row === "object" ? new ByteReader(row).varint() : 0;
    this.#reserved = { requested: reserved, durable: reserved };
    this.handover = new JournalHandover({
      ...deps,
      firstId: deps.random.next() * 0x1_0000,
      partBytesMax: deps.config.valueBytesMax + PART_OVERHEAD_BYTES,
      journals: () => [...this.#all.values()].filter((each) => each.isOn && isComplete(each)),
      send: (to, part) => deps.effects.send(to, part, true),
    });
  }

  start(now: Instant): void {
    this.#startedAt = now;
    this.clock.observe(now, this.#reserved.durable);
    for (const { last, history } of this.#all.values()) {
      this.clock.observe(now, Math.max(last, history.steps.at(-1)?.time ?? 0));
    }
    this.onLayout(now);
  }

  onLayout(now: Instant): void {
    const isUsed = this.#deps.layout().catalogue.entries.some(([, { journal }]) => journal);
    if (!isUsed && this.#all.size === 0) return;
    // At startup, the wall clock is not known before the first timer or request.
    this.#deps.deadlines.set(this.#deadline, now);
    this.#needsSettings = true;
  }

  onTimeAgreed(): void {
    if (this.#all.size > 0) this.#applySettings();
  }

  /** Call this when another bucket turns out to have sloppy quorums. */
  onSloppyBucket(): void {
    for (const journal of this.#on.values()) this.#recordCopysets(journal);
  }

  /** Lists the journals that are on. */
  inUse(): readonly (readonly [name: string, hasSloppyWrites: boolean])[] {
    return [...this.#on.keys()].map((name) => [name, this.#hasSloppyWrites(name)]);
  }

  /** Whether a write of this key must go through `persist`. */
  covers(key: Key): boolean {
    if (this.#needsSettings) this.#applySettings();
    const on = this.#on;
    return on.size > 0 && (on.has(ALL_BUCKETS) || on.has(bucketOf(key)));
  }

  /** Whether the journal of the key's bucket is on. */
  hasFeed(key: Key): boolean {
    return this.covers(key) && this.#on.has(bucketOf(key));
  }

  /** Whether the key's bucket has a feed that gets its changes from the commit logs. */
  hasCommitFeed(key: Key): boolean {
    return this.hasFeed(key) && this.#omitsRepairs(bucketOf(key));
  }

  /** Returns the time after which the next entry comes, or 0 if no key has a feed. */
  feedTime(rows: readonly { readonly key: Key }[]): number {
    for (const { key } of rows) if (this.hasFeed(key)) return this.clock.latest;
    return 0;
  }

  /** Returns a function that finds a key in the first entry of its bucket after the time. */
  recordsAfter(time: number): (key: Key) => Uint8Array | undefined {
    const found = new Map<string, ReadonlyMap<Key, Uint8Array>>();
    return (key) => {
      const bucket = bucketOf(key);
      if (!found.has(bucket)) {
        const slice = this.#on.get(bucket)?.read(time, this.clock.latest, 1);
        const rows = slice?.from === time ? decodeEntries(slice.entries)?.[0]?.rows : undefined;
        found.set(bucket, new Map(rows?.map((row) => [row.key, row.record])));
      }
      return found.get(bucket)!.get(key);
    };
  }

  /** Returns the stamp for the messages of a write that has started at `startedAt`. */
  stampOf(now: Instant, startedAt: Instant | undefined): number {
    if (this.#on.size === 0 || startedAt === undefined) return NO_STAMP;
    return Math.max(1, this.#timeOfWrite() - Math.ceil((now - startedAt) * US_PER_MS));
  }

  /**
   * Stores the writes and their journal entry atomically, through `effects`. If there are writes,
   * `token` must not be `NO_TOKEN`. The entry may use the disk's reserve, so it never decides
   * whether a write fits.
   */
  persist(
    effects: Pick<Effects, "persist">,
    writes: readonly RowWrite[],
    token: number,
    { rows, stamp, origin, commit }: JournaledWrite,
    canUseReserve = true,
  ): boolean {
    const time = stamp > OLDEST_STAMP ? this.#timeOfWrite() : this.#time();
    let selection = this.#select(rows);
    if (stamp === NO_STAMP && origin !== "expiry") {
      selection = selection.filter(([{ name }]) => !this.#omitsRepairs(name));
    }
    if (selection.length === 0) return writes.length === 0 || effects.persist(writes, token);
    const isCombined = this.#combine(selection, time);
    if (isCombined && writes.length > 0 && !effects.persist(writes, token)) return false;
    for (const [journal, selected] of selection) {
      journal.add({ time, stamp, origin, commit, rows: selected });
    }
    if (isCombined) return true;
    const journals = selection.map(([journal]) => journal);
    const all = [...writes, ...journals.map((journal) => journal.prepare(canUseReserve))];
    const awaited = token === NO_TOKEN ? this.#deps.completions.tokenFor(UNAWAITED) : token;
    const isStored = effects.persist(all, awaited);
    if (isStored) this.#unsynced.push(awaited, time);
    this.#commit(journals, isStored);
    return isStored;
  }

  /**
   * Finds space for an entry in the combined write. Returns false if the entry is too large or the
   * disk too full. The engine must then accept or reject it together with its rows.
   */
  #combine(selection: Selection, time: number): boolean {
    let bytes = 0;
    for (const [journal, rows] of selection) {
      // The row of a journal may be a page, which repeats the tail.
      const isFirst = this.#combined?.journals.has(journal) !== true;
      bytes += entryBytesMax(rows) + (isFirst ? COMBINED_BYTES.row + journal.tailBytes : 0);
    }
    if (this.#combined === undefined) {
      const { combinedWrites, completions } = this.#deps;
      const bytesLeft = COMBINED_BYTES.max;
      if (bytes > bytesLeft || !combinedWrites.beginCombined(bytesLeft)) return false;
      this.#combined = { token: completions.tokenFor(UNAWAITED), journals: new Set(), bytesLeft };
      this.#unsynced.push(this.#combined.token, time);
    } else if (bytes > this.#combined.bytesLeft) {
      this.#flush();
      return this.#combine(selection, time);
    }
    this.#combined.bytesLeft -= bytes;
    for (const [journal] of selection) this.#combined.journals.add(journal);
    return true;
  }

  get needsFlush(): boolean {
    return this.#combined !== undefined || this.#isTrimDue;
  }

  endTick(now: Instant): void {
    this.#flush();
    if (this.#isTrimDue) this.onDeadline(now);
  }

  /** Stores the entries of the tick so far. A journal can be trimmed only after that. */
  #flush(): void {
    if (this.#combined === undefined) return;
    const { token, journals } = this.#combined;
    this.#combined = undefined;
    const added = [...journals].filter(({ hasAdded }) => hasAdded);
    const last = added.map((journal) => journal.prepare(true));
    // The engine needs a last row even if all writes were rejected, or the journal was reset.
    if (last.length === 0) last.push([...journals][0]!.headWrite());
    this.#deps.combinedWrites.endCombined(last, token);
    this.#commit(added, true);
  }

  #commit(journals: readonly Journal[], isStored: boolean): void {
    for (const journal of journals) journal.commit(isStored);
    for (const journal of journals) if (journal.hasEmptyTail) this.#trim(journal, journal.last);
  }

  /** The commits of a linearizable bucket already show every state that a repair could copy. */
  #omitsRepairs(journal: string): boolean {
    return this.#deps.layout().catalogue.get(journal)?.mode === "linearizable";
  }

  /** Stores an entry whose rows the caller writes next. Returns false if there is no space. */
  append(write: JournaledWrite, canUseReserve: boolean): boolean {
    return this.persist(this.#deps.effects, [], NO_TOKEN, write, canUseReserve);
  }

  /** Call this for every completed write, whoever has started it. */
  completed(token: number): void {
    // An engine completes the writes that it has accepted in their order.
    if (this.#unsynced[this.#unsyncedAt] !== token) return;
    this.version++;
    this.#unsyncedAt += 2;
    if (2 * this.#unsyncedAt < this.#unsynced.length) return;
    this.#unsynced = this.#unsynced.slice(this.#unsyncedAt);
    this.#unsyncedAt = 0;
  }

  /** The time of the oldest entry that is not durable yet, or Infinity. */
  get unsyncedFrom(): number {
    return this.#unsynced[this.#unsyncedAt + 1] ?? Infinity;
  }

  read(query: JournalQuery): JournalResult {
    const { journal: name, author, after, bytesMax, prefix } = query;
    if (this.#needsSettings) this.#applySettings();
    if (query.leaseMs > 0) this.#lease(name, query.leaseMs);
    if (query.consumer !== "") this.#report(query);
    const time = this.#time();
    const journal = this.#all.get(journalId(name, author || undefined));
    const isKept = journal !== undefined && journal.isOn && isComplete(journal);
    const inherited = [...this.#all.values()].flatMap((each) => {
      const isListed = each.name === name && each.isOn && each.head.end > 0;
      return isListed ? [{ author: each.author!, end: each.head.end }] : [];
    });
    const logs =
      after === FROM_NOW && this.#mayFeedCommits(name) ? this.#deps.logsOf(name) : NO_LOGS;
    const own = this.#on.get(name)?.history ?? NO_HISTORY;
    const lastStep = own.steps.at(-1)?.time ?? 0;
    const history = (query.knownStep ?? lastStep) === lastStep ? EMPTY_BYTES : encodeHistory(own);
    const result = { isKept, time, history, inherited, ...logs };
    if (isKept) this.#reserve(time);
    if (!isKept || after === FROM_NOW) {
      return { ...result, from: after, upTo: after, entries: EMPTY_BYTES, hasMore: false };
    }
    const limit =
      author === "" ? Math.min(time, this.unsyncedFrom - 1, this.#reserved.durable) : time;
    const slice = journal.read(after, limit, bytesMax);
    return { ...result, ...slice, entries: withPrefix(slice.entries, prefix) };
  }

  /** Each request chooses the mode of a bucket that declares none. */
  #mayFeedCommits(journal: string): boolean {
    const mode = this.#deps.layout().catalogue.get(journal)?.mode;
    return journal !== ALL_BUCKETS && (mode === undefined || mode === "linearizable");
  }

  receive(now: Instant, from: NodeId, message: JournalMessage): void {
    if (message.kind === "clock") this.#onClock(now, from, message.time);
    else if (message.kind === "journal-part") this.#inherit(from, message);
    else this.handover.onAck(now, from, message);
  }

  /**
   * Removes the oldest pages of the largest journal, because the member is short of space. Up to
   * `bytesKept` of recent pages stay, so that readers that keep up get no gap.
   */
  shed(bytesKept: number): void {
    this.#flush();
    const [largest] = [...this.#all.values()].sort((left, right) => right.bytes - left.bytes);
    if (largest === undefined || this.#deps.now() < this.#shedAt) return;
    const time = this.#time();
    // The host sheds after every completion, so a rejected removal would otherwise repeat forever.
    const onCompleted: OnCompleted = (now, result) => {
      if (result === "full") this.#shedAt = now + TRIM.intervalMs;
    };
    for (let count = 0; count < TRIM.pages; count++) {
      const bytes = [...this.#all.values()].reduce((sum, each) => sum + each.bytes, 0);
      const upTo = bytes > bytesKept ? Infinity : time - SHED_AGE_MS * US_PER_MS;
      const writes = largest.trim(this.#expiryTime(time, largest.head.retentionMs), upTo);
      if (writes === undefined || !this.#write(writes, onCompleted)) return;
    }
  }

  report(): readonly JournalReport[] {
    const all = [...this.#all.values()];
    const time = all.length === 0 ? 0 : this.#time();
    return [...new Set(all.map(({ name }) => name))].sort().map((name) => ({
      name,
      bytes: all.reduce((sum, each) => sum + (each.name === name ? each.bytes : 0), 0),
      consumers: [...(this.#all.get(name)?.head.consumers ?? [])].map(([consumer, upTo]) => {
        return { name: consumer, lagMs: Math.max(0, Math.round((time - upTo) / US_PER_MS)) };
      }),
    }));
  }

  onDeadline(now: Instant): void {
    this.#isTrimDue = this.#combined !== undefined;
    if (this.#isTrimDue) return;
    this.#applySettings();
    if (now > this.#startedAt + CONNECT_MS) this.#begunAlone.length = 0;
    const time = this.#time();
    let isBusy = false;
    for (const [id, journal] of this.#all) {
      const { consumers } = journal.head;
      for (const [name, upTo] of consumers) {
        if (upTo < time - CONSUMER_FORGET_MS * US_PER_MS) consumers.delete(name);
      }
      if (this.#trim(journal, time)) isBusy = true;
      else if (!journal.isOn && consumers.size === 0 && this.#deps.wall.isAgreed) {
        this.#write(journal.removal());
        this.#all.delete(id);
      }
    }
    this.handover.check(now);
    if (this.#all.size === 0) return;
    this.#deps.deadlines.set(this.#deadline, now + (isBusy ? TRIM.busyMs : TRIM.intervalMs));
  }

  #onClock(now: Instant, from: NodeId, time: number): void {
    const { self, layout, isUp } = this.#deps;
    const begun = this.#begunAlone;
    if (begun.length > 0) {
      const isKnown = (id: NodeId): boolean => id === self || isUp(id) || this.#heard.has(id);
      if (layout().nodes.every(({ id }) => isKnown(id))) begun.length = 0;
      this.#heard.add(from);
    }
    const wasBehind = begun.length > 0 && this.#time() < time;
    this.clock.observe(now, time);
    for (const journal of wasBehind ? begun : []) {
      this.#write(journal.reset(this.#time()));
      this.#recordCopysets(journal);
    }
  }

  #time(): number {
    const now = this.#deps.now();
    this.clock.onWall(now, this.#deps.wall.confirmedMs);
    return this.clock.next(now);
  }

  /**
   * Without an agreed time, cluster time lacks the member's downtime. A restore of an earlier
   * moment would then include the write, so the write is dated by the member's own clock.
   */
  #timeOfWrite(): number {
    const { wall, now, isClockDisputed } = this.#deps;
    const time = this.#time();
    if (wall.isAgreed || isClockDisputed()) return time;
    if (wall.ms <= time / US_PER_MS + DOWNTIME_MS_MAX) this.clock.onWall(now(), wall.ms);
    return this.#time();
  }

  /**
   * Returns the time that decides whether a period of this length has ended. A jump of cluster time
   * within the period may come from a wrong clock, so the agreed time must confirm it.
   */
  #expiryTime(time: number, periodMs: number): number {
    const { wall, now } = this.#deps;
    if (now() - this.clock.jumpedAt > periodMs) return time;
    return Math.min(time, wall.confirmedMs * US_PER_MS);
  }

  /** Returns each journal that is on for some of the rows, with those rows. */
  #select(rows: readonly JournalRow[]): Selection {
    const selected: [Journal, readonly JournalRow[]][] = [];
    const all = this.#on.get(ALL_BUCKETS);
    if (all !== undefined) selected.push([all, rows]);
    const isSingle = rows.length === 1;
    const first = bucketOf(rows[0]!.key);
    for (const name of isSingle ? [first] : new Set(rows.map(({ key }) => bucketOf(key)))) {
      const journal = this.#on.get(name);
      if (journal === undefined) continue;
      selected.push([journal, isSingle ? rows : rows.filter(({ key }) => bucketOf(key) === name)]);
    }
    return selected;
  }

  /** Turns journals on and off, as the catalogue and the leases require now. */
  #applySettings(): void {
    const layout = this.#deps.layout();
    if (this.#needsSettings) {
      this.#needsSettings = false;
      for (const [bucket, { journal }] of layout.catalogue.entries) if (journal) this.#open(bucket);
    }
    const time = this.#time();
    for (const journal of this.#all.values()) this.#configure(journal, time);
  }

  #configure(journal: Journal, time: number): void {
    const { name, head, isOn } = journal;
    if (journal.author !== undefined) {
      if (head.leasedUntil < this.#expiryTime(time, head.retentionMs)) head.retentionMs = 0;
      return;
    }
    // A new member has had no writes yet, so its journal is complete from the start.
    const isNew = !isOn && journal.last === 0 && !this.#ownsPartitions();
    // The hole before any other journal must reach up to the present, which is not known yet.
    if (!isOn && !isNew && !this.#deps.wall.isAgreed) return;
    // A layout from before this node joined does not show whether it has lost a journal.
    if (!isOn && this.#deps.layout().node(this.#deps.self) === undefined) return;
    const setting = this.#deps.layout().catalogue.get(name)?.journal;
    if (head.leasedUntil < this.#expiryTime(time, head.leaseMs)) head.leaseMs = 0;
    const retentionMs = Math.max(setting?.retentionMs ?? 0, head.leaseMs);
    head.retentionMs = retentionMs;
    head.maxBytes = setting?.maxBytes ?? JOURNAL_BYTES_DEFAULT;
    if (retentionMs > 0) this.#on.set(name, journal);
    else this.#on.delete(name);
    const isSwitched = isOn !== retentionMs > 0;
    if (isSwitched) this.#write(journal.reset(isNew ? 0 : time));
    this.#recordCopysets(journal);
    if (!isSwitched) return;
    const { self, layout, isUp } = this.#deps;
    const isAlone =
      layout().nodes.length > 1 && !layout().nodes.some(({ id }) => id !== self && isUp(id));
    if (isOn || isNew || !isAlone) return;
    this.#begunAlone.push(journal);
    this.#heard.clear();
  }

  #ownsPartitions(): boolean {
    const layout = this.#deps.layout();
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (layout.isOwner(this.#deps.self, partition)) return true;
    }
    return false;
  }

  #open(name: string, author?: NodeId): Journal {
    const { rows, actor, deadlines, now } = this.#deps;
    const id = journalId(name, author);
    const journal = this.#all.get(id) ?? new Journal(rows, actor, name, author);
    this.#all.set(id, journal);
    if (!this.#deadline.isSet) deadlines.set(this.#deadline, now() + TRIM.intervalMs);
    return journal;
  }

  #lease(name: string, leaseMs: number): void {
    const leased = [...this.#on.values()].filter(({ head }) => head.leaseMs > 0);
    // Watches of many buckets must not prevent a backup.
    const isExempt = name === ALL_BUCKETS || this.#on.has(name);
    if (leased.length >= LEASED_JOURNALS_MAX && !isExempt) return;
    const journal = this.#open(name);
    const { head } = journal;
    const time = this.#time();
    const until = time + leaseMs * US_PER_MS;
    if (until <= head.leasedUntil && leaseMs <= head.leaseMs) return;
    head.leaseMs = Math.max(head.leaseMs, leaseMs);
    // The margin spares most reads a write.
    head.leasedUntil = Math.max(head.leasedUntil, until + (leaseMs * US_PER_MS) / 8);
    this.#configure(journal, time);
    this.#write([journal.headWrite()]);
  }

  #report({ journal: name, consumer, consumerTime }: JournalQuery): void {
    const journal = this.#all.get(name);
    if (journal === undefined) return;
    const { consumers } = journal.head;
    const isKnown = consumers.has(consumer);
    if (consumerTime === 0) consumers.delete(consumer);
    else if (isKnown || consumers.size < CONSUMERS_MAX) consumers.set(consumer, consumerTime);
    const now = this.#deps.now();
    const isDue = now >= this.#consumersSavedAt + CONSUMER_SAVE_MS;
    if (!isDue && isKnown === consumers.has(consumer)) return;
    this.#consumersSavedAt = now;
    const reported = [...this.#all.values()].filter(({ head }) => head.consumers.size > 0);
    this.#write([...new Set([journal, ...reported])].map((each) => each.headWrite()));
  }

  #reserve(time: number): void {
    const reserved = this.#reserved;
    if (reserved.requested >= time + RESERVATION_MS.renewBelow * US_PER_MS) return;
    const until = time + RESERVATION_MS.length * US_PER_MS;
    const writer = new ByteWriter();
    writer.varint(until);
    reserved.requested = until;
    const row = writer.finish();
    const write = { partition: JOURNAL_PARTITION, key: RESERVED_KEY, row, canUseReserve: true };
    this.#write([write], (_now, result) => {
      if (result === "durable") reserved.durable = until;
    });
  }

  #recordCopysets(journal: Journal): void {
    const { layout, config, wall } = this.#deps;
    const { name, head, history, isOn } = journal;
    // Without an agreed time, a step could be dated before its layout existed.
    if (!isOn || !wall.isAgreed) return;
    const [{ epoch }, hasSloppyWrites] = [layout(), this.#hasSloppyWrites(name)];
    const inputs = `${epoch} ${config.w} ${hasSloppyWrites}`;
    if (history !== NO_HISTORY && this.#recorded.get(journal) === inputs) return;
    this.#recorded.set(journal, inputs);
    const step = { time: this.#time(), epoch, hasSloppyWrites };
    const sets =
      name === ALL_BUCKETS
        ? copysetsOfAll(layout(), config.w)
        : copysetsOf(layout(), name, config.w);
    journal.history = withCopysets(history, step, sets, head.floor);
    if (journal.history !== history) this.#write([journal.historyWrite()]);
  }

  #hasSloppyWrites(journal: string): boolean {
    const { sloppyBuckets } = this.#deps;
    return journal === ALL_BUCKETS ? sloppyBuckets.hasAny : sloppyBuckets.has(journal);
  }

  #inherit(from: NodeId, part: JournalPart): void {
    const { id, retentionMs, maxBytes, floor, end, entries } = part;
    const journal = this.#open(part.journal, part.author);
    const time = decodeEntries(entries)?.at(-1)?.time;
    // Even a journal without entries is kept for its retention, to show that it has no hole.
    const leasedUntil = this.#time() + retentionMs * US_PER_MS;
    Object.assign(journal.head, { retentionMs, maxBytes, leasedUntil });
    journal.head.floor = Math.max(journal.head.floor, floor);
    const endBefore = journal.head.end;
    journal.head.end = Math.max(journal.head.end, end);
    journal.last = Math.max(journal.last, floor, end, time ?? 0);
    const pages = time === undefined ? [] : [journal.pageWrite(time, entries.slice())];
    const isStored = this.#write([...pages, journal.headWrite()], (_now, result) => {
      const ack = { kind: "journal-part-ack", id, isStored: result === "durable" } as const;
      this.#deps.effects.send(from, ack);
    });
    if (!isStored) journal.head.end = endBefore;
  }

  /** Returns true if more may be due. */
  #trim(journal: Journal, time: number): boolean {
    for (let count = 0; count < TRIM.pages; count++) {
      const writes = journal.trim(this.#expiryTime(time, journal.head.retentionMs));
      if (writes === undefined || !this.#write(writes)) return false;
    }
    return true;
  }

  #write(writes: readonly RowWrite[], onCompleted?: OnCompleted): boolean {
    const { effects, completions } = this.#deps;
    return effects.persist(writes, onCompleted ? completions.tokenFor({ onCompleted }) : NO_TOKEN);
  }
}

/** An inherited journal is complete once its last part has arrived. */
function isComplete({ author, head }: Journal): boolean {
  return author === undefined || head.end > 0;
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
