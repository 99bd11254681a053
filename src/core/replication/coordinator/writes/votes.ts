/**
 * What a replica remembers of the proposals of available buckets: its votes, and the calls that it
 * has fenced. Each call is one instance of Paxos, in which two votes choose a proposal, and all
 * replicas but one must promise a ballot. See docs/internals/exactly-once.md.
 *
 *     payload of a vote     │ state u8 │ replicas u32 │ GC epoch │ time │ reply blob │ keys … │
 *
 * The write is the first journal entry after that cluster time, unless the time is 0.
 *
 * All of this is in memory. A replica therefore has a floor, which is the time since which it has
 * forgotten nothing. It takes no part in calls from before that time.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES, varintBytes } from "../../../base/bytes.ts";
import type { Instant } from "../../../base/instant.ts";
import type { WallTime } from "../../../base/wall-time.ts";
import type { Key } from "../../../model/ring/key.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import type { NodeId } from "../../../model/ring/node-id.ts";
import { type CallId, type CallReply, NO_REPLIES } from "../../../protocol/call-id.ts";
import type {
  ChosenWrite,
  Hello,
  RowDelta,
  SettleRequest,
  SettleResponse,
} from "../../../protocol/messages.ts";
import { type ReplyStore, RETENTION_MS, VOTES } from "../../../protocol/reply-store.ts";
import type { Subsystem } from "../../../protocol/subsystem.ts";
import { DAMAGED, type RowRead } from "../../../storage/engine.ts";
import type { JournalAppender } from "../../journal/appender.ts";

/** How far the time in a call ID may be ahead of a replica that votes for the call. */
export const LEAD_MS = 200;
/** An owner first holds its partition for one epoch, so a layout this much newer hides none. */
const EPOCH_STEP_MAX = 2;
/** This exceeds the longest backoff of a caller that resends a call. */
const RESENT_WITHIN_MS = 1_500;
const FENCES_MAX = 50_000;
/** The number of each coordinator's latest proposals whose answers are remembered. */
const ANSWERS = 4_096;
/** Proposal numbers that are further apart come from different boots. */
const SAME_BOOT = 2 ** 24;

const [OPEN, RETRACTED, DURABLE, COMPLETE] = [0, 1, 2, 3];
const STATE_BYTES = 5;
const SCRATCH = new Uint8Array(4 * 1024);

/** A vote in the reply store, whose state changes in place. */
export class Vote {
  readonly #writer: ByteWriter;
  readonly #at: number;
  /** The vote for another call of the same proposal, which has the same state. */
  readonly #other: Vote | undefined;

  constructor(writer: ByteWriter, other: Vote | undefined) {
    this.#other = other;
    this.#writer = writer;
    this.#at = writer.length;
    writer.u8(OPEN);
    writer.u32(0);
  }

  /** Only for a vote that nobody has seen, or that of a coordinator whom all others refuse. */
  retract(): void {
    this.#writer.bytes[this.#at] = RETRACTED;
    this.#other?.retract();
  }

  onDurable(): void {
    this.#writer.bytes[this.#at] ||= DURABLE;
    this.#other?.onDurable();
  }

  /** Records the bitmask of the replicas with which the write has reached its quorum. */
  onQuorum(replicas: number): void {
    this.#writer.bytes[this.#at] = COMPLETE;
    this.#writer.patchU32(this.#at + 1, replicas);
    this.#other?.onQuorum(replicas);
  }
}

/** The promise to vote for no proposal of a call with a lower ballot. */
interface Fence extends Pick<SettleRequest, "id" | "ballot"> {
  readonly at: Instant;
}

/** The nodes that could choose a proposal without this one, until a change of the layout. */
interface FormerOwners {
  readonly nodes: readonly NodeId[];
  readonly until: Instant;
}

export interface VotesDeps {
  readonly self: NodeId;
  readonly config: { readonly recordBytesMax: number };
  readonly replies: ReplyStore;
  readonly wall: WallTime;
  readonly layout: () => Layout;
  readonly recordBytes: (partition: number, key: Key) => RowRead;
  readonly journals: Pick<JournalAppender, "feedTime" | "recordsAfter">;
  readonly gcEpoch: () => number;
}

