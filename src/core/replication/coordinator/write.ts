/**
 * The base class of a request that assigns dots and replicates them.
 *
 *     ──too few nodes reachable──▶ QUORUM_NOT_MET, nothing is stored anywhere
 *     ──dots minted──▶ writing ──W nodes stored it──▶ responded ──last response──▶ closed
 *                          ├─ too few nodes can still store it ──▶ OUTCOME_UNKNOWN
 *                          └─ deadline ──▶ OUTCOME_UNKNOWN
 *
 * Once a delta is sent, the write may become visible at any later time, so reporting a definite
 * failure would be wrong. The values that a put covers (replaces) depend on the bucket's mode and
 * on the put's context; see `coveredBy`.
 */
import { unreachable } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { Actor } from "../../model/causality/actor.ts";
import {
  type CausalContext,
  contains,
  EMPTY_CONTEXT,
  joinContexts,
} from "../../model/causality/context.ts";
import { resetsForOtherActors } from "../../model/causality/counter.ts";
import type { HybridTime } from "../../model/causality/hybrid-time.ts";
import {
  type CausalRecord,
  COUNT,
  EXPIRING,
  putDelta,
  REGISTER,
} from "../../model/causality/record.ts";
import {
  expiringPayload,
  isDead,
  nextTime,
  registerPayload,
  survivingSiblings,
  withExpired,
} from "../../model/causality/register.ts";
import { sealContext } from "../../model/causality/sealed-context.ts";
import { clientContextOf } from "../../model/crdt/client-context.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RejectReason } from "../../protocol/messages.ts";
import { type Failed, type Outcome, type CoreReceipt, failed } from "../../protocol/outcomes.ts";
import type { BucketMode, ClientRequest } from "../../protocol/requests.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { CoordinatorEnv, LocalRow } from "./env.ts";
import { CoordinatorOperation, type AdmittedRequest } from "./operation.ts";
import { QuorumWrite } from "./quorum-write.ts";

/** A low estimate of the rate at which a healthy replica receives and stores a delta. */
const TRANSFER_BYTES_PER_MS = 16 * 1024;

export type NewDot = Actor & { readonly n: number };

type Put = Pick<ClientRequest, "key" | "value" | "ttlMs">;

