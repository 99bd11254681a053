/**
 * The readers of the journals in a simulation: a feed consumer and a continuous backup. They run
 * the production merge and filter, and only record what they get. `checks/journals.ts` judges it.
 *
 * Both read one member at a time, lose contact with members, and fall behind. The consumer also
 * restarts from its cursor.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { Random } from "../../core/base/random.ts";
import { ChangeFilter } from "../../core/feed/change-filter.ts";
import { decodePosition, encodePosition, type FeedPosition } from "../../core/feed/cursor.ts";
import { DeliveredStates } from "../../core/feed/delivered-states.ts";
import { type FeedWrite, filterWrites, majorityVersion } from "../../core/feed/feed-writes.ts";
import {
  JournalMerge,
  type MergedEntries,
  type PlannedRead,
} from "../../core/feed/journal-merge.ts";
import { type PartsRead, readsFor, withReads } from "../../core/feed/part-reads.ts";
import { recordMetadata } from "../../core/model/causality/record-metadata.ts";
import { type CausalRecord, compareDots, type Dot } from "../../core/model/causality/record.ts";
import { partPath } from "../../core/model/crdt/data-type.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { ALL_BUCKETS, NO_STAMP } from "../../core/replication/journal/entry.ts";
import { FROM_NOW, type JournalResult } from "../../core/replication/journal/reads.ts";
import { recordBytesOf } from "../../core/storage/row.ts";
import type { ArchiveRecord, FeedRecord } from "./journal-history.ts";
import { storedParts } from "./stored-parts.ts";
import type { Simulation } from "./simulation.ts";

/** It outlasts every run, including the jumps of its clocks. */
export const SIMULATED_RETENTION_MS: number = 30 * 24 * 60 * 60 * 1_000;
const READ_MS_MEAN = 3;
const PAUSE_MS = { min: 20, max: 40_000, meanWhenHealed: 1_000, means: [20, 200, 2_000, 15_000] };
const CUT_OFF = { rate: 0.01, msMax: 8_000 };
const OPEN_RETRY_MS = 50;
const RESTART_RATE = 0.1;

abstract class JournalClient {
  protected readonly sim: Simulation;
  protected readonly random: Random;
  protected merge: JournalMerge | undefined = undefined;
  readonly #journal: string;
  readonly #pauseMsMean: number;
  readonly #cutOffUntil: Map<NodeId, number> = new Map();
  #isStopped = false;
  /** Set when a read fails or crosses a hole. */
  protected hasMissedRead = false;

  constructor(sim: Simulation, random: Random, journal: string) {
    this.sim = sim;
    this.random = random;
    this.#journal = journal;
    this.#pauseMsMean = random.pick(PAUSE_MS.means);
  }

  /** Returns a cluster time after everything so far, if all members respond. */
  timeNow(): number | undefined {
    const results = [...this.readNow().values()];
    return results.includes(undefined) ? undefined : Math.max(...results.map((each) => each!.time));
  }