export class Votes implements Subsystem {
  readonly #deps: VotesDeps;
  /** By the nonce of the call, oldest first. */
  readonly #fences: Map<number, Fence> = new Map();
  /** The numbers of each coordinator's proposals, which are negated if they were refused. */
  readonly #answers: Map<NodeId, Float64Array> = new Map();
  #floorAt: Instant = Infinity;
  #latestVoteMs = 0;
  readonly #generations: Map<NodeId, number> = new Map();
  /** A peer that has restarted cannot settle the calls up to this time. */
  #peerFloorMs = -Infinity;
  /** The last request for any call, and for one from before the floor of a peer. */
  #askedAt: Instant = -Infinity;
  #neededAt: Instant = -Infinity;
  /** The floor, if no write from before it exists. */
  #emptyAt: Instant | undefined = undefined;
  /** By partition, oldest first. */
  readonly #formerOwners: (FormerOwners[] | undefined)[] = [];
  /** The members that have been removed recently. */
  #formerMembers: readonly FormerOwners[] = [];
  /** The time since which all former owners of each partition are known. */
  readonly #knownSince: (Instant | undefined)[] = [];
  /** How often each partition has lost rows. The rows of an earlier vote may lack its write. */
  readonly #losses: (number | undefined)[] = [];

  constructor(deps: VotesDeps) {
    this.#deps = deps;
  }

  start(now: Instant): void {
    this.#floorAt = now;
  }

