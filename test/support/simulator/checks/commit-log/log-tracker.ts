/**
 * Follows the commit logs of all nodes, for the checkers in this folder. It sees only disks and
 * messages, and counts quorums by itself, so a mistake in a node's bookkeeping cannot mislead it.
 *
 * The node that first stores a ballot is its leader. An entry is chosen once the leader has the
 * acceptances of a quorum while its ballot is current, because no node may act on it earlier.
 */
import { ByteReader } from "#src/core/base/bytes.ts";
import { readLog } from "#src/core/commit-log/log-store.ts";
import type { PartitionLog } from "#src/core/commit-log/log-store.ts";
import type { LogEntry, LogMessage, LogTail } from "#src/core/commit-log/messages.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Ballot } from "#src/core/protocol/ballot.ts";
import { type CallId, readCallId } from "#src/core/protocol/call-id.ts";
import { type RowWrite, LOG_PARTITION } from "#src/core/storage/engine.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";

/** The place of an entry in the order of all proposals. */
export type Position = Pick<LogTail, "ballot" | "sequence">;

/** One ballot of one log, from its leader's election to the end of its term. */
export interface BallotRecord {
  readonly partition: number;
  readonly ballot: Ballot;
  readonly leader: NodeId;
  /** The leader's layout when it took the ballot. */
  readonly layout: Layout;
  /** The tail that each voter has reported with its promise. */
  readonly promises: Map<NodeId, Position | undefined>;
  /** By sequence, oldest first. */
  readonly proposals: Map<number, ProposalRecord>;
  /** False once the leader's process has ended. */
  isAlive: boolean;
}

export interface ProposalRecord extends LogTail {
  readonly term: BallotRecord;
  /** The result of `nameOf` for the entry. */
  readonly name: string;
  readonly acceptors: Set<NodeId>;
  isChosen: boolean;
}

/** A change to a node's log. It is a recovery if it replaces both the promise and the entries. */
export interface LogWrite {
  readonly kind: "promise" | "accept" | "recover" | "erase";
  readonly node: NodeId;
  readonly partition: number;
  readonly before: PartitionLog;
  readonly after: PartitionLog;
}

export interface LogListener {
  onWrite?(write: LogWrite): void;
  /** The leader has stored a new entry, and may now send it. */
  onProposed?(proposal: ProposalRecord): void;
  onChosen?(proposal: ProposalRecord): void;
  onSend?(from: NodeId, to: NodeId, message: LogMessage): void;
  onReceive?(from: NodeId, to: NodeId, message: LogMessage): void;
}

const trackers = new WeakMap<RunView, LogTracker>();

export class LogTracker {
  /** The partitions whose logs may have lost chosen entries, with the operator's consent. */
  readonly resets: Set<number> = new Set();
  readonly #run: RunView;
  readonly #listeners: LogListener[] = [];
  readonly #ballots: Map<string, BallotRecord> = new Map();
  /** The last visible state of each log, by node and partition. */
  readonly #logs: Map<NodeId, Map<number, PartitionLog>> = new Map();
  /** The proposals that lack only the acceptance of their leader, which is no message. */
  readonly #almostChosen: Set<ProposalRecord> = new Set();

