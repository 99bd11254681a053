/**
 * `change-feeds` and `restored-states` judge what the readers of the journals have received. Their
 * evidence is the history of the clients and the rows that the nodes have stored, and never a
 * journal.
 *
 * `change-feeds`, for each change feed:
 *
 *     gaps      there is none, unless nodes that could have formed a write quorum have lost data
 *     writes    every acknowledged put arrives, and so does every value of a linearizable bucket
 *     commits   in a linearizable bucket, each change has a position, the sequences of a partition
 *               rise across all resumes, and a put has its fencing token as its sequence
 *     order     in a linearizable bucket, a put arrives after those of its key that were
 *               acknowledged before it began, and no key goes back to a value that was replaced
 *     batches   the puts of an acknowledged batch arrive together
 *     state     a plain mirror that applies the changes ends equal to the store
 *
 * guarantees.md does not promise "An order of the changes of a Dynamo bucket".
 *
 * The state check excuses a write whose only disks were lost. See
 * docs/how-to/follow-changes.md.
 *
 * `restored-states`, for the state that a backup restores at some moments after its scan:
 *
 *     batches   it has all puts of a batch or none, also if they are in two buckets, or in several
 *               scopes once it has applied the intents whose decisions it has
 *     moment    it has the puts that were acknowledged before, and none that began later; a
 *               linearizable put counts once it is in the rows of a second node
 *
 * Both excuse a missing put in a Dynamo bucket that the restore names as incomplete.
 */
import { bytesToBinary } from "#src/core/base/utf8.ts";
import { countMissingNodes, incompleteBuckets } from "#src/core/feed/incomplete-buckets.ts";
import { contains } from "#src/core/model/causality/context.ts";
import { decodeRecord } from "#src/core/model/causality/record-codec.ts";
import {
  type CausalRecord,
  compareDots,
  COUNT,
  type Dot,
  EMPTY_RECORD,
} from "#src/core/model/causality/record.ts";
import { registerValue } from "#src/core/model/causality/register.ts";
import { partPath } from "#src/core/model/crdt/data-type.ts";
import { bucketOf, type Key, headerKeyOf } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Level } from "#src/core/protocol/requests.ts";
import {
  decodeDecision,
  decodeIntent,
  INTENT_PREFIX,
} from "#src/core/protocol/transaction-rows.ts";
import { type JournalEntry, NO_STAMP } from "#src/core/journal/entry.ts";
import { decodeRow } from "#src/core/storage/row.ts";
import type { CheckerFactory, RunView } from "#src/sim/cluster/checker.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { writesOf } from "#src/sim/cluster/commands.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import type { ArchiveRecord, FeedRecord } from "#src/sim/cluster/journal-history.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";
import { storedParts } from "#src/sim/cluster/stored-parts.ts";
import { BaseChecker } from "./base-checker.ts";
import { losesDurableData } from "./storage/data-loss-tracker.ts";
import { hintOf, recordOf } from "./storage/stored-records.ts";

export const changeFeeds: CheckerFactory = (run) => new FeedChecker(run);
export const restoredStates: CheckerFactory = (run) => new RestoreChecker(run);

const DAMAGE = /^(row-damaged|sector-|file-|write-misdirected)/;
const MOMENTS_MAX = 12;

/** Records what the nodes have stored, and which of them have lost data. */
class StoredEvidence {
  readonly observer: Observer;
  readonly lostNodes: Set<NodeId> = new Set();
  /** A restart moves the cluster time of a node forward, to the time that it has reserved. */
  hasRestarts = false;
  /** The dots of each plain value, by its key and text. A retried put has several. */
  readonly dots: Map<string, Dot[]> = new Map();
  /** When a node first stored each plain value, and a row of each key. */
  readonly storedAt: Map<string, number> = new Map();
  readonly keyStoredAt: Map<Key, number> = new Map();
  /** When a second node stored each plain value. */
  readonly copiedAt: Map<string, number> = new Map();
  readonly #firstNodes: Map<string, NodeId> = new Map();
  readonly #records: Map<Key, (readonly [NodeId, CausalRecord])[]> = new Map();
  /** The last epochs in which each member was leaving, and had nothing left to hand over. */
  readonly #leavingIn: Map<NodeId, number> = new Map();
  readonly #readyIn: Map<NodeId, number> = new Map();
  /** Every list of owners that a partition has had. */
  readonly #ownerLists: Map<string, readonly NodeId[]> = new Map();
  readonly #initialMembers: readonly NodeId[];
  readonly #run: RunView;

