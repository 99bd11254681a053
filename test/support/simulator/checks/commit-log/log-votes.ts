/**
 * Checker `log-votes`: an acceptor of the commit log reports only votes that it may give and that
 * are durable, and keeps every vote on which a quorum rests, even through the loss of its disk.
 */
import type { LogMessage, LogTail } from "#src/core/commit-log/messages.ts";
import { decodeRecord } from "#src/core/model/causality/record-codec.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Ballot } from "#src/core/protocol/ballot.ts";
import type { CheckerFactory } from "#src/sim/cluster/checker.ts";
import { recordOf } from "../storage/stored-records.ts";
import { LogChecker } from "./log-checker.ts";
import {
  compareBallots,
  comparePositions,
  type LogListener,
  type LogWrite,
  nameOf,
  type Position,
  type ProposalRecord,
} from "./log-tracker.ts";

export const logVotes: CheckerFactory = (run) => new LogVotesChecker(run);

type Vote = LogMessage & { readonly kind: "log-promised" | "log-accepted" | "log-confirmed" };

class LogVotesChecker extends LogChecker implements LogListener {
  readonly id = "log-votes";
  readonly rule = "the votes on a commit log are allowed, durable and kept";
  /** The requests that have reached an acceptor whose promise and epoch allowed a vote. */
  readonly #allowed: Set<string> = new Set();
  /** The last votes that a quorum has rested on, by node and partition. */
  readonly #countedPromises: Map<string, Ballot> = new Map();
  readonly #countedTails: Map<string, Position> = new Map();

  onReceive(_from: NodeId, to: NodeId, message: LogMessage): void {
    const { kind, partition } = message;
    if (kind !== "log-prepare" && kind !== "log-accept" && kind !== "log-confirm") return;
    const isPreempted = compareBallots(this.logs.log(to, partition).promised, message.ballot) > 0;
    // A node that is behind may adopt the epoch while the request waits for its rows.
    const isOutdated = this.run.layoutOf(to).epochOf(partition) > message.epoch;
    if (!isPreempted && !isOutdated) this.#allowed.add(exchangeOf(to, message));
  }