export abstract class WriteOperation extends CoordinatorOperation {
  protected readonly quorumWrite: QuorumWrite;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    super(env, admitted);
    this.quorumWrite = new QuorumWrite(env, admitted);
  }

  /** Stores the write and starts `quorumWrite`, or returns the outcome if nothing is written. */
  protected abstract replicate(now: Instant): Outcome | undefined;
  /**
   * Called once W nodes have stored the write. Unless it responds or restarts the request, it is
   * called again for each further response, until the deadline.
   */
  protected abstract onQuorum(now: Instant, receipt: CoreReceipt): void;

  start(now: Instant): void {
    const rejection = this.replicate(now);
    if (this.isClosed) return;
    if (rejection !== undefined) {
      this.respond(now, rejection);
      return this.close(now);
    }
    this.awaitReplicas(now, now);
    this.#proceed(now);
  }

  /** Sets the time at which replicas that have not responded since `sentAt` get fallbacks. */
  protected awaitReplicas(now: Instant, sentAt: Instant): void {
    const fallbackAt = Math.min(sentAt + this.#fallbackDelayMs(sentAt), this.admitted.deadlineAt);
    this.env.deadlines.set(this.deadline, Math.max(now, fallbackAt));
  }

  override onWriteAck(now: Instant, replica: number): void {
    this.quorumWrite.onWriteAck(now, replica);
    this.#proceed(now);
  }

  override onRejected(now: Instant, replica: number, _reason: RejectReason): void {
    this.quorumWrite.onRejected(now, replica);
    this.#proceed(now);
  }

  onLost(now: Instant, replica: number): void {
    this.quorumWrite.onLost(now, replica);
    this.#proceed(now);
  }

  override hasFallback(node: NodeId): boolean {
    return this.quorumWrite.hasFallback(node);
  }

  override onHintAck(now: Instant, node: NodeId): void {
    this.quorumWrite.onHintAck(node);
    this.#proceed(now);
  }

  override onFallbackLost(now: Instant, node: NodeId): void {
    this.quorumWrite.onFallbackLost(now, node);
    this.#proceed(now);
  }

  onDeadline(now: Instant): void {
    const deadlineAt = this.hasResponded ? this.quorumWrite.lingersUntil : this.admitted.deadlineAt;
    if (now < deadlineAt) {
      const retryAt = this.hasResponded ? deadlineAt : now + this.#fallbackDelayMs(now);
      this.env.deadlines.set(this.deadline, Math.min(retryAt, deadlineAt));
      if (!this.hasResponded) this.quorumWrite.replaceUnresponsive(now);
      return this.#proceed(now);
    }
    this.quorumWrite.hintUnacknowledged(now);
    this.expire(now);
  }

  expire(now: Instant): void {
    if (!this.hasResponded) {
      this.#unknown(now, "too few replicas acknowledged the write before the timeout");
    }
    this.quorumWrite.hintCurrentRows(now);
    this.close(now);
  }

  override stopWaiting(now: Instant): void {
    if (!this.isClosed) this.quorumWrite.hintRemote(now);
    super.stopWaiting(now);
  }

  override get unacknowledged(): number {
    return this.quorumWrite.pending;
  }

  protected override abandonPending(now: Instant): void {
    this.quorumWrite.abandonPending(now);
  }

  /**
   * A replica needs longer for a large delta, and hints would then only multiply the work. The
   * extra wait leaves at least half of the remaining time to the fallbacks.
   */
  #fallbackDelayMs(now: Instant): number {
    const { fallbackDelayMs } = this.env.config;
    const transferMs = Math.floor(this.quorumWrite.bytes / TRANSFER_BYTES_PER_MS);
    const halfMs = (this.admitted.deadlineAt - now) / 2;
    return Math.max(fallbackDelayMs, Math.min(fallbackDelayMs + transferMs, halfMs));
  }

  /**
   * The time up to which expired values are replaced. It is the earlier of two readings, because a
   * clock that briefly ran ahead would make the put replace live values.
   */
  protected get wallMs(): number {
    return Math.min(this.env.wall.ms, this.admitted.request.wallMs);
  }

  protected checkReachable(): Failed | undefined {
    const needed = this.admitted.writeNeeded;
    const got = QuorumWrite.reachable(this.env, this.admitted);
    if (got >= needed) return undefined;
    const detail = "too few nodes are reachable; nothing was written";
    return failed("QUORUM_NOT_MET", detail, { needed, got });
  }

  /**
   * Tombstone GC may already be deleting the parts that a mutation would keep alive. This uses the
   * last reading, so that a clock that once ran ahead does not block the key.
   */
  protected checkNotExpiring(record: CausalRecord): Failed | undefined {
    if (!isDead(record, this.env.wall.lastReadingMs) || isDead(record, this.wallMs)) {
      return undefined;
    }
    const detail =
      `the key expired on node ${this.env.self} while the mutation was waiting; nothing was ` +
      "written, so retry it, and check the clocks of the nodes if this persists";
    return failed("OVERLOADED", detail, { retryAfterMs: 1 });
  }

  /** Loads a row of the request's partition. */
  protected loadRow(key: Key): LocalRow | Failed {
    const row = this.env.localReplica.load(this.admitted.rowId.partition, key);
    return row === DAMAGED ? damagedRow(this.env) : row;
  }

  /** Returns the delta that puts a value into a row under a new dot. */
  protected putDeltaOf(
    put: Put,
    row: LocalRow,
    context: CausalContext | undefined,
    time: HybridTime = nextTime(row.record, this.admitted.request.wallMs),
  ): CausalRecord | Failed {
    const { mode, wallMs } = this.admitted.request;
    const covered = withExpired(coveredBy(mode, row.record, context), row.record, this.wallMs);
    const next =
      this.#checkSiblingLimits(put, row.record, covered) ??
      nextDotOf(this.env, put.key, row, context);
    if ("kind" in next) return next;
    return valueDelta(put, wallMs, row.record, covered, next, time);
  }

  /**
   * Checks the number and size of the siblings that the put would leave. Replicas never reject a
   * write for these limits, so the coordinator has to.
   */
  #checkSiblingLimits(put: Put, current: CausalRecord, covered: CausalContext): Failed | undefined {
    const { siblingsMax, recordBytesMax } = this.env.config;
    const left = survivingSiblings(current, covered);
    const count = left.count + 1;
    const bytes = left.bytes + put.value.length;
    if (count <= siblingsMax && bytes <= recordBytesMax) return undefined;
    const [unit, got, setting, needed] =
      count > siblingsMax
        ? (["siblings", count, "request.siblingsMax", siblingsMax] as const)
        : (["bytes of siblings", bytes, "request.recordBytesMax", recordBytesMax] as const);
    return failed(
      "TOO_MANY_SIBLINGS",
      `the put would leave ${got} ${unit}, but ${setting} is ${needed}; read the key, ` +
        "merge its siblings, and put the result with the context",
      { needed, got, context: sealContext(this.env.secret, put.key, clientContextOf(current)) },
    );
  }

  #proceed(now: Instant): void {
    const { tracker } = this.quorumWrite;
    if (!this.hasResponded) {
      const lost =
        "too few replicas stored the write; the others disconnected or rejected it (for " +
        "example, because of a full disk)";
      if (tracker.isMet) this.onQuorum(now, this.receipt(tracker, tracker.acked, 1));
      else if (tracker.isImpossible) this.#unknown(now, lost);
    }
    if (this.hasResponded) this.linger(now, tracker.isComplete);
  }

  #unknown(now: Instant, detail: string): void {
    const { needed, got } = this.quorumWrite.tracker;
    this.respond(now, failed("OUTCOME_UNKNOWN", detail, { needed, got }));
  }
}