  constructor(run: RunView) {
    this.#run = run;
    this.#initialMembers = run.layout.nodes.map(({ id }) => id);
    this.#addOwnerLists();
    this.observer = {
      onRestart: (node, kind) => {
        this.hasRestarts = true;
        if (losesDurableData(kind)) this.lostNodes.add(node);
      },
      onCrash: (node) => this.#forgetUnsynced(node),
      onFault: (kind, node) => {
        if (DAMAGE.test(kind)) this.lostNodes.add(node!);
      },
      onEvent: (_node, { kind }) => {
        if (kind !== "layout-adopted") return;
        this.#addOwnerLists();
        const { change, epoch, nodes } = run.layout;
        for (const node of change?.lost ?? []) this.lostNodes.add(node);
        for (const node of change?.leaving ?? []) this.#leavingIn.set(node, epoch);
        for (const [node, lastEpoch] of this.#leavingIn) {
          if (nodes.some(({ id }) => id === node)) continue;
          // A member that is down for long is removed without handing its journals over.
          if ((this.#readyIn.get(node) ?? 0) < lastEpoch) this.lostNodes.add(node);
          this.#leavingIn.delete(node);
        }
      },
      onRejected: (_node, { key, row }) =>
        this.#addDots(key, row && decodeRow(row.slice())?.record),
      onSend: (from, _to, message) => {
        const report = message.kind === "rebalance" ? message.payload : undefined;
        if (report?.kind !== "progress-report" || report.pendingHandoffs > 0) return;
        this.#readyIn.set(from, report.epoch);
      },
      onHint: (_node, { key, row }) => this.#addDots(key, hintOf(row?.slice())?.record),
      onPersist: (node, writes) => {
        for (const { key, row } of writes) {
          if (row) this.#add(node, key, decodeRow(row.slice())!.record);
        }
      },
    };
  }

  /** Whether the nodes that have lost data could have acknowledged a write of the bucket. */
  hasLostQuorum(bucket: string): boolean {
    const { lostNodes, quorum } = this;
    const { layout } = this.#run;
    const { isSloppy } = layout.catalogue.rules(bucket);
    // The earlier layouts are known only to the members that have kept their journals since then.
    const isKnown = this.#initialMembers.some((id) => layout.node(id) && !lostNodes.has(id));
    if ((isSloppy || !isKnown) && lostNodes.size >= quorum) return true;
    return [...this.#ownerLists.values()].some((owners) => {
      const { length } = owners.filter((id) => lostNodes.has(id));
      return length >= quorum || 2 * length > owners.length;
    });
  }

  /**
   * A node is no survivor for a write that its crash has undone. It had not acknowledged that
   * write, and guarantees.md says only: "An acknowledged write is not lost".
   */
  #forgetUnsynced(node: NodeId): void {
    for (const [key, stored] of this.#records) {
      const last = stored.findLast(([each]) => each === node)?.[1];
      const kept = recordOf(this.#run.row(node, key)) ?? EMPTY_RECORD;
      // A tombstone may be missing because it was collected.
      if (last === undefined || last.isTombstone || kept.absorbs(last)) continue;
      this.#records.set(
        key,
        stored.filter(([each, record]) => each !== node || kept.absorbs(record)),
      );
    }
  }

