/**
 * Forwards a request from a node that is not a replica of its key to a replica, and relays the
 * response. A request normally travels one hop. It needs more if its receiver reaches an earlier
 * replica, or if a put turns out to replace a large collection.
 *
 *     replica seen recently ────────────▶ forward ──▶ response
 *     otherwise ──▶ ping ──▶ pong ──────▶ forward ──▶ response
 *                    └─ no pong ──▶ also ping the next replica; the first to respond is used
 *
 * A replica also forwards if its disk is degraded, or if it is not the preferred coordinator of a
 * request that needs one. It runs the request itself if no other replica takes it. A request with a
 * local level is forwarded only within its region.
 *
 * If the connection to the replica is lost, or the replica goes silent (`silence.ts`), a read or a
 * write with a call ID moves on to the next replica. A write to a Dynamo bucket has none, so its
 * outcome is then unknown. It is therefore sent only to a replica that is known to be alive.
 */
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import { agedBy } from "../protocol/call-id.ts";
import {
  type ForwarderDigest,
  forwardRequest,
  ping,
  type ForwardResponse,
} from "../protocol/messages.ts";
import {
  CUT_OFF_DETAIL,
  type Failed,
  type FailureCode,
  type Outcome,
  failed,
} from "../protocol/outcomes.ts";
import { inputSizeOf } from "../protocol/request-size.ts";
import { canResend, isReadOnly, needsCoordinator, withEnvelope } from "../protocol/requests.ts";
import { isCollectionQuery, isLarge } from "../plans/local-rows.ts";
import type { CoordinatorEnv, RequestSpan } from "../quorum/env.ts";
import {
  type AdmittedRequest,
  requiredReplicas,
  CoordinatorOperation,
} from "../quorum/operation.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { SilenceWaiter, SilentPeers } from "./silence.ts";

/** A replica that was confirmed alive within this time is not pinged first. */
const RECENTLY_SEEN_MS = 1_000;
/** A write that cannot be resent waits this long for a silent replica, which may only be paused. */
const SILENT_WRITE_MS = 400;
/** A low estimate of the rate at which a coordinator decodes the parts of a mutation. */
const PARTS_PER_MS = 64;
const COMMIT_RATIO = 1 / 8;
/**
 * Added to the cost of a replica in another region, because the write would cross the link twice.
 */
const REMOTE_COST = 1e6;
/**
 * Failures that guarantee that the request had no effect, and that might not occur on another
 * replica. The request is then sent to the next one.
 */
const NO_EFFECT_CODES: ReadonlySet<FailureCode> = new Set<FailureCode>([
  "DAMAGED",
  "OVERLOADED",
  "NOT_OWNER",
  "UNAVAILABLE",
]);

export interface ForwardEnv extends CoordinatorEnv {
  readonly silence: SilentPeers;
  readonly logs: { largeEntryMs(partition: number): number };
}

/**
 * Why a replica of a linearizable bucket also forwards to the replicas after itself. It declines if
 * it cannot lead now. It asks for a second view before it replaces a leader that it cannot reach.
 */
export type Detour = "declines" | "second-view";

export class ForwardOperation extends CoordinatorOperation implements SilenceWaiter {
  declare readonly env: ForwardEnv;
  readonly #detour: Detour | undefined;
  /** A bitmask of the replicas tried so far. `#pinged` holds those whose pong is still pending. */
  #tried = 0;
  #pinged = 0;
  /** The replicas whose pong was overdue or lost, and those of them that were pinged again. */
  #passedOver = 0;
  #pingedAgain = 0;
  /**
   * A linearizable request moves to a later replica only if this mask grows, so it cannot circle.
   */
  #declined = 0;
  #current = -1;
  #sentAt: Instant = 0;
  /**
   * The last no-effect failure from a replica. It is returned if no other replica takes the
   * request.
   */
  #rejection: Outcome | undefined = undefined;
  #isAbandoned = false;
  #queuedMs = 0;

  constructor(env: ForwardEnv, admitted: AdmittedRequest, detour?: Detour) {
    super(env, admitted);
    this.#detour = detour;
  }

