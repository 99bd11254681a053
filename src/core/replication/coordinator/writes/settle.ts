/**
 * Finds out what has become of the earlier requests of a resent write to an available bucket. See
 * docs/internals/exactly-once.md.
 *
 *     ask all holders ──one has stored the write───────────▶ complete it, and return its reply
 *            ├──all but one have fenced the call───────────▶ run the request, under that ballot
 *            ├──too few can tell, and the node is busy─────▶ OUTCOME_UNKNOWN
 *            └──deadline───────────────────────────────────▶ OUTCOME_UNKNOWN
 */
import type { Instant } from "../../../base/instant.ts";
import type { NodeId } from "../../../model/ring/node-id.ts";
import { agedBy } from "../../../protocol/call-id.ts";
import type { ChosenWrite, SettleRequest, SettleResponse } from "../../../protocol/messages.ts";
import { type CoreReceipt, failed, type Outcome } from "../../../protocol/outcomes.ts";
import { decodeReply, moveFenceMs, withReceipt } from "./calls.ts";
import { roleOfRequest } from "../handover-wait.ts";
import { type AdmittedRequest, CoordinatorOperation } from "../operation.ts";
import { type WriteProgress, WriteOperation } from "./write.ts";

/** The time between two rounds grows with the time spent so far. */
const RETRY = { minMs: 5, ratio: 1 / 2, maxMs: 100 };
/** A replica that cannot tell what has become of a call of this age has probably forgotten it. */
const STUCK_AGE_MS = 1_000;

export class SettleOperation extends CoordinatorOperation {
  readonly #term: number = this.env.roles.termOf(roleOfRequest(this.admitted));
  #ballot = 0;
  #nextBallot = 1;
  /** The nodes that have promised the ballot. */
  readonly #fenced: Set<NodeId> = new Set();
  /** The nodes that have responded since the ballot was chosen. */
  readonly #answered: Set<NodeId> = new Set();
  /** The former owners that each node has named. They are asked too. */
  readonly #formerOwners: Map<NodeId, readonly NodeId[]> = new Map();
  #askedAt: Instant | undefined = undefined;
  /** An earlier request of the call that this node is running. */
  #earlier: { readonly hasResponded: boolean } | undefined = undefined;
  #chosen: WriteProgress["sent"] = undefined;

  start(now: Instant): void {
    this.admitted.timer.begin(now, "replicas");
    this.onDeadline(now);
  }

