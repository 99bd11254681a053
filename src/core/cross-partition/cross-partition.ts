/**
 * A node's part in transactions across partitions, whose protocol is in `home.ts`. It divides a
 * batch at its home, chooses the plan of each step, and answers the questions of participants.
 */
import type { Instant } from "../base/instant.ts";
import type { Term } from "../commit-log/term.ts";
import { needsLinearizable } from "../model/buckets/catalogue.ts";
import { bucketOf } from "../model/keys/key.ts";
import { scopeOf } from "../model/ring/scope.ts";
import type { Plan, PlannedWrite } from "../plans/plan.ts";
import { NO_READS } from "../plans/prepare.ts";
import { batchKeysOf } from "../protocol/atomic-batch.ts";
import { partsOf } from "../protocol/batch-parts.ts";
import { type PeerStep, SCOPES_MAX } from "../protocol/cross-partition.ts";
import { decisionKeyOf } from "../protocol/transaction-rows.ts";
import { type Failed, failed, KEYS_BUSY_DETAIL, type Outcome } from "../protocol/outcomes.ts";
import { type ClientRequest, stepOf } from "../protocol/requests.ts";
import { type AdmittedRequest, emptyReceipt } from "../quorum/operation.ts";
import { DecisionRows } from "./decision-rows.ts";
import { bodyOf, type DividedBatch, HomePlan, type Homes } from "./home.ts";
import { orphanPlan } from "./orphaned-intents.ts";
import { resultOf, valueOf } from "./part-plan.ts";
import { FinishPlan, PreparePlan } from "./participant.ts";
import { CommitSteps, NO_ATTEMPT, type StepEnv } from "./steps.ts";

export interface DividedRequest extends AdmittedRequest {
  /** Set at a home. */
  readonly divided?: DividedBatch | undefined;
}

export class CrossPartition implements Homes {
  readonly env: StepEnv;
  readonly steps: CommitSteps;
  readonly open: Map<number, HomePlan> = new Map();
  readonly #rows: WeakMap<Term, DecisionRows> = new WeakMap();

  constructor(env: StepEnv) {
    this.env = env;
    this.steps = new CommitSteps(env);
  }

  /**
   * Returns the request as this leader runs it. A home keeps only its own part, to which its limits
   * apply. The whole batch stays in `received`, and is divided again if the request starts over.
   */
  divide(admitted: AdmittedRequest): DividedRequest {
    const { request, received = request } = admitted;
    if (received.operation !== "batch") return admitted;
    const whole = received.body;
    const { partitioner } = this.env.layout();
    const parts = partsOf(partitioner, whole);
    if (parts === undefined && request.body === whole) return admitted;
    // Rule X10: The key names the home under every layout, so a resent call finds its stored reply.
    const own = parts?.find(({ scope }) => scope === scopeOf(partitioner, request.key));
    const body = own === undefined ? whole : bodyOf(whole, own, { kind: "decide" });
    const divided = own && { whole, own, others: parts!.filter((part) => part !== own) };
    return { ...admitted, request: { ...request, body } as ClientRequest, divided };
  }

  /** Returns undefined unless the request, as `divide` has returned it, is a step. */
  planOf(admitted: DividedRequest): Plan | undefined {
    const step = stepOf(admitted.request);
    if (step === undefined) return undefined;
    switch (step.kind) {
      case "decide": {
        const refusal = this.#check(admitted.divided!);
        return refusal ? refusingPlan(refusal) : new HomePlan(this, admitted, admitted.divided!);
      }
      case "prepare":
        return new PreparePlan(this.env, admitted, step);
      case "ask":
        return this.#askPlan(step);
      default:
        if (step.attempt === NO_ATTEMPT) return orphanPlan(this.env, admitted, step.scope);
        return new FinishPlan(this.env, admitted, step);
    }
  }

  rowsOf(term: Term, partition: number): DecisionRows {
    if (!this.#rows.has(term)) {
      const keyOf = (index: number) =>
        decisionKeyOf(this.env.layout().partitioner, partition, index);
      this.#rows.set(term, new DecisionRows(this.steps, keyOf));
    }
    return this.#rows.get(term)!;
  }

  #check({ whole, others }: DividedBatch): Failed | undefined {
    const { catalogue } = this.env.layout();
    const key = batchKeysOf(whole).find((each) => {
      return !catalogue.rulesOf(each).isLinearizable && !catalogue.isClosed(each);
    });
    if (key !== undefined) {
      return failed(
        "KIND_MISMATCH",
        needsLinearizable(bucketOf(key), "a write of several buckets"),
      );
    }
    const got = others.length + 1;
    if (got <= SCOPES_MAX) return undefined;
    const detail =
      `its keys are in ${got} slots or groups, but a transaction covers at most ${SCOPES_MAX}; ` +
      "nothing was written";
    return failed("CROSS_PARTITION", detail, { needed: SCOPES_MAX, got });
  }

  /** Like any read, it waits for a pending decision, and then has its term confirmed. */
  #askPlan({ attempt, decisionKey }: PeerStep): Plan {
    const reads = { keys: [decisionKey], needsQuorum: true };
    const run = (_now: Instant, write: PlannedWrite): Outcome => {
      // Rule X6: The attempt may still commit, so the row's present content says nothing about it.
      if (this.open.has(attempt)) return failed("OVERLOADED", `the home ${KEYS_BUSY_DETAIL}`);
      const value = valueOf(write, decisionKey);
      return "kind" in value ? value : resultOf(value, emptyReceipt(write.env, write.admitted));
    };
    // Rule X13: The finish that follows must not reach a backup that lacks the decision.
    return { reads: () => reads, writes: () => [], run, awaitsJournals: true };
  }
}

/** A resent call must look for its stored reply first, so even a refusal is a plan. */
export function refusingPlan(refusal: Failed): Plan {
  return { reads: () => NO_READS, writes: () => [], run: () => refusal };
}