  /** The wait in a queue of the coordinator, such as a write stall, is no sign of overload here. */
  protected override get span(): RequestSpan {
    const { admitted } = this;
    const { request, bytes, laterCount = 0 } = admitted;
    const runsAt = admitted.runsAt + this.#queuedMs;
    return { request, runsAt, deadlineAt: admitted.deadlineAt + this.#queuedMs, bytes, laterCount };
  }

  protected override get isForwarded(): boolean {
    return true;
  }

  get isRelayed(): boolean {
    const { forwarded, declined } = this.admitted.request;
    return forwarded && declined === 0;
  }

  largeWriteMs(now: Instant): number {
    const { request, rowId, rules } = this.admitted;
    const parts = request.operation === "mutate" ? inputSizeOf(request.body).parts : 0;
    const entryMs = rules.isLinearizable ? this.env.logs.largeEntryMs(rowId.partition) : 0;
    // The commit of a program grows with the time for which it has run.
    const programMs = request.operation === "transaction" ? (now - this.#sentAt) * COMMIT_RATIO : 0;
    return Math.floor(parts / PARTS_PER_MS + programMs) + entryMs;
  }

  get #isResentInOrder(): boolean {
    return canResend(this.admitted.request) && this.#isOrdered;
  }

  start(now: Instant): void {
    const { regions, replicas, request, timer } = this.admitted;
    timer.begin(now, "forward");
    this.#declined =
      request.declined | (this.#detour === "declines" ? 1 << replicas.indexOf(this.env.self) : 0);
    this.#tried = ~(regions?.coordinators ?? -1) | this.#declined;
    this.#tryNext(now);
  }

  override onPong(now: Instant, replica: number): void {
    const { replicas, startedAt } = this.admitted;
    const bit = 1 << replica;
    this.env.liveness.onLateResponse(replicas[replica]!);
    this.env.liveness.onConfirmed(replicas[replica]!, startedAt);
    if ((this.#pinged & bit) === 0) return;
    this.#pinged &= ~bit;
    this.#passedOver &= ~bit;
    if (this.#current >= 0) this.#tried &= ~bit;
    else if (this.#isAwaited(now)) this.#forward(now, replica);
  }

  override onForwardResponse(
    now: Instant,
    from: NodeId,
    { outcome, timing }: ForwardResponse,
  ): void {
    const replica = this.admitted.replicas.indexOf(from);
    if (replica < 0 || replica !== this.#current) return;
    this.#takeCurrent();
    this.#queuedMs += timing?.queueMs ?? 0;
    if (timing !== undefined) this.admitted.timer.onForwardResponse(now, timing);
    this.env.liveness.onResponse(from, now - this.#sentAt);
    this.env.liveness.onConfirmed(from, this.#sentAt);
    if (outcome.kind !== "failed" || outcome.isSettled) return this.#finish(now, outcome);
    const isCutOff = outcome.code === "QUORUM_NOT_MET" && outcome.detail.includes(CUT_OFF_DETAIL);
    if (isCutOff || NO_EFFECT_CODES.has(outcome.code)) {
      // The layout has changed, so the key may have replicas that were not tried.
      if (this.#hasMoved && this.#isAwaited(now)) return this.env.restart(now, this.admitted.id);
      if (this.#mustWaitForCoordinator(outcome)) return this.#finish(now, outcome);
      this.#rejection = outcome;
      if (this.admitted.rules.isLinearizable) this.#declined |= 1 << replica;
      return this.#tryNext(now);
    }
    this.#finish(now, outcome);
  }

  onLost(now: Instant, replica: number): void {
    if (replica !== this.#current) return this.#onPingLost(now, replica);
    this.#takeCurrent();
    if (this.#isResentInOrder && this.#isAwaited(now)) return this.#resend(now);
    if (isReadOnly(this.admitted.request.operation)) return this.#tryNext(now);
    this.#unknown(now, replica, "the connection to it was lost before it responded");
  }

  onSilent(now: Instant): void {
    if (!this.#isAwaited(now)) return;
    if (canResend(this.admitted.request)) return this.#resend(now);
    const { replicas, deadlineAt } = this.admitted;
    const giveUpAt = this.#sentAt + SILENT_WRITE_MS;
    if (now >= giveUpAt) return this.#unknown(now, this.#current, "it has stopped responding");
    // A silent replica is reported at every tick, but one with a new connection only once.
    if (this.env.liveness.isSilent(replicas[this.#current]!)) return;
    this.env.deadlines.set(this.deadline, Math.min(giveUpAt, deadlineAt));
  }

  #unknown(now: Instant, replica: number, cause: string): void {
    const { replicas, writeNeeded: needed } = this.admitted;
    const detail = `the write was forwarded to replica ${replicas[replica]}, but ${cause}`;
    this.#finish(now, failed("OUTCOME_UNKNOWN", detail, { needed }));
  }

  #resend(now: Instant): void {
    const { id, request } = this.admitted;
    this.env.restart(now, id, request.call && { isInDoubt: true });
  }

  override abandon(now: Instant): void {
    this.#isAbandoned = true;
    if (!isReadOnly(this.admitted.request.operation) && this.#current >= 0) return;
    this.#finish(
      now,
      failed(
        "QUORUM_NOT_MET",
        "the client disconnected or canceled the request",
        this.#quorumCounts(),
      ),
    );
  }

  /**
   * A forwarded write is not rerouted, because its coordinator handles the layout change itself.
   */
  override get isOutdated(): boolean {
    return isReadOnly(this.admitted.request.operation) || this.#current < 0;
  }

  protected override abandonPending(now: Instant): void {
    const current = this.#takeCurrent();
    if (current !== undefined) this.env.liveness.onAbandoned(current, now - this.#sentAt);
  }

  onDeadline(now: Instant): void {
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    if (this.#current >= 0) return this.onSilent(now);
    this.#markUnresponsive();
    this.#readmitRecovered();
    // Stop waiting for pongs: one replica has rejected the request, and the grace period for the
    // others has ended.
    if (this.#rejection !== undefined && this.#nextReplica() < 0) this.#pinged = 0;
    this.#tryNext(now);
  }

  expire(now: Instant): void {
    const current = this.#takeCurrent();
    if (current === undefined) {
      this.#markUnresponsive();
      const none = failed(
        "QUORUM_NOT_MET",
        "no replica responded before the timeout",
        this.#quorumCounts(),
      );
      return this.#finish(now, this.#rejection ?? none);
    }
    // An election can outlast the request. The next replica would only start another one.
    const isElecting = this.admitted.rules.isLinearizable && this.#isDistant(current);
    if (isElecting) this.env.liveness.onAbandoned(current, now - this.#sentAt);
    else this.env.liveness.onTimeout(current, now - this.#sentAt);
    const { operation } = this.admitted.request;
    const code = isReadOnly(operation) ? "QUORUM_NOT_MET" : "OUTCOME_UNKNOWN";
    const detail = `the request was forwarded to replica ${current}, which did not respond in time`;
    this.#finish(now, failed(code, detail, this.#quorumCounts()));
  }

  /**
   * A coordinator that is at an admission limit or in a write stall (`needed`) still runs other
   * writes of the key, so a second coordinator would only take turns with it. For a query, it
   * would load a second index. In a linearizable bucket, it would take the ballot from the first.
   */
  #mustWaitForCoordinator({ code, needed }: Failed): boolean {
    const { request, rules, needsIndex = false } = this.admitted;
    if (code !== "OVERLOADED") return false;
    if (rules.isLinearizable) return true;
    if (needed === 0) return false;
    return needsIndex || this.#canConflict || isCollectionQuery(request);
  }

  /**
   * A merely slow coordinator must not be replaced, so it gets half of the remaining time.
   */
  #pongTimeoutMs(now: Instant, target: NodeId): number {
    const { env, admitted } = this;
    const { fallbackDelayMs } = env.config;
    const {
      request,
      needsIndex = isCollectionQuery(request) && isLarge(now, env, admitted.rowId),
    } = admitted;
    const isReplaceable = this.#isResentInOrder || (!needsIndex && !this.#canConflict);
    if (isReplaceable && !this.#isDistant(target)) return fallbackDelayMs;
    return Math.max(fallbackDelayMs, this.remainingMs(now) / 2);
  }

  /** Whether the target coordinates from another region, so that even its pong is slow. */
  #isDistant(target: NodeId): boolean {
    const layout = this.env.layout();
    return layout.regionOf(target) !== layout.regionOf(this.env.self) && this.#isOrdered;
  }

  #onPingLost(now: Instant, replica: number): void {
    const bit = 1 << replica;
    if ((this.#pinged & bit) === 0) return;
    this.#pinged &= ~bit;
    this.#passedOver |= bit;
    const isAwaitingOther = (this.#pinged & ~this.#passedOver) !== 0;
    if (this.#current < 0 && !isAwaitingOther) this.#tryNext(now);
  }

  /**
   * Marks the replicas with a pending ping as unresponsive, so that later requests try others
   * first. A ping counts only once, because its replica may have recovered since. The wait for a
   * distant coordinator is so long that it may have answered a later request.
   */
  #markUnresponsive(): void {
    const overdue = this.#pinged & ~this.#passedOver;
    const { liveness } = this.env;
    const { replicas, startedAt } = this.admitted;
    for (const [replica, target] of replicas.entries()) {
      if ((overdue & (1 << replica)) === 0) continue;
      if (this.#isDistant(target) && liveness.isConfirmedSince(target, startedAt)) continue;
      liveness.onUnresponsive(target);
    }
    this.#passedOver |= overdue;
  }

  /**
   * Gives one more turn to a replica that has recovered while this request waited for another one.
   * New requests go to it, so a later replica would become a second coordinator.
   */
  #readmitRecovered(): void {
    const { liveness } = this.env;
    for (const [replica, target] of this.admitted.replicas.entries()) {
      const bit = 1 << replica;
      if ((this.#passedOver & ~this.#pingedAgain & bit) === 0) continue;
      if (!liveness.isConnected(target) || !liveness.isResponsive(target)) continue;
      this.#pingedAgain |= bit;
      this.#passedOver &= ~bit;
      this.#pinged &= ~bit;
      this.#tried &= ~bit;
    }
  }

  /** Stops waiting for the current replica and returns it. */
  #takeCurrent(): NodeId | undefined {
    const current = this.admitted.replicas[this.#current];
    this.#current = -1;
    if (current !== undefined) this.env.silence.unwatch(current, this);
    return current;
  }

  /**
   * Whether the client is still waiting. After a pause, responses can arrive before overdue timers.
   */
  #isAwaited(now: Instant): boolean {
    return !this.#isAbandoned && now < this.admitted.deadlineAt;
  }

  /** Whether this node is a replica, and the partition has not moved since the request arrived. */
  #isLocalReplica(): boolean {
    return !this.#hasMoved && this.admitted.replicas.includes(this.env.self);
  }

  get #isOrdered(): boolean {
    const { request, rules, readNeeded } = this.admitted;
    return needsCoordinator(this.env.layout(), request, rules, readNeeded);
  }

  /** Whether the request is a write that could conflict with those of another coordinator. */
  get #canConflict(): boolean {
    const { request, rules } = this.admitted;
    return !rules.isLinearizable && !isReadOnly(request.operation) && this.#isOrdered;
  }

  get #hasMoved(): boolean {
    const { epoch, rowId } = this.admitted;
    return epoch !== this.env.layout().epochOf(rowId.partition);
  }

  #tryNext(now: Instant): void {
    const { env, deadline, admitted } = this;
    const isAwaited = this.#isAwaited(now);
    const replica = isAwaited ? this.#nextReplica() : -1;
    if (replica < 0) {
      if (isAwaited && this.#isLocalReplica()) {
        return env.restart(now, admitted.id, { runsHere: true });
      }
      if (isAwaited && this.#pinged !== 0) return this.#awaitPongs(now);
      const none = failed(
        "QUORUM_NOT_MET",
        "no replica of this key is reachable",
        this.#quorumCounts(),
      );
      return this.#finish(now, this.#rejection ?? none);
    }
    this.#tried |= 1 << replica;
    const target = admitted.replicas[replica]!;
    if (this.#isResentInOrder || env.liveness.isConfirmedSince(target, now - RECENTLY_SEEN_MS)) {
      return this.#forward(now, replica);
    }
    this.#pinged |= 1 << replica;
    admitted.timer.onForwarded(target);
    env.effects.send(target, ping(admitted.id));
    const nextAt = now + this.#pongTimeoutMs(now, target);
    env.deadlines.set(deadline, Math.min(nextAt, admitted.deadlineAt));
  }

  /**
   * Waits for pongs after all replicas were tried: until the deadline, or briefly after a
   * rejection.
   */
  #awaitPongs(now: Instant): void {
    const { deadlines, config } = this.env;
    const { deadlineAt } = this.admitted;
    const graceAt = now + config.fallbackDelayMs;
    const at = this.#rejection === undefined ? deadlineAt : Math.min(graceAt, deadlineAt);
    deadlines.set(this.deadline, at);
  }

  #forward(now: Instant, replica: number): void {
    this.#current = replica;
    this.#sentAt = now;
    const { id, replicas, request, received = request, rowId, deadlineAt } = this.admitted;
    const target = replicas[replica]!;
    const { effects, liveness, deadlines } = this.env;
    deadlines.set(this.deadline, deadlineAt);
    liveness.onRequestSent(target);
    this.env.silence.watch(now, target, this);
    this.admitted.timer.onForwarded(target);
    // The later replica may not know yet why this one passes, and would send the request back.
    const own = this.admitted.rules.isLinearizable ? replicas.indexOf(this.env.self) : -1;
    if (own >= 0 && own < replica && this.#detour === undefined) this.#declined |= 1 << own;
    const envelope = {
      id,
      timeoutMs: Math.max(1, this.remainingMs(now)),
      wallMs: request.wallMs,
      forwarded: true,
      declined: this.#declined,
      call: request.call && agedBy(request.call, now - this.admitted.startedAt),
    };
    effects.send(target, forwardRequest(withEnvelope(received, envelope), this.#digest()));
    effects.emit({ kind: "request-forwarded", key: rowId.key, to: target });
    if (this.#isOrdered) this.#pingSkipped(replica);
  }

  /**
   * Pings the unresponsive replicas that precede this one. A node that is not a replica may hear
   * nothing else from them, and would keep a second coordinator in competition with the first.
   */
  #pingSkipped(replica: number): void {
    const { effects, liveness } = this.env;
    for (const [at, target] of this.admitted.replicas.slice(0, replica).entries()) {
      if ((this.#tried & (1 << at)) !== 0 || liveness.isResponsive(target)) continue;
      if (!liveness.isConnected(target) || liveness.isSilent(target)) continue;
      effects.send(target, ping(this.admitted.id));
    }
  }

  /** Returns what this node would answer to a read. A put reads only after its first commit. */
  #digest(): ForwarderDigest | undefined {
    const { localReplica, collections } = this.env;
    const { request, rowId, epoch } = this.admitted;
    if (this.admitted.rules.isLinearizable) return undefined;
    if (request.operation === "put" || request.operation === "range") return undefined;
    if (!this.#isLocalReplica() || this.env.isRefilling(rowId.partition)) return undefined;
    if (collections.hasUnmarkedChunks(rowId.partition, rowId.key)) return undefined;
    const digest =
      collections.loaded(rowId.key)?.digest() ?? localReplica.digest(rowId.partition, rowId.key);
    return digest === DAMAGED ? undefined : { epoch, high: digest.high, low: digest.low };
  }

  /**
   * Selects the untried replica with the lowest cost (expected response time). The preferred
   * coordinator's cost is halved if it is responsive.
   */
  #nextReplica(): number {
    const { liveness } = this.env;
    const { request, needsIndex = false } = this.admitted;
    if (needsIndex || this.#isOrdered || isCollectionQuery(request)) {
      return this.#firstInOrder();
    }
    const { coordinators = -1, remote = [] } = this.admitted.regions ?? {};
    let best = -1;
    let bestCost = Number.POSITIVE_INFINITY;
    for (let replica = 0; replica < this.admitted.replicas.length; replica++) {
      const target = this.admitted.replicas[replica]!;
      if ((this.#tried & (1 << replica)) !== 0 || !liveness.isConnected(target)) continue;
      const bit = 1 << replica;
      const isPreferred = (coordinators & (bit - 1)) === 0 && liveness.isResponsive(target);
      const isRemote = remote.some((mask) => (mask & bit) !== 0);
      const cost = liveness.cost(target) * (isPreferred ? 0.5 : 1) + (isRemote ? REMOTE_COST : 0);
      if (cost < bestCost) {
        best = replica;
        bestCost = cost;
      }
    }
    return best;
  }

  /**
   * Selects the first untried, responsive replica, so that the ordered requests of a key
   * meet on one node. Returns -1 on reaching this node. An unresponsive replica is the last resort.
   */
  #firstInOrder(): number {
    const { env, admitted } = this;
    const { liveness, self } = env;
    const { replicas } = admitted;
    const after = this.#detour === "second-view" ? replicas.indexOf(self) + 1 : 0;
    const order = after === 0 ? replicas : [...replicas.slice(after), self];
    const untried = order.filter((node) => {
      if (node === self) return this.#detour !== "declines";
      return (this.#tried & (1 << replicas.indexOf(node))) === 0 && liveness.isConnected(node);
    });
    // The cost of an unresponsive replica is the order of its failure, so they take turns.
    const first =
      firstResponsive(env, admitted, untried) ??
      untried.sort((one, other) => liveness.cost(one) - liveness.cost(other))[0];
    return first === undefined || first === self ? -1 : admitted.replicas.indexOf(first);
  }

  #quorumCounts(): { needed: number; got: number } {
    return { needed: requiredReplicas(this.admitted), got: 0 };
  }

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}

/**
 * Returns the node that should coordinate the request. A degraded one comes last. Every node knows
 * which nodes those are, so all of them choose alike.
 */
export function firstResponsive(
  { self, liveness }: CoordinatorEnv,
  { request, replicas }: AdmittedRequest,
  nodes: readonly NodeId[],
): NodeId | undefined {
  let degraded: NodeId | undefined;
  for (const node of nodes) {
    if (request.declined !== 0 && (request.declined & (1 << replicas.indexOf(node))) !== 0) {
      continue;
    }
    if (node !== self && !(liveness.isConnected(node) && liveness.isResponsive(node))) continue;
    if (!liveness.isDegraded(node)) return node;
    degraded ??= node;
  }
  return degraded;
}