export function damagedRow({ self }: CoordinatorEnv): Failed {
  return failed("DAMAGED", `the copy of this key on the disk of node ${self} is corrupt`);
}

export function nextDotOf(
  env: CoordinatorEnv,
  key: Key,
  row: LocalRow,
  context: CausalContext | undefined,
): NewDot | Failed {
  const { localReplica, identity } = env;
  const next = localReplica.nextDot(key, row, context);
  if (next === undefined) return noVersion(env, localReplica.isBlockedByFullDisk(key));
  return { high: identity.high, low: identity.low, epoch: next.epoch, n: next.n };
}

export function noVersion({ self }: CoordinatorEnv, isDiskFull: boolean): Failed {
  const cause = isDiskFull
    ? "its disk or memory is full; free up space on it"
    : "it is waiting for its disk to reserve more version numbers (an epoch lease)";
  const detail = `node ${self} cannot assign a version to the write, because ${cause}`;
  return failed("OVERLOADED", detail, { retryAfterMs: 50 });
}

/** Returns the delta that replaces the covered dots of `current` with a value under a new dot. */
export function valueDelta(
  { value, ttlMs }: Put,
  wallMs: number,
  current: CausalRecord,
  covered: CausalContext,
  next: NewDot,
  time: HybridTime,
): CausalRecord {
  // Copied field by field, because a spread took a tenth of the coordinator's CPU time.
  const { high, low, epoch, n } = next;
  const kind = ttlMs === 0 ? REGISTER : EXPIRING;
  const payload =
    ttlMs === 0 ? registerPayload(time, value) : expiringPayload(time, wallMs + ttlMs, value);
  const dot = { high, low, epoch, n, kind, path: "", payload };
  if (!current.dots.some((each) => each.kind === COUNT)) return putDelta(covered, dot);
  const replaced = current.dots.filter((each) => contains(covered, each, each.n));
  return putDelta(covered, dot, resetsForOtherActors(current, replaced, next));
}

/** Returns the context that a put replaces, both in `current` and on other replicas. */
export function coveredBy(
  mode: BucketMode,
  current: CausalRecord,
  context: CausalContext | undefined,
): CausalContext {
  switch (mode) {
    case "overwrite":
      return context ?? current.context;
    case "lww":
      return context === undefined ? current.context : joinContexts(current.context, context);
    case "siblings":
    case "merge":
      return context ?? EMPTY_CONTEXT;
    case "cas":
      return unreachable(mode as never);
  }
}