  #addOwnerLists(): void {
    const { layout } = this.#run;
    for (const partition of layout.epochs.keys()) {
      this.#ownerLists.set(layout.owners(partition).join(), layout.owners(partition));
    }
  }

  /** Whether a node that has kept its data has stored the record. */
  hasSurvivor(key: Key, record: CausalRecord): boolean {
    const stored = this.#records.get(key) ?? [];
    return stored.some(([node, each]) => !this.lostNodes.has(node) && each.absorbs(record));
  }

  /** Whether such a node has stored the dot. Only those can report that it was removed. */
  hasSurvivingDot(key: Key, dot: Dot): boolean {
    return (this.#records.get(key) ?? []).some(([node, { dots }]) => {
      return !this.lostNodes.has(node) && dots.some((each) => compareDots(each, dot) === 0);
    });
  }

  /** The number of nodes that the default write quorum requires, up to a majority. */
  get quorum(): number {
    return Math.min(this.#count(this.#run.config.w), this.#count("quorum"));
  }

  /** Returns the acknowledged puts since this time that the journals must have. */
  promisedPuts(since: number): readonly HistoryEntry[] {
    return this.#run.history.filter(({ operation, value, status, invokedAt, w, bucket }) => {
      const isPut = (operation === "put" || operation === "batch") && value !== undefined;
      const isPromised = bucket === "linearizable" || this.#count(w) >= this.quorum;
      return isPut && status === "ok" && invokedAt > since && isPromised;
    });
  }

  #count(level: Level): number {
    const { layout, config } = this.#run;
    if (level === "default") return this.#count(config.w);
    if (typeof level === "number") return level;
    if (level === "one" || level === "local-one") return 1;
    const regions = level === "local-quorum" ? Math.max(1, layout.regions.length) : 1;
    return Math.floor(layout.ownersEach / regions / 2) + 1;
  }

  #add(node: NodeId, key: Key, record: CausalRecord): void {
    const owner = headerKeyOf(key);
    if (!this.keyStoredAt.has(owner)) this.keyStoredAt.set(owner, this.#run.now);
    if (!this.#records.get(key)?.push([node, record])) this.#records.set(key, [[node, record]]);
    for (const dot of valueDots(record)) {
      const name = valueName(key, dot);
      if (!this.storedAt.has(name)) this.storedAt.set(name, this.#run.now);
      if (!this.#firstNodes.has(name)) this.#firstNodes.set(name, node);
      if (this.#firstNodes.get(name) === node || this.copiedAt.has(name)) continue;
      this.copiedAt.set(name, this.#run.now);
    }
    this.#addDots(key, record);
  }

  #addDots(key: Key, record: CausalRecord = EMPTY_RECORD): void {
    for (const dot of valueDots(record)) {
      const name = valueName(key, dot);
      if (!this.dots.get(name)?.push(dot)) this.dots.set(name, [dot]);
    }
  }
}

class FeedChecker extends BaseChecker {
  readonly id = "change-feeds";
  readonly rule =
    "A change feed has every acknowledged write, commits in order, and ends with the store.";
  readonly #evidence: StoredEvidence = this.track(new StoredEvidence(this.run));

  protected override checkFinalState({ journalHistory }: RunView): void {
    for (const feed of journalHistory.feeds) {
      const { lostNodes } = this.#evidence;
      if (feed.gaps === 0) {
        this.#checkWrites(feed);
        this.#checkState(feed);
        if (!feed.isLinearizable) continue;
        this.#checkCommits(feed);
        if (lostNodes.size === 0) this.#checkRewinds(feed);
      } else if (!this.#evidence.hasLostQuorum(feed.bucket)) {
        this.violations.push(`the feed of ${feed.bucket} has a gap after ${lostNodes.size} losses`);
      }
    }
  }

  #checkWrites(feed: FeedRecord): void {
    const { bucket, writes, openedAt } = feed;
    const arrivals = new Map<string, number[]>();
    for (const [at, { rows }] of writes.entries()) {
      const names = rows.flatMap(({ key, record }) =>
        valueDots(record).map((dot) => valueName(key, dot)),
      );
      for (const name of names) if (!arrivals.get(name)?.push(at)) arrivals.set(name, [at]);
    }
    const arrivalsOf = (put: HistoryEntry): readonly number[] => arrivals.get(putName(put)) ?? [];
    const puts = this.#evidence
      .promisedPuts(openedAt)
      .filter(({ key }) => bucketOf(key) === bucket);
    const stored = feed.isLinearizable ? [...this.#evidence.storedAt] : [];
    const decided = stored.flatMap(([name, at]) => (at > openedAt ? name : []));
    for (const name of [
      ...puts.map(putName),
      ...decided.filter((each) => bucketOf(each) === bucket),
    ]) {
      this.checked++;
      if (!arrivals.has(name)) this.violations.push(`the feed has missed ${name}`);
    }
    for (const put of puts) {
      const [first = Infinity] = arrivalsOf(put);
      const overtaken = puts.find((earlier) => {
        const isBefore = earlier.key === put.key && earlier.completedAt! < put.invokedAt;
        return feed.isLinearizable && isBefore && (arrivalsOf(earlier)[0] ?? 0) > first;
      });
      if (overtaken) this.violations.push(`${putName(put)} arrived before ${putName(overtaken)}`);
      const others = (put.batch ?? []).filter(({ value }) => value !== undefined);
      const isTogether = (at: number): boolean =>
        others.every((each) => arrivalsOf(each).includes(at));
      if (first < Infinity && !arrivalsOf(put).some(isTogether)) {
        this.violations.push(`${putName(put)} arrived without the rest of its batch`);
      }
    }
  }

  #checkCommits({ writes, openedAt, bucket }: FeedRecord): void {
    const latest = new Map<number, number>();
    const arrived = new Set<string>();
    for (const { commit, rows, changes, time } of writes) {
      if (commit === undefined) {
        this.violations.push(`a change of ${changes[0]?.key} has no position at ${time}`);
        continue;
      }
      const { partition, sequence } = commit;
      const before = latest.get(partition) ?? 0;
      if (sequence <= before) {
        this.violations.push(`commit ${sequence} of partition ${partition} came after ${before}`);
      }
      latest.set(partition, sequence);
      for (const { key, record } of rows) {
        if (bucketOf(key) !== bucket) this.violations.push(`the feed of ${bucket} has ${key}`);
        for (const dot of valueDots(record)) arrived.add(`${sequence} ${valueName(key, dot)}`);
      }
    }
    for (const put of this.#evidence.promisedPuts(openedAt)) {
      const sequence = put.receipt?.sequence;
      if (bucketOf(put.key) !== bucket || sequence === undefined) continue;
      if (arrived.has(`${sequence} ${putName(put)}`)) continue;
      this.violations.push(`${putName(put)} did not arrive with its fencing token ${sequence}`);
    }
  }

  #checkRewinds({ writes }: FeedRecord): void {
    const delivered = new Map<Key, CausalRecord>();
    for (const { time, rows } of writes) {
      for (const { key, record } of rows) {
        const before = delivered.get(key);
        delivered.set(key, record);
        if (before === undefined || !before.absorbs(record)) continue;
        const kept = new Set(before.dots.map(dotName));
        const replaced = valueDots(record).find((dot) => !kept.has(dotName(dot)));
        if (replaced === undefined) continue;
        this.violations.push(`the feed went back to ${valueName(key, replaced)} at ${time}`);
      }
    }
  }

  #checkState({ bucket, writes, readRows, openedAt }: FeedRecord): void {
    const { run } = this;
    const evidence = this.#evidence;
    const mirror = mirrorOf(writes);
    const shown = [...writes.flatMap(({ rows }) => rows), ...readRows];
    const mayBeLost = evidence.lostNodes.size > 0 ? shown : [];
    const lost = mayBeLost.filter(({ key, record }) => !evidence.hasSurvivor(key, record));
    const phantoms = new Set(lost.map(({ key }) => headerKeyOf(key)));
    const isLostPart = (key: Key, path: string): boolean =>
      mayBeLost.some((row) => {
        if (path === "" || headerKeyOf(row.key) !== key) return false;
        const dots = row.record.dots.filter((dot) => dot.path === path);
        return dots.some((dot) => !evidence.hasSurvivingDot(row.key, dot));
      });
    for (const [key, storedAt] of evidence.keyStoredAt) {
      // The mirror starts empty.
      if (bucketOf(key) !== bucket || storedAt <= openedAt) continue;
      if (!this.counts(!phantoms.has(key))) continue;
      const [ours, stored] = [mirror.get(key), storedParts(run, key, run.replicas(key))];
      for (const path of new Set([...(ours?.keys() ?? []), ...stored.keys()])) {
        const values = stored.get(path)?.slice(0, path === "" ? Infinity : 1);
        const [copy, original] = [ours?.get(path), values && valuesText(values)];
        if (copy === original || isLostPart(key, path)) continue;
        const text = JSON.stringify([path, copy, original]);
        this.violations.push(`the mirror of ${key} differs (path, mirror, store): ${text}`);
      }
    }
  }
}

