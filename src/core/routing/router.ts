/**
 * Chooses the operation of an admitted request: first the node that coordinates it, and then the
 * protocol of its bucket's kind.
 *
 *     Dynamo         any replica; the first responsive one if the request `needsCoordinator`
 *     linearizable   the first responsive replica that can lead the partition's log; any
 *                    replica for gets
 */
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { isReadOnly, needsCoordinator, stepOf } from "../protocol/requests.ts";
import { suitsFollower } from "../protocol/run.ts";
import { formerPartitionOf } from "../quorum/bucket-rules.ts";
import type { DynamoEnv } from "../dynamo/env.ts";
import { GetOperation } from "../dynamo/get.ts";
import { PutOperation } from "../dynamo/put.ts";
import { QueryOperation } from "../dynamo/query.ts";
import { RangeOperation } from "../dynamo/range.ts";
import { SessionRead } from "../dynamo/session-read.ts";
import { needsPlan, WriteOperation } from "../dynamo/write.ts";
import { FollowerRead } from "../commit-log/followers/follower-read.ts";
import { LinearizableOperation } from "../commit-log/linearizable.ts";
import type { LinearizableEnv } from "../commit-log/staged-commits.ts";
import { type CrossPartition, refusingPlan } from "../cross-partition/cross-partition.ts";
import type { AdmittedRequest, CoordinatorOperation } from "../quorum/operation.ts";
import { BatchPlan } from "../plans/batch-plan.ts";
import { CommandPlan } from "../plans/command-plan.ts";
import { isCollectionQuery, isLarge } from "../plans/local-rows.ts";
import type { Plan } from "../plans/plan.ts";
import { ProgramPlan } from "../plans/program-plan.ts";
import { ReadPlan } from "../plans/read-plan.ts";
import { UniquePlan } from "../plans/unique-plan.ts";
import { ValuePlan } from "../plans/value-plan.ts";
import { CollectionRead } from "../quorum/reads/collection-read.ts";
import { admitLaterCommands } from "./admission.ts";
import { FormerCallOperation } from "./former-call.ts";
import { firstResponsive, type ForwardEnv, ForwardOperation } from "./forward.ts";
import { laterLayout, WaitingRequest } from "./waiting-request.ts";
import { WriteStall, type WriteStallEnv } from "./write-stall.ts";

export interface RouterEnv extends WriteStallEnv, ForwardEnv, DynamoEnv, LinearizableEnv {
  readonly logs: LinearizableEnv["logs"];
  readonly pending: LinearizableEnv["pending"];
  readonly crossPartition: CrossPartition;
}

export class RequestRouter {
  readonly #env: RouterEnv;
  readonly #stall: WriteStall;

  constructor(env: RouterEnv) {
    this.#env = env;
    this.#stall = new WriteStall(env);
  }

  /** `isNew` is false for a request that restarts. */
  operationFor(
    now: Instant,
    admitted: AdmittedRequest,
    isNew: boolean,
  ): CoordinatorOperation | Failed {
    const env = this.#env;
    const { request, replicas, epoch, rules } = admitted;
    if (!replicas.includes(env.self)) {
      if (!request.forwarded) return new ForwardOperation(env, admitted);
      return failed(
        "NOT_OWNER",
        `${env.self} is not a replica of this key at layout epoch ${epoch}`,
      );
    }
    return rules.isLinearizable
      ? this.#linearizable(now, admitted, isNew)
      : this.#dynamo(now, admitted, isNew);
  }

  #dynamo(now: Instant, admitted: AdmittedRequest, isNew: boolean): CoordinatorOperation | Failed {
    const env = this.#env;
    const { request, rowId, readNeeded, needsIndex } = admitted;
    if (this.#shouldForward(now, admitted)) return new ForwardOperation(env, admitted);
    if (!isReadOnly(request.operation)) {
      const stall = this.#stall.check(now, admitted, isNew);
      if (stall !== undefined) return stall;
      if (isNew && !needsPlan(env, admitted)) return new PutOperation(env, admitted);
      const plan = writePlanOf(env, admitted);
      return new WriteOperation(env, admitted, { plan, sent: undefined, hasCommitted: false });
    }
    if (readNeeded === 1 && env.mayBeBehind()) {
      return new WaitingRequest(env, admitted, laterLayout(env));
    }
    if (request.operation === "get") {
      return request.session ? new SessionRead(env, admitted) : new GetOperation(env, admitted);
    }
    if (request.operation === "range") return new RangeOperation(env, admitted);
    const hasChunks = needsIndex || (isCollectionQuery(request) && isLarge(now, env, rowId));
    return hasChunks ? new CollectionRead(env, admitted) : new QueryOperation(env, admitted);
  }

