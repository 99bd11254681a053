/**
 * Merges the journals of all members into one sequence in the order of cluster time. It decides
 * what to read and what can be passed on, and its caller does the reading.
 *
 *     n0   ──a───b─────c───────▶│            read up to here
 *     n1   ───a───b─────c────d──▶│
 *     n2   ────a│                             unreachable: skipped, and read when it returns
 *                               ▲ time        a, b and c are passed on; d waits for n0
 *
 * An acknowledged write is in the journals of W nodes of one copyset. The merge therefore advances
 * past a moment only if it has read all but W - 1 nodes of each copyset of that moment. If more are
 * unreachable, it waits. If W of them have a hole there, it reports a gap. See
 * docs/internals/journal.md.
 */
import { CLOCK_TOLERANCE_MS } from "../base/wall-time.ts";
import { type Copyset, neededMembers } from "../model/ring/copysets.ts";
import { type NodeId, nodeOf } from "../model/node-id.ts";
import { US_PER_MS } from "../journal/cluster-clock.ts";
import {
  type CopysetHistory,
  copysetsAt,
  decodeHistory,
  NO_HISTORY,
} from "../journal/copyset-history.ts";
import { decodeEntries, type JournalEntry } from "../journal/entry.ts";
import type { JournalQuery, JournalResult } from "../journal/reads.ts";
import type { UnconfirmedTimes } from "../journal/unconfirmed-period.ts";
import { type FeedPosition, type FilterState, stateAt } from "./cursor.ts";
import type { MissingEntries } from "./incomplete-buckets.ts";

/** One read of a round. */
export interface PlannedRead extends Pick<
  JournalQuery,
  "author" | "after" | "bytesMax" | "knownStep"
> {
  /** The member to ask. */
  readonly node: NodeId;
}

export interface MergedEntries {
  /** In the order of time. Those of a member that was skipped are older than earlier results. */
  readonly entries: readonly JournalEntry[];
  /** Whether acknowledged writes may be missing from these entries. */
  readonly hasGap: boolean;
  /** The unreachable members that keep the time from advancing. */
  readonly waitsFor: readonly NodeId[];
  /** Returns the position after those of the entries whose time is at most `time`. */
  positionAt(time: number, state: FilterState): FeedPosition;
}

export interface TakenEntries extends MergedEntries {
  /** The holes that were found since the last result, even if they are too few for a gap. */
  readonly holes: readonly MissingEntries[];
  /** The periods that the time has passed without a member, whose entries may still arrive. */
  readonly unread: readonly MissingEntries[];
  /** Returns the member from whose journal each entry is. */
  membersOfEntries(): ReadonlyMap<JournalEntry, NodeId>;
}

type Hole = readonly [from: number, to: number];

/** The journal of one member. */
class Source {
  readonly member: NodeId;
  /** The time up to which entries have been passed on. */
  done: number;
  /** The time up to which the journal has been read. */
  fetched: number;
  entries: JournalEntry[] = [];
  /** The time of the last entry and the size of each response that has entries left. */
  responses: (readonly [time: number, bytes: number])[] = [];
  holes: Hole[] = [];
  history: CopysetHistory = NO_HISTORY;
  /** The time of the member's last response, up to which `history` is complete. */
  historyEnd = 0;
  /** From the last response, until the times of its entries have been checked. */
  unconfirmed: UnconfirmedTimes | undefined = undefined;
  /** False if the last read has reached the end, or has failed. */
  hasMore = true;
  /** For a removed member, the member that has inherited the journal. */
  heir: NodeId | undefined = undefined;
  /** For a removed member, the members that have responded since without having its journal. */
  askedForHeir: Set<NodeId> | undefined = undefined;
  /** The time after which a removed member has no entries, once that is known. */
  end = Number.POSITIVE_INFINITY;

  constructor(member: NodeId, done: number) {
    this.member = member;
    this.done = this.fetched = done;
  }

  /** The time up to which nothing remains to be read. */
  get known(): number {
    return this.fetched >= this.end ? Number.POSITIVE_INFINITY : this.fetched;
  }
}

/** A member is skipped once it has nothing to read and is this far behind the others. */
const SKIP_AFTER_US = 1_000 * US_PER_MS;
const READ_BYTES = 256 * 1024;