  /** The checkers of a run share one tracker. Only the first of them gets hooks to register. */
  static of(run: RunView, listener: LogListener): { tracker: LogTracker; observer: Observer } {
    const known = trackers.get(run);
    const tracker = known ?? new LogTracker(run);
    trackers.set(run, tracker);
    tracker.#listeners.push(listener);
    return { tracker, observer: known === undefined ? tracker.#observer() : {} };
  }

  private constructor(run: RunView) {
    this.#run = run;
  }

  ballotOf(partition: number, ballot: Ballot): BallotRecord | undefined {
    return this.#ballots.get(`${partition} ${ballot.counter} ${ballot.proposer}`);
  }

  proposalAt(partition: number, { ballot, sequence }: Position): ProposalRecord | undefined {
    return this.ballotOf(partition, ballot)?.proposals.get(sequence);
  }

  /** Returns the log as the node's next read would see it. */
  log(node: NodeId, partition: number): PartitionLog {
    const logs = this.#logs.get(node) ?? new Map<number, PartitionLog>();
    const log =
      logs.get(partition) ??
      readLog(partition, (key) => this.#run.storedRow(node, LOG_PARTITION, key));
    this.#logs.set(node, logs.set(partition, log));
    return log;
  }

  /** Returns the log that remains if the node crashes now. */
  durableLog(node: NodeId, partition: number): PartitionLog {
    return readLog(partition, (key) => this.#run.durableStoredRow(node, LOG_PARTITION, key));
  }

  /** Whether the leader may still count votes for its ballot. */
  isCurrent({ partition, ballot, leader, layout, isAlive }: BallotRecord): boolean {
    return (
      isAlive &&
      compareBallots(this.log(leader, partition).promised, ballot) === 0 &&
      this.#run.layoutOf(leader).epochOf(partition) === layout.epochOf(partition)
    );
  }

  /** Counts the leaders' own acceptances. Call it before judging whether an entry is chosen. */
  update(): void {
    for (const proposal of this.#almostChosen) {
      const { term } = proposal;
      const { tail } = this.durableLog(term.leader, term.partition);
      if (tail !== undefined && comparePositions(tail, proposal) === 0) {
        this.#onAccepted(term.leader, proposal);
      } else if (!this.isCurrent(term)) this.#almostChosen.delete(proposal);
    }
  }

  #observer(): Observer {
    const onProcessEnd = (node: NodeId): void => {
      this.#logs.delete(node);
      for (const term of this.#ballots.values()) if (term.leader === node) term.isAlive = false;
    };
    return {
      onMetadata: (node, writes) => this.#onMetadata(node, writes),
      onSend: (from, to, envelope) => {
        for (const message of envelope.kind === "commit-log" ? envelope.messages : []) {
          for (const listener of this.#listeners) listener.onSend?.(from, to, message);
        }
      },
      onReceive: (from, to, envelope) => {
        for (const message of envelope.kind === "commit-log" ? envelope.messages : []) {
          this.#onReceive(from, message);
          for (const listener of this.#listeners) listener.onReceive?.(from, to, message);
        }
      },
      onEvent: (node, event) => {
        if (event.kind === "log-reset") this.resets.add(event.partition);
        if (event.kind !== "layout-adopted") return;
        const layout = this.#run.layoutOf(node);
        for (let partition = 0; partition < layout.partitionCount; partition++) {
          if (layout.hasShrunk(partition)) this.resets.add(partition);
        }
      },
      onCrash: onProcessEnd,
      onRestart: onProcessEnd,
    };
  }

  #onMetadata(node: NodeId, writes: readonly RowWrite[]): void {
    const own = writes.filter(({ key }) => /^log\/\d/.test(key));
    if (own.length === 0) return;
    this.update();
    const partition = Number.parseInt(own[0]!.key.slice("log/".length));
    // A log that was not read before this write may have changed while its node was down.
    const before = this.#logs.get(node)?.get(partition) ?? this.durableLog(node, partition);
    this.#logs.get(node)?.delete(partition);
    const after = this.log(node, partition);
    const write = { kind: kindOf(own, after), node, partition, before, after };
    for (const listener of this.#listeners) listener.onWrite?.(write);
    if (write.kind === "promise") this.#onPromise(write);
    if (write.kind === "accept" && after.tail !== undefined) this.#onAccept(write, after.tail);
  }

  #onPromise({ node, partition, after: { promised: ballot, tail } }: LogWrite): void {
    if (this.ballotOf(partition, ballot) !== undefined) return;
    this.#ballots.set(`${partition} ${ballot.counter} ${ballot.proposer}`, {
      partition,
      ballot,
      leader: node,
      layout: this.#run.layoutOf(node),
      promises: new Map([[node, tail]]),
      proposals: new Map(),
      isAlive: true,
    });
  }

  #onAccept({ node, partition }: LogWrite, tail: LogTail): void {
    const term = this.ballotOf(partition, tail.ballot);
    if (term?.leader !== node || term.proposals.has(tail.sequence)) return;
    const name = nameOf(tail.sequence, tail.entry);
    const proposal = { ...tail, term, name, acceptors: new Set<NodeId>(), isChosen: false };
    term.proposals.set(tail.sequence, proposal);
    for (const listener of this.#listeners) listener.onProposed?.(proposal);
    if (isQuorum(term.layout, partition, (voter) => voter === node)) {
      this.#almostChosen.add(proposal);
    }
  }

  #onReceive(from: NodeId, message: LogMessage): void {
    if (message.kind !== "log-promised" && message.kind !== "log-accepted") return;
    const term = this.ballotOf(message.partition, message.ballot);
    if (term === undefined || !this.isCurrent(term)) return;
    if (message.kind === "log-promised") return void term.promises.set(from, message.tail);
    const proposal = term.proposals.get(message.sequence);
    if (proposal !== undefined) this.#onAccepted(from, proposal);
  }

  #onAccepted(node: NodeId, proposal: ProposalRecord): void {
    const { term, acceptors } = proposal;
    if (proposal.isChosen) return;
    acceptors.add(node);
    if (isQuorum(term.layout, term.partition, (voter) => acceptors.has(voter))) {
      proposal.isChosen = true;
      this.#almostChosen.delete(proposal);
      for (const listener of this.#listeners) listener.onChosen?.(proposal);
      return;
    }
    const isCounted = (voter: NodeId): boolean => acceptors.has(voter) || voter === term.leader;
    if (isQuorum(term.layout, term.partition, isCounted)) this.#almostChosen.add(proposal);
  }
}

function kindOf(writes: readonly RowWrite[], { promiseKey }: PartitionLog): LogWrite["kind"] {
  if (writes.every(({ row }) => row === undefined)) return "erase";
  if (!writes.some(({ key }) => key === promiseKey)) return "accept";
  return writes.length === 1 ? "promise" : "recover";
}

export function isQuorum(
  layout: Layout,
  partition: number,
  hasVoted: (node: NodeId) => boolean,
): boolean {
  const { owners, coOwners } = layout.holders(partition);
  if (layout.hasShrunk(partition) && !owners.every(hasVoted)) return false;
  return [owners, coOwners].every((nodes) => {
    return nodes.length === 0 || nodes.filter(hasVoted).length > nodes.length / 2;
  });
}

export function compareBallots(one: Ballot, other: Ballot): number {
  return one.counter - other.counter || one.proposer - other.proposer;
}

/** A log without a tail comes first. */
export function comparePositions(one: Position | undefined, other: Position | undefined): number {
  if (one === undefined || other === undefined) return Number(!other) - Number(!one);
  return compareBallots(one.ballot, other.ballot) || one.sequence - other.sequence;
}

/** Returns a text that identifies the entry and its place in the log. */
export function nameOf(sequence: number, entry: LogEntry): string {
  let hash = 0;
  const add = (bytes: Uint8Array): void => {
    for (const byte of bytes) hash = (Math.imul(hash, 16_777_619) + byte) | 0;
  };
  for (const { delta } of entry.rows) add(delta);
  add(entry.replies);
  const keys = entry.rows.map(({ key }) => key);
  const holds = entry.holds.map(({ scope, attempt }) => [scope, attempt]);
  const fields = [entry.token, entry.fenceMs, entry.stamp, entry.groupSizes, keys, hash, holds];
  return `entry ${sequence} ${JSON.stringify(fields)}`;
}

export interface ChosenReply {
  readonly call: CallId;
  readonly token: number;
  readonly outcome: Uint8Array;
}

export function repliesOf({ replies }: LogEntry): readonly ChosenReply[] {
  const all: ChosenReply[] = [];
  for (const reader = new ByteReader(replies); reader.remaining > 0 && !reader.failed;) {
    all.push({ call: readCallId(reader), token: reader.u64(), outcome: reader.blob() });
  }
  return all;
}