  hasReached(time: number): boolean {
    return this.merge !== undefined && this.merge.time >= time;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Calls `done` to start the next round. */
  protected abstract onMerged(merged: MergedEntries, done: () => void): void;

  protected readNow(): ReadonlyMap<NodeId, JournalResult | undefined> {
    const read = { author: "", after: FROM_NOW, bytesMax: 0, knownStep: 0 } as const;
    return new Map(this.sim.members.map((node) => [node, this.#read({ ...read, node })]));
  }

  protected open(onOpened: (position: FeedPosition) => void): void {
    const results = this.readNow();
    const isLinearizable = this.#journal === "linearizable";
    const position = JournalMerge.positionNow(this.#journal, results, isLinearizable);
    // The journals of a new cluster have holes until they are durable and their members have met.
    const hasMet = (node: NodeId): boolean => {
      const result = this.#read({ node, author: "", after: 1, bytesMax: 1 });
      const isDurable = result?.isKept === true && result.upTo > result.from;
      return isDurable && this.sim.node(node).condition?.disconnected.length === 0;
    };
    const isReady = this.#journal === ALL_BUCKETS || this.sim.members.every(hasMet);
    if (position === undefined || !isReady) {
      return this.sim.after(OPEN_RETRY_MS, () => this.open(onOpened));
    }
    this.mergeFrom(position);
    onOpened(position);
    this.#pause();
  }

  protected mergeFrom(position: FeedPosition): void {
    this.merge = new JournalMerge(position, this.#journal === "siblings");
  }

  protected canReach(node: NodeId): boolean {
    const { sim, random } = this;
    if (sim.phase !== "safety") return true;
    if (random.chance(CUT_OFF.rate)) {
      this.#cutOffUntil.set(node, sim.now + random.integer(CUT_OFF.msMax));
    }
    return sim.now >= (this.#cutOffUntil.get(node) ?? 0);
  }

  #pause(): void {
    const { sim, random } = this;
    const msMean = sim.phase === "safety" ? this.#pauseMsMean : PAUSE_MS.meanWhenHealed;
    if (this.#isStopped) return;
    sim.after(PAUSE_MS.min + Math.min(PAUSE_MS.max, random.exponential(msMean)), () => {
      this.#continueRound([...this.merge!.plan(sim.members, sim.layout.removed)], sim.layout.epoch);
    });
  }

  #continueRound(reads: PlannedRead[], epoch: number): void {
    const { sim, random } = this;
    const merge = this.merge!;
    if (reads.length === 0) {
      merge.plan(sim.members, sim.layout.removed);
      return this.onMerged(merge.take(true), () => this.#pause());
    }
    const [read] = reads.splice(random.integer(reads.length), 1);
    const result = this.#read(read!);
    this.hasMissedRead ||= result?.isKept !== true || result.from > read!.after;
    merge.onResult(read!, result, epoch === sim.layout.epoch);
    sim.after(random.exponential(READ_MS_MEAN), () => this.#continueRound(reads, epoch));
  }

  #read({ node, ...read }: PlannedRead): JournalResult | undefined {
    if (!this.canReach(node)) return undefined;
    const leaseMs = this.#journal === ALL_BUCKETS ? SIMULATED_RETENTION_MS : 0;
    const query = { journal: this.#journal, prefix: "", leaseMs, consumer: "", consumerTime: 0 };
    return this.sim.node(node).readJournal({ ...query, ...read });
  }
}

export class FeedConsumer extends JournalClient {
  readonly record: FeedRecord;
  #filter: ChangeFilter | undefined = undefined;
  #delivered: DeliveredStates = new DeliveredStates();
  #isFiltering = false;
  #resumedAt = 0;

  constructor(sim: Simulation, random: Random, bucket: string) {
    super(sim, random, bucket);
    this.record = {
      bucket,
      isLinearizable: bucket === "linearizable",
      hasClockOffsets: sim.settings.wall.offsetMsMax > 0,
      openedAt: Infinity,
      writes: [],
      repeats: new Set(),
      confirmed: new Set(),
      resumes: new Set(),
      unstamped: new Set(),
      gaps: 0,
    };
    this.open((position) => {
      this.record.openedAt = sim.now;
      this.#resume(position);
    });
  }

  override hasReached(time: number): boolean {
    return !this.#isFiltering && super.hasReached(time);
  }

  protected onMerged(merged: MergedEntries, done: () => void): void {
    const steps = filterWrites(merged, this.#filter!);
    const versions = new Map<Key, CausalRecord>();
    const proceed = (step: ReturnType<typeof steps.next>): void => {
      const retry = (): void => this.sim.after(PAUSE_MS.meanWhenHealed, () => proceed(step));
      this.#isFiltering = true;
      if (step.done !== true) {
        const stored = new Map(step.value.flatMap((key) => this.#versionOf(key)));
        for (const [key, version] of stored) versions.set(key, version);
        if (stored.size === step.value.length) return proceed(steps.next(stored));
      } else {
        const reads = readsFor(step.value);
        if (!reads.every((read) => this.#readParts(read))) return retry();
        this.#isFiltering = false;
        for (const row of step.value.flatMap(({ rows }) => rows)) {
          const { dots = [] } = versions.get(row.key) ?? {};
          const isStored = (dot: Dot): boolean => dots.some((each) => compareDots(each, dot) === 0);
          if (row.record.dots.every(isStored)) this.record.confirmed.add(row);
        }
        const writes = withReads(step.value, reads);
        this.#deliver(this.#delivered.withoutRepeats(writes, Infinity), merged);
        return done();
      }
      retry();
    };
    proceed(steps.next());
  }

  #deliver(writes: readonly FeedWrite[], merged: MergedEntries): void {
    const { random, record, sim } = this;
    const restarts = sim.phase === "safety" && random.chance(RESTART_RATE);
    const last = restarts && writes.length > 0 ? random.integer(writes.length) : undefined;
    record.writes.push(...writes.slice(0, (last ?? Infinity) + 1));
    for (const { time, stamp } of merged.entries) {
      const isRepeat = (this.hasMissedRead ? stamp : time) <= this.#resumedAt;
      if (stamp !== NO_STAMP && isRepeat) record.repeats.add(time);
    }
    const stamped = merged.entries.filter(({ stamp }) => stamp !== NO_STAMP);
    const times = new Set(stamped.map(({ time }) => time));
    for (const write of writes) if (!times.has(write.time)) record.unstamped.add(write);
    if (last !== undefined) {
      const isDone = random.chance(0.5);
      // A commit must arrive again if the cursor is before it, and only then.
      if (!isDone && writes[last]!.commit !== undefined) record.writes.pop();
      return this.#resume(writes[last]!.position(isDone));
    }
    if (merged.hasGap) record.gaps++;
    if (restarts) this.#resume(merged.positionAt(Infinity, this.#filter!.state));
  }

  #resume(saved: FeedPosition): void {
    const position = decodePosition(encodePosition(saved))!;
    this.record.resumes.add(this.record.writes.length);
    this.#resumedAt = position.time;
    this.hasMissedRead = false;
    this.mergeFrom(position);
    this.#filter = new ChangeFilter(position);
    this.#delivered = new DeliveredStates();
  }

  /** Stands in for a quorum read of the collection. Returns false if that would fail. */
  #readParts({ key, dataType, parts }: PartsRead): boolean {
    const { sim } = this;
    const nodes = sim.replicas(key).filter((node) => sim.isUp(node) && !sim.isRefilling(node, key));
    if (2 * nodes.length <= sim.layout.ownersEach) return false;
    const stored = storedParts(sim, key, nodes);
    for (const name of parts.keys()) parts.set(name, stored.get(partPath(dataType, name))?.[0]);
    return true;
  }

  #versionOf(key: Key): readonly (readonly [Key, CausalRecord])[] {
    const { sim } = this;
    const responses = sim.replicas(key).flatMap((node) => {
      if (!sim.isUp(node) || sim.isRefilling(node, key) || !this.canReach(node)) return [];
      const row = sim.row(node, key);
      return [typeof row === "object" ? recordMetadata(recordBytesOf(row)) : EMPTY_BYTES];
    });
    const version = majorityVersion(sim.layout, responses);
    return version === undefined ? [] : [[key, version]];
  }
}

/** Takes a slow scan of the rows, and archives the journal from before its start. */
export class ContinuousBackup extends JournalClient {
  readonly record: ArchiveRecord = {
    openedAt: Infinity,
    base: [],
    entries: [],
    moments: [],
    gaps: 0,
  };
  #isScanned = false;

  constructor(sim: Simulation, random: Random, startMs: number) {
    super(sim, random, ALL_BUCKETS);
    sim.after(startMs, () =>
      this.open(() => {
        this.record.openedAt = sim.now;
        const keys = new Set(
          sim.members.flatMap((node) => sim.contents(node).map(({ key }) => key)),
        );
        this.#scan([...keys].sort());
      }),
    );
  }

  protected onMerged({ entries, hasGap }: MergedEntries, done: () => void): void {
    const { sim, record } = this;
    record.entries.push(...entries);
    if (hasGap) record.gaps++;
    const time = this.#isScanned && sim.phase === "safety" ? this.timeNow() : undefined;
    const wallMs = Math.min(...sim.nodes.map((node) => sim.wallMs(node)));
    if (time !== undefined) record.moments.push({ at: sim.now, time, wallMs });
    done();
  }

  /** A node sends a page of a scan only once the entries of its rows are durable. */
  #scan(keys: Key[]): void {
    const { sim, random, record } = this;
    const [key] = keys.splice(random.integer(Math.max(1, keys.length)), 1);
    if (key === undefined) return void (this.#isScanned = true);
    for (const node of sim.replicas(key)) {
      const row = sim.durableRow(node, key);
      if (typeof row === "object") record.base.push({ key, record: recordBytesOf(row) });
    }
    sim.after(random.exponential(10 * PAUSE_MS.min), () => this.#scan(keys));
  }
}