class RestoreChecker extends BaseChecker {
  readonly id = "restored-states";
  readonly rule = "A restored state has whole batches, and exactly the writes up to its moment.";
  readonly #evidence: StoredEvidence = this.track(new StoredEvidence(this.run));

  protected override checkFinalState({ journalHistory }: RunView): void {
    for (const archive of journalHistory.archives) {
      const { moments, entries, gaps } = archive;
      const [first] = moments;
      if (gaps > 0 || first === undefined) continue;
      const step = Math.ceil(moments.length / MOMENTS_MAX);
      for (const moment of moments.filter((_, at) => at % step === 0)) {
        this.#checkMoment(archive, moment, first.time);
      }
      // A cut right after an entry is the most likely to separate it from its causes.
      const state = baseState(archive);
      const transactions = this.#transactionsSince(archive.openedAt);
      for (const { time, rows } of entries.toSorted((left, right) => left.time - right.time)) {
        for (const row of rows) merge(state, row);
        if (time < first.time) continue;
        this.#checkBatches(archive, state, rows, time);
        this.#checkTransactions(transactions, withDecidedIntents(state), time);
      }
    }
  }

  #checkMoment(
    archive: ArchiveRecord,
    { at, time, wallMs }: ArchiveRecord["moments"][number],
    baseEnd: number,
  ): void {
    const state = stateAt(archive, time);
    for (const put of this.#evidence.promisedPuts(archive.openedAt)) {
      if (put.completedAt! >= at) continue;
      const copiedAt = this.#evidence.copiedAt.get(putName(put)) ?? 0;
      if (put.bucket === "linearizable" && copiedAt >= at) continue;
      this.checked++;
      if (this.#has(state, put) || this.#isNamedIncomplete(archive, put, time)) continue;
      this.violations.push(`the state at ${at} ms lacks the acknowledged ${putName(put)}`);
    }
    const earliest = wallMs * 1_000 - 1;
    if (earliest < baseEnd || this.run.faultCount("clock-jump") > 0) return;
    const earlier = stateAt(archive, earliest);
    for (const put of this.run.history) {
      if (put.invokedAt <= at || put.value === undefined || !this.#has(earlier, put)) continue;
      this.violations.push(`the state at ${at} ms has the later ${putName(put)}`);
    }
  }

  #checkBatches(
    archive: ArchiveRecord,
    state: State,
    rows: readonly { key: Key }[],
    time: number,
  ): void {
    const live = new Set(
      rows.flatMap(({ key }) => valueDots(state.get(key)!).map((dot) => valueName(key, dot))),
    );
    for (const put of this.run.history) {
      if (put.batch === undefined || put.invokedAt <= archive.openedAt) continue;
      if (!live.has(putName(put))) continue;
      const missing = put.batch.find((each) => each.value !== undefined && !this.#has(state, each));
      // The store itself can keep a part of a failed batch whose only disk is lost.
      if (!this.counts(this.#evidence.lostNodes.size === 0) || missing === undefined) continue;
      if (this.#wasLostInCrash(archive, put, missing)) continue;
      if (this.#isNamedIncomplete(archive, missing, time)) continue;
      this.violations.push(`the state at ${time} has ${putName(put)} without ${putName(missing)}`);
    }
  }

  /** Returns the puts of each batch that writes two buckets or several scopes. */
  #transactionsSince(since: number): readonly (readonly HistoryEntry[])[] {
    return this.run.commandHistory.flatMap((entry) => {
      const { call } = entry;
      const puts = writesOf(entry).flatMap(([write]) => {
        if (write.kind !== "put") return [];
        return { ...call, key: keyIn(call.bucket, write.key), value: write.value };
      });
      const buckets = new Set(puts.map(({ key }) => bucketOf(key)));
      return (buckets.size > 1 || entry.isDivided) && call.invokedAt > since ? [puts] : [];
    });
  }

  #checkTransactions(all: readonly (readonly HistoryEntry[])[], state: State, time: number): void {
    for (const puts of all) {
      const live = puts.find((put) => {
        const dots = valueDots(state.get(put.key) ?? EMPTY_RECORD);
        return dots.some((dot) => valueName(put.key, dot) === putName(put));
      });
      if (live === undefined) continue;
      this.checked++;
      const missing = puts.find((put) => !this.#has(state, put));
      if (missing === undefined) continue;
      this.violations.push(`the state at ${time} has ${putName(live)} without ${putName(missing)}`);
    }
  }

  /**
   * Reads can repair the rows of a failed batch one by one, before a crash erases its entry. The
   * whole batch then reaches the other replicas after such a repair, or never. A restored moment is
   * a read, and guarantees.md says that a batch "is not isolated from reads or other writes".
   */
  #wasLostInCrash({ entries }: ArchiveRecord, put: HistoryEntry, other: HistoryEntry): boolean {
    if (put.status === "ok" || !this.#evidence.hasRestarts) return false;
    const shows = ({ rows }: JournalEntry, each: HistoryEntry): boolean =>
      rows.some(({ key, record }) => {
        return valueDots(decodeRecord(record)!).some(
          (dot) => valueName(key, dot) === putName(each),
        );
      });
    const copies = entries.filter((entry) => shows(entry, put));
    const [first] = copies.toSorted((left, right) => left.time - right.time);
    const isRepairedFirst = put.bucket !== "linearizable" && first?.stamp === NO_STAMP;
    return isRepairedFirst || !copies.some((entry) => shows(entry, other));
  }

  /**
   * guarantees.md: "A restore names the Dynamo buckets that are incomplete at its moment." That
   * excuses a put only if the backup lacks as many nodes as have acknowledged it.
   */
  #isNamedIncomplete(archive: ArchiveRecord, { key }: HistoryEntry, time: number): boolean {
    const count = countMissingNodes([...archive.holes, ...archive.unread], time);
    const isNamed = incompleteBuckets(archive.weakQuorums, count).includes(bucketOf(key));
    const { isLinearizable } = this.run.layout.catalogue.rules(bucketOf(key));
    return isNamed && !isLinearizable && count >= this.#evidence.quorum;
  }

  /** Whether the state has the put's value, or one that has replaced it. */
  #has(state: State, put: HistoryEntry): boolean {
    const { context } = state.get(put.key) ?? EMPTY_RECORD;
    return (this.#evidence.dots.get(putName(put)) ?? []).some((dot) =>
      contains(context, dot, dot.n),
    );
  }
}

type State = Map<Key, CausalRecord>;

function merge(state: State, { key, record }: ArchiveRecord["base"][number]): void {
  state.set(key, (state.get(key) ?? EMPTY_RECORD).join(decodeRecord(record)!));
}

/** Rule X13: A state can lie between the decision of a transaction and its finishes. */
function withDecidedIntents(state: State): State {
  const valuesOf = (key: Key) => valueDots(state.get(key) ?? EMPTY_RECORD).map(registerValue);
  const decided = [...state.keys()]
    .filter((key) => key.startsWith(INTENT_PREFIX))
    .flatMap((key) => valuesOf(key).map((value) => decodeIntent(value)!))
    .filter(({ attempt, decisionKey }) => {
      return valuesOf(decisionKey).some((value) => decodeDecision(value)!.attempt === attempt);
    });
  const resolved = decided.length === 0 ? state : new Map(state);
  for (const { key, delta } of decided.flatMap(({ rows }) => rows)) {
    merge(resolved, { key, record: delta });
  }
  return resolved;
}

function baseState({ base }: ArchiveRecord): State {
  const state: State = new Map();
  for (const row of base) merge(state, row);
  return state;
}

function stateAt(archive: ArchiveRecord, upTo: number): State {
  const state = baseState(archive);
  for (const { time, rows } of archive.entries) {
    if (time <= upTo) for (const row of rows) merge(state, row);
  }
  return state;
}

/** Applies the changes as a consumer would. Returns the value at each path of each key. */
function mirrorOf(writes: FeedRecord["writes"]): ReadonlyMap<Key, ReadonlyMap<string, string>> {
  const mirror = new Map<Key, Map<string, string>>();
  for (const change of writes.flatMap(({ changes }) => changes)) {
    const parts = mirror.get(change.key) ?? new Map<string, string>();
    mirror.set(change.key, parts);
    if (change.kind === "removal") parts.delete("");
    if (change.kind === "value") {
      parts.set("", valuesText(change.siblings.map(({ value }) => value)));
    }
    if (change.kind !== "collection") continue;
    for (const [name, value] of change.parts) {
      if (value === undefined) parts.delete(partPath(change.dataType, name));
      else parts.set(partPath(change.dataType, name), valuesText([value]));
    }
  }
  return mirror;
}

function valueDots({ dots }: CausalRecord): readonly Dot[] {
  return dots.filter(({ path, kind }) => path === "" && kind !== COUNT);
}

function valueName(key: Key, dot: Dot): string {
  return `${key}=${bytesToBinary(registerValue(dot))}`;
}

function putName({ key, value }: HistoryEntry): string {
  return `${key}=${value}`;
}

function dotName({ high, low, epoch, n }: Dot): string {
  return `${high} ${low} ${epoch} ${n}`;
}

function valuesText(values: readonly Uint8Array[]): string {
  return values.map((value) => bytesToBinary(value)).join();
}