export class JournalMerge {
  readonly #journal: string;
  readonly #sources: Map<NodeId, Source> = new Map();
  #members: readonly NodeId[] = [];
  #time: number;
  /** The members in the copysets of the unread time that may have no source yet. */
  readonly #named: Set<NodeId> = new Set();
  /** The removed members whose journals have been passed on to their end. */
  readonly #finished: Set<NodeId> = new Set();
  /** The latest time that a member has reported. */
  #clusterTime = 0;
  readonly #newHoles: MissingEntries[] = [];

  constructor({ journal, time, members }: FeedPosition) {
    this.#journal = journal;
    this.#time = time;
    for (const [member, done] of members) this.#sources.set(member, new Source(member, done));
  }

  /**
   * Returns the position at this moment, from the responses to reads with `FROM_NOW`, if there are
   * enough. In a linearizable bucket, some response must know the last commit of each partition.
   */
  static positionNow(
    journal: string,
    results: ReadonlyMap<NodeId, JournalResult | undefined>,
    isLinearizable: boolean,
  ): FeedPosition | undefined {
    const responses = [...results.values()].filter((result) => result !== undefined);
    const kept = responses.filter(({ isKept }) => isKept);
    if (kept.length === 0) return undefined;
    const missing = [...results].flatMap(([id, each]) => (each?.hasLostLogs === false ? [] : id));
    if (isLinearizable && !canDoWithout(missing, kept)) return undefined;
    const time = Math.min(...kept.map((each) => each.time));
    const logs = responses.flatMap((each) => each.logs);
    // A quiet log needs no place in the cursor, because the stamps of its commits are enough.
    const sequences = new Map<number, number>();
    for (const { partition, sequence, isActive } of logs) {
      if (isActive || sequence > time || missing.length > 0) sequences.set(partition, sequence);
    }
    for (const { partition, sequence } of logs) {
      if (sequence > (sequences.get(partition) ?? Infinity)) sequences.set(partition, sequence);
    }
    const members = new Map([...results].map(([member, each]) => [member, each?.time ?? time]));
    return { ...stateAt(time, isLinearizable), sequences, journal, time, members };
  }

  /**
   * Whether the responses to reads with `FROM_NOW` show that every write quorum has a node whose
   * journal is on. Otherwise the missing members may turn theirs on later, which would be a gap.
   */
  static hasQuorum(results: ReadonlyMap<NodeId, JournalResult | undefined>): boolean {
    const kept = [...results.values()].flatMap((each) => (each?.isKept === true ? each : []));
    const missing = [...results].flatMap(([id, each]) => (each?.isKept === true ? [] : id));
    return canDoWithout(missing, kept);
  }

  /** Up to this cluster time, every acknowledged write has been passed on, or a gap. */
  get time(): number {
    return this.#time;
  }

