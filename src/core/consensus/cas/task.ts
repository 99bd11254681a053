/**
 * One register operation on this node. It waits in its key's queue and then runs as a proposal.
 */
import { Deadline, type DeadlineTarget } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RegisterEnvelope } from "../paxos/envelope.ts";
import type { RegisterOperation, RegisterOutcome } from "../paxos/operation.ts";
import type { Proposal } from "../paxos/proposal.ts";

/** The outcome of a register operation, with its ballot counter and acceptors. */
export interface RegisterReport {
  readonly outcome: RegisterOutcome;
  /**
   * The counter of the ballot that wrote the value, or that applied this operation if it was
   * applied. Any change based on this value has a counter that is at least as high.
   */
  readonly counter: number;
  /** The acceptors that acknowledged the last round. */
  readonly voters: readonly NodeId[];
}

export interface RegisterTask {
  readonly partition: number;
  readonly key: Key;
  readonly deadlineAt: Instant;
  /** Undefined for a read. */
  readonly operation: RegisterOperation | undefined;
  readonly done: (now: Instant, report: RegisterReport) => void;
}

export class RunningTask implements DeadlineTarget {
  readonly id: number;
  readonly spec: RegisterTask;
  readonly deadline: Deadline = new Deadline(this);
  proposal: Proposal | undefined = undefined;
  readonly #onDue: (now: Instant, task: RunningTask) => void;

  constructor(id: number, spec: RegisterTask, onDue: (now: Instant, task: RunningTask) => void) {
    this.id = id;
    this.spec = spec;
    this.#onDue = onDue;
  }

  onDeadline(now: Instant): void {
    this.#onDue(now, this);
  }

  finish(now: Instant, outcome: RegisterOutcome): void {
    const envelope = this.proposal?.envelope;
    const counter = envelope === undefined ? 0 : this.#counterIn(envelope);
    this.spec.done(now, { outcome, counter, voters: this.proposal?.acks ?? [] });
  }

  #counterIn({ operations, evictedCounter }: RegisterEnvelope): number {
    const own = operations.find(({ id }) => id === this.spec.operation?.id);
    return (own ?? operations[0])?.counter ?? evictedCounter;
  }
}
