/**
 * Delays a request until the other replicas have handed its partition over to this node.
 *
 *     all of them have granted the role ──────────────────▶ the request runs
 *     the others are silent for half of the timeout ──────▶ the request runs: an unplanned failover
 *     one responds, but its open writes do not end ───────▶ OVERLOADED
 *
 * A read or a linearizable request cannot conflict with another coordinator. It waits only briefly
 * for a silent replica, and runs after half of its time in any case. A write with a call ID waits
 * as briefly once a majority has granted the role, because those refuse the proposals of others.
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { roleOf, type RoleWaiter } from "../../protocol/coordinator-role.ts";
import { failed } from "../../protocol/outcomes.ts";
import { type ClientRequest, isReadOnly } from "../../protocol/requests.ts";
import type { CoordinatorEnv } from "./env.ts";
import { type AdmittedRequest, CoordinatorOperation } from "./operation.ts";

/** A write may wait for this fraction of its remaining time. It needs the rest for replication. */
const WAIT_TIMEOUT_RATIO = 3 / 4;
/** A write with a short timeout still needs a silence of this fraction of the default one. */
const SILENCE_RATIO_MIN = 1 / 8;

export class HandoverWait extends CoordinatorOperation implements RoleWaiter {
  #since: Instant = 0;
  #wasAlone = false;

  start(now: Instant): void {
    this.#since = now;
    this.#wasAlone = this.#isAlone;
    this.onGrant(now);
  }

  needs(peer: NodeId): boolean {
    return this.asks(peer) && (this.env.liveness.isHealthy(peer) || !this.#maySkipSilent);
  }

  asks(peer: NodeId): boolean {
    const { env, admitted } = this;
    if (!canConflict(admitted.request) && !env.liveness.isResponsive(peer)) return false;
    const isNear = env.layout().regionOf(peer) === env.layout().regionOf(env.self);
    return isNear || !hasLocalRole(admitted.request, admitted);
  }

  onGrant(now: Instant): void {
    const { env, admitted } = this;
    if (now >= admitted.deadlineAt) return this.expire(now);
    if (this.#wasAlone && !this.#isAlone) return env.restart(now, admitted.id);
    const { requestTimeoutMs, fallbackDelayMs } = env.config;
    const leftMs = admitted.deadlineAt - this.#since;
    const waitMs = Math.min(leftMs, requestTimeoutMs) / 2;
    const silentSince = env.roles.claim(now, roleOfRequest(admitted), this);
    const silenceMs = this.#wasAlone ? waitMs : fallbackDelayMs;
    const isWrite = canConflict(admitted.request);
    const runAt = this.#maySkipSilent
      ? Math.min(
          silentSince + Math.min(silenceMs, waitMs),
          isWrite ? Infinity : this.#since + waitMs,
        )
      : silentSince + Math.max(waitMs, requestTimeoutMs * SILENCE_RATIO_MIN);
    if (now >= runAt) {
      if (isWrite) env.roles.onTakenOver(roleOfRequest(admitted));
      return env.restart(now, admitted.id, { runsHere: true, skipsHandover: true, runsAt: now });
    }
    const failAt = this.#since + leftMs * WAIT_TIMEOUT_RATIO;
    if (now >= failAt) return this.expire(now);
    env.deadlines.set(this.deadline, Math.min(runAt, failAt));
  }

  onDeadline(now: Instant): void {
    this.onGrant(now);
  }

  expire(now: Instant): void {
    const detail =
      `node ${this.env.self} is taking over this key, and its previous coordinator has not ` +
      "handed it over yet; nothing was written, so retry";
    // `needed` keeps a forwarder from trying a further coordinator.
    this.respond(now, failed("OVERLOADED", detail, { needed: 1, retryAfterMs: 1 }));
    this.close(now);
  }

  onLost(): void {}

  /** A write needs the grants of a majority for that, because only those refuse other proposals. */
  get #maySkipSilent(): boolean {
    const { request, replicas } = this.admitted;
    if (!canConflict(request)) return true;
    if (request.call === undefined) return false;
    const role = roleOfRequest(this.admitted);
    const granted = replicas.filter((node) => this.env.roles.isGrantedBy(role, node));
    return 2 * (granted.length + 1) > replicas.length;
  }

  /** Whether no other replica is connected. The request is routed again once one is. */
  get #isAlone(): boolean {
    const { self, liveness } = this.env;
    return this.admitted.replicas.every((node) => node === self || !liveness.isConnected(node));
  }

  protected abandonPending(): void {
    this.env.roles.stopWaiting(roleOfRequest(this.admitted), this);
  }
}

/** Whether the request could conflict with one that another node coordinates at the same time. */
export function canConflict({ operation, mode }: ClientRequest): boolean {
  return mode !== "linearizable" && !isReadOnly(operation);
}

/** Such a node cannot claim the role from its holder, so it passes the request on if it can. */
export function isConnecting(
  now: Instant,
  env: CoordinatorEnv,
  admitted: AdmittedRequest,
): boolean {
  const isLocal = hasLocalRole(admitted.request, admitted);
  return env.roles.isConnecting(now, roleOfRequest(admitted), isLocal);
}

export function roleOfRequest({ rowId, request }: AdmittedRequest): number {
  return roleOf(rowId.partition, request.mode === "linearizable");
}

/**
 * Whether the request needs no grants from other regions. With a local level, each region has its
 * own coordinator. An election across regions leaves no time for a further round trip.
 */
export function hasLocalRole(
  { mode }: ClientRequest,
  { regions }: Pick<AdmittedRequest, "regions">,
): boolean {
  if (regions === undefined) return false;
  return mode === "linearizable" || regions.remote.every((mask) => !(mask & regions.coordinators));
}