  onSend(from: NodeId, _to: NodeId, message: LogMessage): void {
    const { kind, partition } = message;
    if (kind !== "log-promised" && kind !== "log-accepted" && kind !== "log-confirmed") return;
    this.expect(this.#allowed.has(exchangeOf(from, message)), "L1 or L31", partition, () => {
      return `${from} sent ${kind} for a ballot below its promise, or of an old epoch`;
    });
    if (kind === "log-confirmed") return this.#checkKept(from, partition);
    this.#checkDurable(from, message);
    if (message.kind === "log-promised" && message.tail !== undefined) {
      this.#checkProposed(from, partition, message.tail);
    }
  }

  onWrite({ kind, node, partition, before, after }: LogWrite): void {
    const { tail } = after;
    if (kind === "erase") {
      this.expect(!this.run.layoutOf(node).isHolder(node, partition), "L2", partition, () => {
        return `${node} erased a log that it holds`;
      });
      this.#countedPromises.delete(`${node} ${partition}`);
      this.#countedTails.delete(`${node} ${partition}`);
      return;
    }
    if (kind !== "recover") this.#checkKept(node, partition, before);
    if (before.isDamaged && after.isDamaged) return;
    this.expect(!after.isDamaged, "L2", partition, () => `${node} stored an unreadable log`);
    const ballot = kind === "accept" ? (tail?.ballot ?? after.promised) : after.promised;
    this.expect(compareBallots(ballot, before.promised) >= 0, "L1", partition, () => {
      return `${node} stored ballot ${ballot.counter} below its promise ${before.promised.counter}`;
    });
    this.expect(comparePositions(tail, before.tail) >= 0, "L3", partition, () => {
      return `the tail of ${node} went from entry ${before.tail?.sequence} to ${tail?.sequence}`;
    });
    if (kind === "promise" || tail === undefined) return;
    this.#checkProposed(node, partition, tail);
    this.#checkMerged(node, partition, tail);
  }

  onProposed({ term }: ProposalRecord): void {
    if (term.proposals.size > 1) return;
    for (const node of term.promises.keys()) {
      const name = `${node} ${term.partition}`;
      const known = this.#countedPromises.get(name) ?? term.ballot;
      // The leader's own promise counts only once it is durable, which its acceptance shows.
      if (node !== term.leader && compareBallots(term.ballot, known) >= 0) {
        this.#countedPromises.set(name, term.ballot);
      }
    }
  }

  onChosen(proposal: ProposalRecord): void {
    for (const node of proposal.acceptors) {
      const name = `${node} ${proposal.term.partition}`;
      if (comparePositions(proposal, this.#countedTails.get(name)) > 0) {
        this.#countedTails.set(name, proposal);
      }
    }
  }

  #checkDurable(node: NodeId, vote: Vote): void {
    const { partition, ballot } = vote;
    // A node may have handed over the partition while its vote waited for the disk.
    if (!this.run.layoutOf(node).isHolder(node, partition)) return;
    const { promised, tail, isDamaged } = this.logs.durableLog(node, partition);
    const isDurable =
      vote.kind === "log-accepted"
        ? comparePositions(tail, vote) >= 0
        : compareBallots(promised, ballot) >= 0;
    this.expect(isDurable || isDamaged, "L2", partition, () => {
      return `${node} sent ${vote.kind} for ballot ${ballot.counter} before that was durable`;
    });
  }

  /** A node that is not an owner yet votes without recovery, beside a majority of the owners. */
  #checkKept(node: NodeId, partition: number, log = this.logs.log(node, partition)): void {
    const isOwner = this.run.layoutOf(node).isOwner(node, partition);
    if (!isOwner || !this.counts(!this.logs.resets.has(partition))) return;
    const promise = this.#countedPromises.get(`${node} ${partition}`) ?? log.promised;
    this.expect(compareBallots(log.promised, promise) >= 0, "L26 or L27", partition, () => {
      return `${node} votes, but has forgotten its promise to ballot ${promise.counter}`;
    });
    const tail = this.#countedTails.get(`${node} ${partition}`);
    this.expect(comparePositions(log.tail, tail) >= 0, "L26 or L27", partition, () => {
      return `${node} votes, but has forgotten the chosen entry ${tail?.sequence}`;
    });
  }

  /** A tail must be one that a leader has proposed. The leader itself is about to. */
  #checkProposed(node: NodeId, partition: number, tail: LogTail): void {
    const proposal = this.logs.proposalAt(partition, tail);
    const isLeader = this.logs.ballotOf(partition, tail.ballot)?.leader === node;
    const isSame =
      proposal === undefined
        ? isLeader
        : proposal.name === nameOf(tail.sequence, tail.entry) &&
          nameOf(0, proposal.previous) === nameOf(0, tail.previous);
    this.expect(isSame, "L6 or L11", partition, () => {
      return `${node} has entry ${tail.sequence} in a form that its ballot has not proposed`;
    });
  }

  /** Rows are written before the log, so they are durable no later. */
  #checkMerged(node: NodeId, partition: number, { sequence, previous }: LogTail): void {
    for (const { key, delta } of previous.rows) {
      const record = recordOf(this.run.storedRow(node, partition, key));
      const isMoved = this.run.layoutOf(node).partitioner.of(key) !== partition;
      if (record === undefined || isMoved) continue;
      this.expect(record.absorbs(decodeRecord(delta)!), "L4", partition, () => {
        return `${node} stored entry ${sequence}, but its row of ${key} lacks the previous one`;
      });
    }
  }
}

/** Returns the same text for a request and for its vote. */
function exchangeOf(node: NodeId, message: LogMessage & { readonly ballot: Ballot }): string {
  const { partition, ballot } = message;
  const number = "round" in message ? -message.round : "sequence" in message && message.sequence;
  return `${node} ${partition} ${ballot.counter} ${ballot.proposer} ${number}`;
}