  /** The present copysets, once a member has reported them. */
  get copysets(): readonly Copyset[] | undefined {
    const histories = [...this.#sources.values()].map(({ history }) => history);
    return copysetsAt(histories, Infinity);
  }

  /** Whether entries have been read, or can be read at once, that have not been passed on. */
  get hasBacklog(): boolean {
    return [...this.#sources.values()].some(
      ({ entries, hasMore }) => hasMore || entries.length > 0,
    );
  }

  /** Returns the next reads, one for each journal whose place is known. */
  plan(members: readonly NodeId[], removed: readonly NodeId[]): readonly PlannedRead[] {
    this.#members = members;
    // A member may have joined since the position, and have been removed without an heir.
    for (const id of this.#named) {
      if (this.#sources.has(id) || this.#finished.has(id)) this.#named.delete(id);
      else if (removed.includes(id)) this.#add(id);
    }
    for (const member of members) if (!this.#sources.has(member)) this.#add(member);
    const reads: PlannedRead[] = [];
    for (const source of this.#sources.values()) {
      const { member, heir, fetched: after, responses } = source;
      const bytesMax =
        responses.reduce((sum, [, bytes]) => sum + bytes, 0) < READ_BYTES ? READ_BYTES : 0;
      if (members.includes(member)) {
        const knownStep = source.history.steps.at(-1)?.time ?? 0;
        reads.push({ node: member, author: "", after, bytesMax, knownStep });
      } else if (heir !== undefined && members.includes(heir)) {
        if (source.known < Infinity) reads.push({ node: heir, author: member, after, bytesMax });
      } else {
        this.#findHeir(source);
      }
    }
    return reads;
  }

  /**
   * Takes the response to a read, or undefined if it has failed. `isAfterPlan` says that the read
   * was sent after the last change of the members.
   */
  onResult(read: PlannedRead, result: JournalResult | undefined, isAfterPlan: boolean): void {
    if (result !== undefined) this.#onMemberState(read.node, result, isAfterPlan);
    const source = this.#sources.get(read.author || read.node);
    if (source === undefined || source.fetched !== read.after) return;
    if (result?.isKept === true && read.author === "") this.#onHistory(source, result);
    const entries = result?.isKept ? decodeEntries(result.entries) : undefined;
    source.hasMore = entries !== undefined && result!.hasMore;
    if (result === undefined || entries === undefined) {
      // Another heir may have the journal too.
      if (read.author !== "") source.heir = source.askedForHeir = undefined;
      return;
    }
    if (result.from > read.after) this.#addHole(source, result.from);
    source.fetched = Math.max(source.fetched, result.upTo);
    if (entries.length === 0) return;
    source.entries = source.entries.concat(entries);
    source.unconfirmed = result.unconfirmed ?? source.unconfirmed;
    source.responses.push([entries.at(-1)!.time, result.entries.length]);
  }

  /** Returns the entries whose place in the order is now certain, if all members are known. */
  take(knowsAllMembers: boolean): TakenEntries {
    const sources = [...this.#sources.values()];
    for (const source of sources) this.#correctTimes(source);
    const latest = Math.max(...sources.map(({ fetched }) => fetched));
    const isSkipped = ({ hasMore, known }: Source): boolean => {
      return !hasMore && known < latest - SKIP_AFTER_US;
    };
    const limit = Math.min(
      latest,
      ...sources.flatMap((each) => (isSkipped(each) ? [] : each.known)),
    );
    const { upTo, hasGap, waitsFor } = this.#advance(sources, knowsAllMembers ? limit : 0);
    const timeBefore = this.#time;
    const before = new Map(sources.map(({ member, done }) => [member, done]));
    this.#time = Math.max(this.#time, upTo);
    const taken = sources.map((source) => this.#takeFrom(source, upTo));
    const membersOfEntries = (): ReadonlyMap<JournalEntry, NodeId> =>
      new Map(taken.flatMap((own, at) => own.map((entry) => [entry, sources[at]!.member])));
    const entries = taken.flat();
    entries.sort((left, right) => left.time - right.time);
    const [journal, timeAfter] = [this.#journal, this.#time];
    const after = new Map(sources.map(({ member, done }) => [member, done]));
    const positionAt = (at: number, state: FilterState): FeedPosition => {
      const within = (from: number, to: number): number => Math.min(Math.max(at, from), to);
      const members = new Map([...before].map(([id, done]) => [id, within(done, after.get(id)!)]));
      return { ...state, journal, time: within(timeBefore, timeAfter), members };
    };
    const holes = this.#newHoles.splice(0);
    const unread = [...this.#sources.values()].flatMap(({ member, done }) => {
      return done < timeAfter ? { member, from: done, to: timeAfter } : [];
    });
    return { entries, hasGap, waitsFor, holes, unread, positionAt, membersOfEntries };
  }

  /** Returns how far the time can advance. It stops at the end of a gap, which must be reported. */
  #advance(
    sources: readonly Source[],
    limit: number,
  ): Pick<MergedEntries, "hasGap" | "waitsFor"> & { upTo: number } {
    const edges = sources.flatMap(({ holes, known, history: { steps } }) => {
      const later = steps.slice(steps.findLastIndex(({ time }) => time <= this.#time) + 1);
      return [known, ...holes.flat(), ...later.map(({ time }) => time)];
    });
    const ends = edges.filter((edge) => edge > this.#time && edge < limit);
    let upTo = Math.min(this.#time, limit);
    let hasGap = false;
    for (const end of limit > upTo ? [...ends.sort((left, right) => left - right), limit] : []) {
      const lost = sources.filter(({ holes, done }) => {
        return end > done && holes.some(([from, to]) => from < end && end <= to);
      });
      const unread = sources.filter(({ known, done }) => Math.max(known, done) < end);
      const isGap = this.needed(lost, end).length > 0;
      if (hasGap && !isGap) break;
      const needed = isGap ? [] : this.needed([...lost, ...unread], end);
      const waitsFor = unread.map(({ member }) => member).filter((id) => needed.includes(id));
      if (waitsFor.length > 0) return { upTo, hasGap, waitsFor };
      hasGap = isGap;
      upTo = end;
    }
    return { upTo, hasGap, waitsFor: [] };
  }

  /** Returns the missing members that may have the only entries of a write at this time. */
  needed(missing: readonly { readonly member: NodeId }[], time: number): readonly NodeId[] {
    const ids = missing.map(({ member }) => member);
    if (ids.length === 0) return ids;
    const sources = [...this.#sources.values()];
    const histories = sources.flatMap((each) => (each.historyEnd >= time ? each.history : []));
    const known = copysetsAt(histories, time);
    if (known) return neededMembers(known, ids);
    // Nobody remembers that time, so any nodes may have shared a partition.
    const copies = Math.min(...(this.copysets?.map((set) => set.copies) ?? [1]));
    return new Set(ids.map(nodeOf)).size < copies ? [] : ids;
  }

  #addHole({ member, fetched: from, holes }: Source, to: number): void {
    holes.push([from, to]);
    this.#newHoles.push({ member, from, to });
  }

  #onHistory(source: Source, { history, time }: JournalResult): void {
    source.historyEnd = time;
    if (history.length === 0) return;
    source.history = decodeHistory(history);
    for (const { members, from } of source.history.sets) {
      if (from > this.#time) for (const id of members) this.#named.add(id);
    }
  }

  /** While a member has no agreed time, the times of the others show how far it is behind. */
  #correctTimes(source: Source): void {
    if (source.unconfirmed === undefined) return;
    const { from, to, behindUs } = source.unconfirmed;
    source.unconfirmed = undefined;
    const end = to || this.#clusterTime;
    const shift = to === 0 ? end - source.historyEnd : behindUs;
    if (shift <= CLOCK_TOLERANCE_MS * US_PER_MS) return;
    source.entries = source.entries.map((entry) => {
      if (entry.time < from || entry.time >= end) return entry;
      return { ...entry, correctedTime: Math.min(entry.time + shift, end) };
    });
  }

  #takeFrom(source: Source, upTo: number): readonly JournalEntry[] {
    const count = source.entries.findIndex(({ time }) => time > upTo);
    const taken = source.entries.splice(0, count < 0 ? Infinity : count);
    source.done = Math.max(source.done, Math.min(upTo, source.known));
    source.responses = source.responses.filter(([time]) => time > upTo);
    source.holes = source.holes.filter(([, to]) => to > this.#time);
    const isFinished = source.known === Infinity && source.end <= upTo;
    if (isFinished) {
      this.#sources.delete(source.member);
      this.#finished.add(source.member);
    }
    return taken;
  }

  #add(member: NodeId): Source {
    const source = new Source(member, this.#time);
    this.#sources.set(member, source);
    return source;
  }

  /** A removed member's journal is lost if every member has responded since without listing it. */
  #findHeir(source: Source): void {
    if (source.heir !== undefined) source.askedForHeir = source.heir = undefined;
    const asked = (source.askedForHeir ??= new Set());
    if (source.known === Infinity) return;
    // The merge waits for the first responses, which may name an heir.
    source.hasMore = asked.size === 0;
    if (!this.#members.every((member) => asked.has(member))) return;
    source.end = Math.min(source.end, this.#clusterTime);
    this.#addHole(source, source.end);
    source.fetched = Math.max(source.fetched, source.end);
  }

  #onMemberState(node: NodeId, result: JournalResult, isAfterPlan: boolean): void {
    this.#clusterTime = Math.max(this.#clusterTime, result.time);
    for (const { author, end } of result.inherited) {
      if (this.#members.includes(author)) continue;
      // A member may have joined and left since the position.
      const source =
        this.#sources.get(author) ?? (end > this.#time ? this.#add(author) : undefined);
      if (source === undefined || source.heir !== undefined) continue;
      Object.assign(source, { heir: node, end, hasMore: source.fetched < end });
    }
    if (isAfterPlan) for (const { askedForHeir } of this.#sources.values()) askedForHeir?.add(node);
  }
}

/** Whether the missing members are too few for a write quorum of the present copysets. */
function canDoWithout(missing: readonly NodeId[], kept: readonly JournalResult[]): boolean {
  if (missing.length === 0) return true;
  const histories = kept.map(({ history }) => decodeHistory(history));
  const known = copysetsAt(histories, Infinity);
  return known !== undefined && neededMembers(known, missing).length === 0;
}
