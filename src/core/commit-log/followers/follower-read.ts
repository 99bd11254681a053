/**
 * Answers a run of gets from the rows of a follower, after a barrier (`barriers.ts`). The run ends
 * at the first get that needs more than its row. If that is its first one, the leader runs it.
 */
import type { Instant } from "../../base/instant.ts";
import { scopeOf } from "../../model/ring/scope.ts";
import { failed, type Outcome } from "../../protocol/outcomes.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import { type AdmittedRequest, CoordinatorOperation } from "../../quorum/operation.ts";
import type { BarrierResult, Barriers } from "./barriers.ts";
import { outcomeBytes, RESULT_BYTES_MAX } from "../later-commands.ts";
import { plainGet } from "../plain-commands.ts";
import { receiptOf } from "../proposal.ts";
import type { LinearizableEnv } from "../staged-commits.ts";

export class FollowerRead extends CoordinatorOperation {
  declare readonly env: LinearizableEnv;
  readonly #barriers: Barriers;
  readonly #gets: readonly ClientRequest[];

  constructor(
    env: LinearizableEnv,
    admitted: AdmittedRequest,
    barriers: Barriers,
    later: readonly ClientRequest[],
  ) {
    super(env, admitted);
    this.#barriers = barriers;
    this.#gets = [admitted.request, ...later];
  }

  start(now: Instant): void {
    const { env, admitted } = this;
    env.deadlines.set(this.deadline, admitted.deadlineAt);
    admitted.timer.begin(now, "replicas");
    this.#barriers.add((at, result) => {
      // Rule L52: A new epoch restarts the request, because its key may have moved.
      if (this.hasResponded) return;
      const [first, ...later] = result === undefined ? [] : this.#read(at, result);
      if (first === undefined) return env.restart(at, admitted.id, { needsLeader: true });
      this.#finish(at, later.length > 0 ? ({ ...first, later } as Outcome) : first);
    });
  }

  #read(now: Instant, { holds, token, voters }: BarrierResult): readonly Outcome[] {
    const { env, admitted } = this;
    const [{ partition }, { partitioner }] = [admitted.rowId, env.layout()];
    const receipt = receiptOf(this, token, voters, 1);
    const outcomes: Outcome[] = [];
    let bytes = 0;
    env.localReplica.prefetch(this.#gets.map(({ key }) => ({ partition, key })));
    for (const get of this.#gets) {
      // Rule L56: The rows may lack a transaction across partitions that has been acknowledged.
      if (holds.some(({ scope }) => scope === scopeOf(partitioner, get.key))) break;
      const outcome = plainGet(now, env, admitted, get, receipt);
      if (outcome === undefined) break;
      bytes += outcomeBytes(outcome);
      if (bytes > RESULT_BYTES_MAX && outcomes.length > 0) break;
      outcomes.push(outcome);
    }
    return outcomes;
  }

  onDeadline(now: Instant): void {
    this.expire(now);
  }

  expire(now: Instant): void {
    const detail = "fewer than a majority of the replicas confirmed the read before the timeout";
    this.#finish(now, failed("QUORUM_NOT_MET", detail, { needed: this.admitted.readNeeded }));
  }

  onLost(): void {}

  protected override abandonPending(): void {}

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}
