/**
 * Checker `journaled-steps`: while a backup reads the journals, a step of a transaction across
 * partitions is chosen only after a majority has journaled the steps on which it rests. A voter
 * journals an entry before it accepts the next one, so that one must be chosen.
 */
import { ByteReader } from "#src/core/base/bytes.ts";
import { ALL_BUCKETS } from "#src/core/journal/reads.ts";
import { isReserved } from "#src/core/model/buckets/catalogue.ts";
import { type Key, orderedPrefix } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { JOURNAL_PARTITION } from "#src/core/storage/engine.ts";
import type { CheckerFactory } from "#src/sim/cluster/checker.ts";
import type { LogListener, ProposalRecord } from "../commit-log/log-tracker.ts";
import {
  AttemptChecker,
  type AttemptListener,
  type AttemptRecord,
  nameOfPart,
  type PartRecord,
  type Place,
} from "./attempt-tracker.ts";

export const journaledSteps: CheckerFactory = (run) => new JournaledStepsChecker(run);

/** `journal/journal.ts` describes this row. */
const HEAD_KEY = (orderedPrefix("@", "tuple", "") + ALL_BUCKETS) as Key;

class JournaledStepsChecker extends AttemptChecker implements AttemptListener, LogListener {
  readonly id = "journaled-steps";
  readonly rule = "a backup that has a step of a transaction also has the steps before it";
  /** The voters whose journal for backups was on when an entry with a step was proposed. */
  readonly #journaling: WeakMap<ProposalRecord, readonly NodeId[]> = new WeakMap();
  /** The last chosen entry of each partition, and whether a backup reads one of its voters. */
  readonly #last: { readonly sequence: number; isBackedUp: boolean }[] = [];

  /** A sole voter is a majority by itself. */
  onProposed(proposal: ProposalRecord): void {
    if (!proposal.entry.rows.some(({ key }) => isReserved(key))) return;
    const voters = proposal.term.layout.holders(proposal.term.partition).all;
    this.#journaling.set(proposal, voters.length > 1 ? voters.filter(this.#isJournaling) : []);
  }

  onChosen(proposal: ProposalRecord): void {
    const { term, sequence, acceptors } = proposal;
    const journaling = this.#journaling.get(proposal) ?? [];
    const isBackedUp = journaling.some((node) => acceptors.has(node) && this.#isJournaling(node));
    const last = this.#last[term.partition];
    if (sequence > (last?.sequence ?? -1)) this.#last[term.partition] = { sequence, isBackedUp };
    else if (sequence === last!.sequence) last!.isBackedUp &&= isBackedUp;
  }

  onDecided(attempt: AttemptRecord, replaced: AttemptRecord | undefined): void {
    const step = `the decision of attempt ${attempt.id}`;
    for (const part of attempt.parts) {
      if (part.buckets.length > 0) this.#check(step, part, `the prepare of ${nameOfPart(part)}`);
    }
    for (const part of replaced?.parts ?? []) {
      if (part.buckets.length === 0 || part.finish === undefined) continue;
      this.#check(step, part.finish, `the finish of ${nameOfPart(part)}, whose row it uses`);
    }
  }

  onFinished(part: PartRecord): void {
    const { decision } = part.attempt;
    if (decision === undefined || part.changes.length === 0) return;
    this.#check(`the finish of ${nameOfPart(part)}`, decision, "its decision");
  }

  #check(step: string, earlier: Place, earlierStep: string): void {
    if (!this.isIntact(earlier)) return;
    const { partition, sequence } = earlier;
    const hasSuccessor = this.attempts.sequences[partition]! > sequence;
    this.expect(hasSuccessor || !this.#last[partition]?.isBackedUp, "X13", partition, () => {
      return `${step} was chosen before a majority had journaled ${earlierStep}`;
    });
  }

  /** The head begins with the actor, the floor and the retention, which is 0 while it is off. */
  readonly #isJournaling = (node: NodeId): boolean => {
    const head = this.run.storedRow(node, JOURNAL_PARTITION, HEAD_KEY);
    if (typeof head !== "object") return false;
    const reader = new ByteReader(head.subarray(8));
    reader.varint();
    return reader.varint() > 0;
  };
}