  onConnected(now: Instant, peer: NodeId, { generation }: Hello): void {
    const hasRestarted = generation !== (this.#generations.get(peer) ?? generation);
    this.#generations.set(peer, generation);
    if (!hasRestarted) return;
    this.#peerFloorMs = this.timeAt(now) + LEAD_MS;
    if (now < this.#askedAt + RESENT_WITHIN_MS) this.#neededAt = now;
  }

  /**
   * Until this time, a call from before the restart of a peer may be open. If this node stopped
   * too, that call could not be settled.
   */
  get neededUntil(): Instant {
    return this.#neededAt + RESENT_WITHIN_MS;
  }

  /** Until a move has ended, the old owners may still vote without the new one. */
  onLayout(now: Instant, layout: Layout, before: Layout): void {
    const { self } = this.#deps;
    const members = new Set(membersOf(layout));
    const removed = membersOf(before).filter((node) => !members.has(node));
    if (removed.length > 0) {
      const recent = this.#formerMembers.filter(({ until }) => now - until <= RETENTION_MS);
      this.#formerMembers = [...recent, { nodes: removed, until: now }];
    }
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (layout.epochOf(partition) === before.epochOf(partition)) continue;
      const { owners, coOwners, all } = before.holders(partition);
      const hasStayed = owners.includes(self) && (coOwners.length === 0 || coOwners.includes(self));
      const isResized = owners.length !== layout.holders(partition).owners.length;
      if (!layout.isHolder(self, partition)) this.onRowLost(partition);
      if (hasStayed && !isResized) continue;
      const former = (this.#formerOwners[partition] ??= []);
      const hasSkipped = layout.epochOf(partition) > before.epoch + EPOCH_STEP_MAX;
      former.push({ nodes: all, until: now });
      while (former.length > 0 && (hasSkipped || now - former[0]!.until > RETENTION_MS)) {
        this.#knownSince[partition] = former.shift()!.until;
      }
    }
  }

  /** Reports that this node has started empty, and has found its peers empty too. */
  onEmptyCluster(): void {
    this.#emptyAt = this.#floorAt;
  }

  onRowLost(partition: number): void {
    this.#losses[partition] = (this.#losses[partition] ?? 0) + 1;
  }

  /** The time to which call IDs are compared. The nodes agree on it more closely than on clocks. */
  timeAt(at: Instant): number {
    const { agreedOrigin, ownOrigin } = this.#deps.wall;
    return Math.floor(at + (agreedOrigin ?? ownOrigin ?? 0));
  }

  /** This node has voted for no call with a later time, in this boot or an earlier one. */
  get latestCallMs(): number {
    const forgottenMs = this.#floorAt === this.#emptyAt ? 0 : this.timeAt(this.#floorAt) + LEAD_MS;
    return Math.max(this.#latestVoteMs, forgottenMs);
  }

  floorMs(partition: number): number {
    return this.timeAt(Math.max(this.#floorAt, this.#knownSince[partition] ?? -Infinity));
  }

  /** If the clocks have gone back, only its age shows that a call is from before the floor. */
  startMs(now: Instant, { timeMs, ageMs }: CallId): number {
    return Math.min(timeMs, this.timeAt(now) - ageMs);
  }

  /** Returns the nodes that may have chosen or fenced the call without this one. */
  formerOwners(now: Instant, { partition, call, hasMoved }: SettleRequest): readonly NodeId[] {
    const timeMs = this.startMs(now, call);
    const former = hasMoved
      ? [...this.#formerMembers, { nodes: membersOf(this.#deps.layout()), until: Infinity }]
      : (this.#formerOwners[partition] ?? []);
    const later = former.filter(({ until }) => timeMs <= this.timeAt(until) + LEAD_MS);
    return [...new Set(later.flatMap(({ nodes }) => nodes))];
  }

  /** Returns the ballot below which this node votes for no proposal of the call. */
  promised({ nonce }: CallId): number {
    return this.#fences.size === 0 ? 0 : (this.#fences.get(nonce)?.ballot ?? 0);
  }

  /** Returns why this node must not vote for a proposal of the call. */
  check(
    now: Instant,
    partition: number,
    call: CallId,
    ballot: number,
  ): "early" | "fenced" | undefined {
    this.#onAsked(now, call);
    if (call.timeMs > this.timeAt(now) + LEAD_MS) return "early";
    // Only a higher ballot has asked the former owners for their fences.
    const movedAt = ballot === 0 ? this.#formerOwners[partition]?.at(-1)?.until : undefined;
    const startMs = this.startMs(now, call);
    if (movedAt !== undefined && startMs < this.timeAt(movedAt)) return "fenced";
    const isFenced = ballot < this.promised(call) || startMs < this.floorMs(partition);
    return isFenced ? "fenced" : undefined;
  }

  /** Set `isStoredNext` if the rows are the next ones that this node stores. */
  add(
    now: Instant,
    partition: number,
    call: CallId,
    reply: Uint8Array,
    rows: readonly RowDelta[],
    isStoredNext = false,
    followers: readonly CallReply[] = NO_REPLIES,
  ): Vote {
    const gcEpoch = this.#deps.gcEpoch();
    const time = isStoredNext ? this.#deps.journals.feedTime(rows) : 0;
    const key = rows[0]?.key ?? "";
    const laterKeys = rows.length > 1 ? encodeLaterKeys(rows) : EMPTY_BYTES;
    const keyBytes = varintBytes(key.length) + key.length + laterKeys.length;
    const commonBytes = STATE_BYTES + varintBytes(gcEpoch) + varintBytes(time) + keyBytes;
    const losses = this.#losses[partition] ?? 0;
    let vote: Vote | undefined;
    for (let at = 0; at <= followers.length; at++) {
      const each = at === 0 ? { call, outcome: reply } : followers[at - 1]!;
      this.#latestVoteMs = Math.max(this.#latestVoteMs, each.call.timeMs);
      const bytes = commonBytes + varintBytes(each.outcome.length) + each.outcome.length;
      const writer = this.#deps.replies.add(now, VOTES, each.call, losses, bytes);
      vote = new Vote(writer, vote);
      writer.varint(gcEpoch);
      writer.varint(time);
      writer.blob(each.outcome);
      writer.binary(key);
      if (laterKeys.length > 0) writer.raw(laterKeys);
    }
    return vote!;
  }

  /** A proposal that arrives twice must not get another answer. */
  answerTo(from: NodeId, number: number): "accepted" | "refused" | "forgotten" | undefined {
    const answer = this.#answers.get(from)?.[number & (ANSWERS - 1)] ?? 0;
    const distance = Math.abs(answer) - number;
    if (distance === 0) return answer > 0 ? "accepted" : "refused";
    return distance > 0 && distance < SAME_BOOT ? "forgotten" : undefined;
  }

  onAnswered(from: NodeId, number: number, isAccepted: boolean): void {
    let answers = this.#answers.get(from);
    if (answers === undefined) this.#answers.set(from, (answers = new Float64Array(ANSWERS)));
    answers[number & (ANSWERS - 1)] = isAccepted ? number : -number;
  }

  /** Returns the chosen write of the call. "absent" means that this node has voted for none. */
  lookUp(now: Instant, partition: number, call: CallId): ChosenWrite | "absent" | "unknown" {
    this.#onAsked(now, call);
    const { replies } = this.#deps;
    const votes = replies.find(VOTES, call).filter(({ payload }) => payload[0] !== RETRACTED);
    const last = votes.findLast(({ payload }) => payload[0] !== OPEN);
    if (last !== undefined) return this.#writeOf(partition, last.token, last.payload) ?? "unknown";
    const hasPast = this.#floorAt !== this.#emptyAt || this.#knownSince[partition] !== undefined;
    const leadMs = hasPast ? LEAD_MS : -1;
    const isTooOld = this.startMs(now, call) <= this.floorMs(partition) + leadMs;
    return votes.length > 0 || isTooOld || replies.mayHaveForgotten(VOTES, call)
      ? "unknown"
      : "absent";
  }

  /** Fences the call unless this node may have voted for it. */
  settle(now: Instant, request: SettleRequest): SettleResponse {
    const { id, partition, epoch, call, ballot } = request;
    const layout = this.#deps.layout();
    const found = partition < layout.partitionCount ? this.lookUp(now, partition, call) : "unknown";
    const fence = this.#fences.get(call.nonce);
    const isFenced =
      found === "absent" &&
      epoch === layout.epochOf(partition) &&
      // A floor replaces the fence after a restart, and covers only calls from the past.
      call.timeMs < this.timeAt(now) &&
      (fence === undefined ||
        ballot > fence.ballot ||
        (ballot === fence.ballot && id === fence.id));
    if (isFenced) this.#addFence(call, { id, ballot, at: now });
    const write = typeof found === "object" ? found : undefined;
    const promised = found === "absent" ? this.promised(call) : 0;
    const formerOwners = this.formerOwners(now, request);
    return {
      kind: "settle-response",
      id,
      epoch: layout.epoch,
      isFenced,
      promised,
      formerOwners,
      write,
    };
  }

  #onAsked(now: Instant, call: CallId): void {
    this.#askedAt = now;
    if (call.timeMs <= this.#peerFloorMs) this.#neededAt = now;
  }

  #addFence({ nonce }: CallId, fence: Fence): void {
    this.#fences.delete(nonce);
    this.#fences.set(nonce, fence);
    for (const [oldest, { at }] of this.#fences) {
      if (this.#fences.size <= FENCES_MAX && fence.at - at < RETENTION_MS) return;
      this.#fences.delete(oldest);
      this.#floorAt = Math.max(this.#floorAt, at);
    }
  }

  /**
   * The current rows stand for the deltas. A feed needs a write even if it has been replaced, so a
   * journal supplies the rows as the write left them, while the vote's GC epoch is accepted.
   */
  #writeOf(partition: number, losses: number, payload: Uint8Array): ChosenWrite | undefined {
    const reader = new ByteReader(payload);
    const [state, replicas] = [reader.u8(), reader.u32()];
    const [votedIn, time, reply] = [reader.varint(), reader.varint(), reader.blob()];
    const isJournaled = time > 0 && votedIn >= this.#deps.gcEpoch() - 1;
    const journaled = isJournaled ? this.#deps.journals.recordsAfter(time) : undefined;
    const rows: RowDelta[] = [];
    let bytes = reply.length;
    for (const key of state === COMPLETE ? [] : readKeys(reader)) {
      const record = journaled?.(key) ?? this.#deps.recordBytes(partition, key);
      if (record === DAMAGED || losses !== (this.#losses[partition] ?? 0)) return undefined;
      if (record === undefined) continue;
      bytes += key.length + record.length;
      if (bytes > this.#deps.config.recordBytesMax) return undefined;
      rows.push({ key, delta: Uint8Array.from(record) });
    }
    return { reply, replicas, gcEpoch: isJournaled ? votedIn : this.#deps.gcEpoch(), rows };
  }
}

function membersOf({ nodes }: Layout): readonly NodeId[] {
  return nodes.map(({ id }) => id);
}

/**
 * Each key after the first is stored as the length of the prefix that it shares with the previous
 * one, and its rest. Every call of a command group names all chunks, whose keys hardly differ.
 */
function encodeLaterKeys(rows: readonly RowDelta[]): Uint8Array {
  const writer = new ByteWriter(SCRATCH);
  for (let at = 1; at < rows.length; at++) {
    const [before, key] = [rows[at - 1]!.key, rows[at]!.key];
    let shared = 0;
    while (shared < key.length && key[shared] === before[shared]) shared++;
    writer.varint(shared);
    writer.binary(key.slice(shared));
  }
  return writer.view();
}

function readKeys(reader: ByteReader): readonly Key[] {
  const keys = [reader.binary()];
  while (reader.remaining > 0) {
    keys.push(keys.at(-1)!.slice(0, reader.varint()) + reader.binary());
  }
  return keys[0] === "" ? [] : (keys as Key[]);
}