  onDeadline(now: Instant): void {
    const { env, admitted } = this;
    const { request, rowId, deadlineAt, writeReplicas } = admitted;
    if (now >= deadlineAt) return this.expire(now);
    const delayMs = RETRY.minMs + (now - (this.#askedAt ?? now)) * RETRY.ratio;
    env.deadlines.set(this.deadline, Math.min(deadlineAt, now + Math.min(delayMs, RETRY.maxMs)));
    if (this.#askedAt === undefined && this.#earlier?.hasResponded !== false) {
      this.#earlier = env.earlierRequestOf(now, admitted.id, request.call!);
    }
    if (this.#earlier !== undefined) return;
    const { call } = this.#requestAt(now);
    const own = env.votes.lookUp(now, rowId.partition, call);
    if (typeof own === "object") return this.#complete(now, own);
    this.#askedAt ??= now;
    if (this.#nextBallot > this.#ballot) {
      this.#ballot = Math.max(this.#nextBallot, env.votes.promised(call) + 1);
      this.#fenced.clear();
      this.#answered.clear();
    }
    this.#formerOwners.set(env.self, env.votes.formerOwners(now, this.#requestAt(now)));
    const asked = [...new Set([writeReplicas, ...this.#formerOwners.values()].flat())].filter(
      (node) => node !== env.self && !this.#fenced.has(node) && env.liveness.isConnected(node),
    );
    const isStuck =
      now > this.#askedAt &&
      call.ageMs > STUCK_AGE_MS &&
      asked.every((node) => this.#answered.has(node));
    // Such calls must leave capacity for other requests. Their callers resend them after a pause.
    if (isStuck && env.isBusy) return this.expire(now);
    for (const node of asked) env.effects.send(node, this.#requestAt(now));
    this.#proceed(now);
  }

  onResponse(now: Instant, from: NodeId, response: SettleResponse): void {
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    const { request, rowId, startedAt } = this.admitted;
    this.env.proposals.onUnsettled(now, rowId.partition, startedAt - request.call!.ageMs);
    this.#answered.add(from);
    this.#count(now, from, response);
    if (!this.hasResponded) this.#proceed(now);
  }

  expire(now: Instant): void {
    const detail = "the response was lost, and too few replicas can tell whether the write has run";
    this.#finish(now, failed("OUTCOME_UNKNOWN", detail, { needed: this.admitted.writeNeeded }));
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    const sent = this.#chosen;
    return sent && new WriteOperation(this.env, admitted, { sent, hasCommitted: false });
  }

  onLost(): void {}

  protected abandonPending(): void {}

  #requestAt(now: Instant): SettleRequest {
    const { id, epoch, rowId, request, startedAt } = this.admitted;
    const { partition } = rowId;
    const call = agedBy(request.call!, now - startedAt);
    const hasMoved = call.timeMs <= moveFenceMs(this.env, request);
    return { kind: "settle-request", id, partition, epoch, call, ballot: this.#ballot, hasMoved };
  }

  #count(now: Instant, from: NodeId, response: SettleResponse): void {
    const { write, isFenced, promised, formerOwners } = response;
    if (isFenced || !this.#fenced.has(from)) this.#formerOwners.set(from, formerOwners);
    if (write !== undefined) this.#complete(now, write);
    else if (!isFenced) this.#nextBallot = Math.max(this.#nextBallot, promised + 1);
    else if (promised === this.#ballot) this.#fenced.add(from);
  }

  /** This node promises last, because it may be the only one that can accept an open proposal. */
  #proceed(now: Instant): void {
    const { env, admitted } = this;
    if (this.#fenced.size === 0 || !this.#isEnough(env.self)) return;
    this.#count(now, env.self, env.votes.settle(now, this.#requestAt(now)));
    if (this.hasResponded || !this.#isEnough(undefined)) return;
    if (this.#term !== env.roles.termOf(roleOfRequest(admitted))) {
      return env.restart(now, admitted.id);
    }
    const changes = { runsHere: true, skipsHandover: true, skipsStall: true };
    env.restart(now, admitted.id, { ...changes, ballot: this.#ballot });
  }

  /** Any two owners can choose a proposal. During a move, those are old or new ones. */
  #isEnough(expected: NodeId | undefined): boolean {
    const { owners, coOwners } = this.env.layout().holders(this.admitted.rowId.partition);
    const hasFenced = (node: NodeId): boolean => node === expected || this.#fenced.has(node);
    const counts = (node: NodeId): boolean => {
      return hasFenced(node) && allButOne(this.#formerOwners.get(node)!, hasFenced);
    };
    return allButOne(owners, counts) && allButOne(coOwners, counts);
  }

  #complete(now: Instant, { reply, replicas, gcEpoch, rows }: ChosenWrite): void {
    const outcome = decodeReply(reply);
    if (rows.length > 0) {
      // The replica returns its current rows once it knows of the later GC epoch.
      if (gcEpoch < this.env.oldestGcEpoch()) return;
      const onQuorum = (receipt: CoreReceipt): Outcome => {
        if (outcome.kind === "failed") return outcome;
        return withReceipt(outcome, { ...receipt, coordinator: outcome.receipt.coordinator });
      };
      this.#chosen = {
        commit: { kind: "commit", changes: [], onQuorum },
        rows: rows.map(({ key, delta }) => ({ key, delta: Uint8Array.from(delta) })),
      };
      const oldest = Math.min(gcEpoch, this.admitted.gcEpoch);
      return this.env.restart(now, this.admitted.id, { gcEpoch: oldest });
    }
    if (outcome.kind === "failed" || replicas === 0) return this.#finish(now, outcome);
    const receipt = { ...outcome.receipt, answered: replicas, stored: replicas };
    this.#finish(now, withReceipt(outcome, receipt));
  }

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}

function allButOne(nodes: readonly NodeId[], test: (node: NodeId) => boolean): boolean {
  return nodes.filter(test).length >= nodes.length - 1;
}
