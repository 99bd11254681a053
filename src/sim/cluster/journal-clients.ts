/**
 * The readers of the journals in a simulation: a feed consumer and a continuous backup. They run
 * the production merge and filter, and only record what they get. `checks/journals.ts` judges it.
 *
 * Both read one member at a time, lose contact with members, and fall behind. The consumer also
 * restarts from its cursor.
 */
import type { Random } from "../../core/base/random.ts";
import { decodePosition, encodePosition, type FeedPosition } from "../../core/feed/cursor.ts";
import { FeedFilter, type FeedWrite, type FeedRead } from "../../core/feed/feed-filter.ts";
import { weakQuorumsOf } from "../../core/feed/incomplete-buckets.ts";
import {
  JournalMerge,
  type MergedEntries,
  type PlannedRead,
  type TakenEntries,
} from "../../core/feed/journal-merge.ts";
import { type KeyChange, valueOf } from "../../core/feed/key-changes.ts";
import { EMPTY_RECORD } from "../../core/model/causality/record.ts";
import { partPath } from "../../core/model/crdt/data-type.ts";
import { headerKeyOf, type Key } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { ALL_BUCKETS, FROM_NOW, type JournalResult } from "../../core/journal/reads.ts";
import { decodeRow, recordBytesOf } from "../../core/storage/row.ts";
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
  protected abstract onMerged(merged: TakenEntries, done: () => void): void;

  protected readNow(): ReadonlyMap<NodeId, JournalResult | undefined> {
    const read = { author: "", after: FROM_NOW, bytesMax: 0, knownStep: 0 } as const;
    return new Map(this.sim.members.map((node) => [node, this.#read({ ...read, node })]));
  }

  protected open(onOpened: (position: FeedPosition) => void): void {
    const results = this.readNow();
    const { catalogue } = this.sim.layout;
    const isLinearizable =
      this.#journal !== ALL_BUCKETS && catalogue.rules(this.#journal).isLinearizable;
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
    this.merge = new JournalMerge(position);
    onOpened(position);
    this.#pause();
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
  #filter: FeedFilter | undefined = undefined;
  #isFiltering = false;

  constructor(sim: Simulation, random: Random, bucket: string) {
    super(sim, random, bucket);
    const { isLinearizable } = sim.layout.catalogue.rules(bucket);
    this.record = { bucket, isLinearizable, openedAt: Infinity, writes: [], readRows: [], gaps: 0 };
    this.open((position) => {
      this.record.openedAt = sim.now;
      this.#resume(position);
    });
  }

  override hasReached(time: number): boolean {
    return !this.#isFiltering && super.hasReached(time);
  }

  protected onMerged(merged: MergedEntries, done: () => void): void {
    const round = this.#filter!.begin(merged);
    const proceed = (): void => {
      const results = round.reads.flatMap((read) => this.#readKey(read) ?? []);
      this.#isFiltering = results.length < round.reads.length;
      if (this.#isFiltering) return this.sim.after(PAUSE_MS.meanWhenHealed, proceed);
      this.#deliver(round.finish(results, 0), merged);
      done();
    };
    proceed();
  }

  #deliver(writes: readonly FeedWrite[], merged: MergedEntries): void {
    const { random, record, sim } = this;
    const restarts = sim.phase === "safety" && random.chance(RESTART_RATE);
    const last = restarts && writes.length > 0 ? random.integer(writes.length) : undefined;
    const applied = writes.slice(0, (last ?? Infinity) + 1);
    record.writes.push(...applied);
    record.gaps += applied.filter(({ kind }) => kind === "gap").length;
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
    this.merge = new JournalMerge(position);
    this.#filter = new FeedFilter(position);
  }

  /** Stands in for a read from any majority of the replicas. Returns undefined if it would fail. */
  #readKey({ key, dataType, names }: FeedRead): KeyChange | undefined {
    const { sim, random } = this;
    const nodes = sim.replicas(key).filter((node) => sim.isUp(node) && !sim.isRefilling(node, key));
    if (2 * nodes.length <= sim.layout.ownersEach) return undefined;
    while (2 * (nodes.length - 1) > sim.layout.ownersEach) {
      nodes.splice(random.integer(nodes.length), 1);
    }
    // Such a read returns only what is durable.
    const contents = (node: NodeId) =>
      sim.contents(node).flatMap((each) => {
        const row = headerKeyOf(each.key) === key ? sim.durableRow(node, each.key) : undefined;
        return typeof row === "object" ? { ...each, row } : [];
      });
    const rows = nodes.flatMap(contents).map((each) => ({ ...each, ...decodeRow(each.row)! }));
    this.record.readRows.push(...rows);
    const id = { high: 0, low: 0 };
    if (dataType === "text") {
      const headers = rows.filter((row) => row.key === key);
      const record = headers.reduce((all, row) => all.join(row.record), EMPTY_RECORD);
      return valueOf({ key, id, record });
    }
    const stored = storedParts({ contents }, key, nodes);
    const parts = new Map(
      [...names].map((name) => [name, stored.get(partPath(dataType, name))?.[0]]),
    );
    return { kind: "collection", key, id, dataType, parts, expiresMs: undefined };
  }
}

/** Takes a slow scan of the rows, and archives the journal from before its start. */
export class ContinuousBackup extends JournalClient {
  readonly record: ArchiveRecord = {
    openedAt: Infinity,
    base: [],
    entries: [],
    moments: [],
    holes: [],
    unread: [],
    weakQuorums: [],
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

  protected onMerged({ entries, hasGap, holes, unread }: TakenEntries, done: () => void): void {
    const { sim, record } = this;
    for (const entry of entries) {
      record.entries.push({ ...entry, time: entry.correctedTime ?? entry.time });
    }
    if (hasGap) record.gaps++;
    record.holes.push(...holes);
    record.unread = unread;
    record.weakQuorums = weakQuorumsOf(sim.layout, sim.config.w);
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