  #linearizable(
    now: Instant,
    admitted: AdmittedRequest,
    isNew: boolean,
  ): CoordinatorOperation | Failed {
    const env = this.#env;
    const ofFollower = this.#asFollower(now, admitted);
    if (ofFollower !== undefined) return ofFollower;
    if (formerPartitionOf(env.layout(), admitted.request) !== undefined) {
      return new FormerCallOperation(env, admitted);
    }
    const later = admitLaterCommands(env, admitted);
    if (isReadOnly(admitted.request.operation)) {
      return new LinearizableOperation(env, admitted, new ReadPlan(admitted), later);
    }
    const own = env.crossPartition.divide(admitted);
    return (
      this.#stall.check(now, own, isNew) ??
      new LinearizableOperation(env, own, checkedPlanOf(env, own), later)
    );
  }

  /** Returns undefined if this replica should lead the partition's log. */
  #asFollower(now: Instant, admitted: AdmittedRequest): CoordinatorOperation | undefined {
    const env = this.#env;
    const isInternal = admitted.onOutcome !== undefined && admitted.request.forwarded;
    if (admitted.runsHere === true || isInternal) return undefined;
    if (!env.logs.shouldLead(now, admitted.rowId.partition)) {
      return new ForwardOperation(env, admitted, "declines");
    }
    const leader = firstResponsive(env, admitted, coordinatorsOf(admitted));
    if (leader !== env.self) {
      return (
        (leader && this.#followerRead(now, admitted, leader)) ?? new ForwardOperation(env, admitted)
      );
    }
    if (!this.needsSecondView(now, admitted)) return undefined;
    return new ForwardOperation(env, admitted, "second-view");
  }

  #followerRead(now: Instant, admitted: AdmittedRequest, leader: NodeId): FollowerRead | undefined {
    const env = this.#env;
    const { needsLeader, request, rowId } = admitted;
    if (needsLeader || !suitsFollower(env.layout(), request)) return undefined;
    const barriers = env.logs.barriersOf(rowId.partition);
    if (!barriers.isReady(now, leader)) return undefined;
    return new FollowerRead(env, admitted, barriers, admitLaterCommands(env, admitted));
  }

  /**
   * Whether this replica should forward a request to another one, for example because its own disk
   * is degraded. Only a put over a large collection may be forwarded a second time.
   */
  #shouldForward(now: Instant, admitted: AdmittedRequest): boolean {
    const { replicas, request, forwarder } = admitted;
    const { liveness, self } = this.#env;
    if (admitted.runsHere === true) return false;
    // A node without the key could not know that the put needs the preferred coordinator.
    const isUnrouted =
      admitted.needsIndex && forwarder !== undefined && !replicas.includes(forwarder);
    if (request.forwarded && !(isUnrouted && request.operation === "put")) return false;
    // Only the preferred coordinator should hold the index of a large collection.
    const needsIndex =
      admitted.needsIndex ??
      (replicas[0] !== self &&
        isCollectionQuery(request) &&
        isLarge(now, this.#env, admitted.rowId));
    const isOrdered = needsCoordinator(
      this.#env.layout(),
      request,
      admitted.rules,
      admitted.readNeeded,
    );
    if (needsIndex || isOrdered) return !this.#isFirstResponsive(admitted);
    if (!liveness.isDegraded(self)) return false;
    return coordinatorsOf(admitted).some((replica) => {
      return replica !== self && liveness.isConnected(replica) && liveness.isHealthy(replica);
    });
  }

  /**
   * Whether this node would take the log from an earlier replica that others may still reach. The
   * request then goes to a later replica, which relays it to that one, or sends it back.
   */
  needsSecondView(now: Instant, admitted: AdmittedRequest): boolean {
    const { request, forwarder, rowId } = admitted;
    const replicas = coordinatorsOf(admitted);
    const own = replicas.indexOf(this.#env.self);
    if (own <= 0 || replicas.indexOf(forwarder!) > own) return false;
    if (this.#env.logs.termOf(rowId.partition) !== undefined) return false;
    // A replica that has returned takes the ballot before gossip tells this node of its return.
    if (this.#env.logs.isContested(now, rowId.partition)) return true;
    return replicas.slice(0, own).some((node) => {
      const hasDeclined = (request.declined & (1 << admitted.replicas.indexOf(node))) !== 0;
      return (
        !hasDeclined && !this.#env.liveness.isDown(node) && !this.#env.liveness.isDegraded(node)
      );
    });
  }

  #isFirstResponsive(admitted: AdmittedRequest): boolean {
    return firstResponsive(this.#env, admitted, coordinatorsOf(admitted)) === this.#env.self;
  }
}

function writePlanOf(env: RouterEnv, admitted: AdmittedRequest): Plan {
  const { operation } = admitted.request;
  if (operation === "transaction") return new ProgramPlan(env.programs);
  if (operation === "batch") return new BatchPlan(env, admitted);
  const isMutation = operation === "mutate" || (operation === "delete" && !admitted.context);
  return isMutation ? new CommandPlan(admitted) : new ValuePlan(admitted);
}

/** Like `writePlanOf`, with the checks of a linearizable bucket. */
function checkedPlanOf(env: RouterEnv, admitted: AdmittedRequest): Plan {
  const { request } = admitted;
  // A resent write may have run already, so only its plan may refuse it for lack of space.
  // The host has checked the space for any other, but not for the part of a participant.
  const isUnchecked = request.call?.isResent ?? stepOf(request)?.kind === "prepare";
  const refusal = isUnchecked ? env.checkSpace?.(request) : undefined;
  if (refusal !== undefined) return refusingPlan(refusal);
  return (
    env.crossPartition.planOf(admitted) ??
    UniquePlan.around(writePlanOf(env, admitted), request, env.layout().catalogue)
  );
}

/** Returns the replicas that may coordinate the request, in preference order. */
function coordinatorsOf({ replicas, regions }: AdmittedRequest): readonly NodeId[] {
  if (regions === undefined) return replicas;
  return replicas.filter((_, replica) => (regions.coordinators & (1 << replica)) !== 0);
}
