/**
 * Coordinates a put.
 *
 *     ──too few nodes reachable──▶ QUORUM_NOT_MET, nothing is stored anywhere
 *     ──dot minted──▶ writing ──W nodes stored it──▶ responded: stored ──last response──▶ closed
 *                         ├─ too few nodes can still store it ──▶ OUTCOME_UNKNOWN
 *                         └─ deadline ──▶ OUTCOME_UNKNOWN
 *
 * Once the delta is sent, the write may become visible at any later time, so reporting a definite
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
import {
  type Dot,
  type CausalRecord,
  EXPIRING,
  putDelta,
  REGISTER,
} from "../../model/causality/record.ts";
import {
  expiringPayload,
  nextTime,
  registerPayload,
  survivingSiblings,
  withExpired,
} from "../../model/causality/register.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RejectReason } from "../../protocol/messages.ts";
import { type Failed, type Outcome, type CoreReceipt, failed } from "../../protocol/outcomes.ts";
import type { BucketMode } from "../../protocol/requests.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { CoordinatorEnv, EncodedRecord, LocalRow } from "./env.ts";
import { CoordinatorOperation, type AdmittedRequest } from "./operation.ts";
import { QuorumWrite } from "./quorum-write.ts";

/** A low estimate of the rate at which a healthy replica receives and stores a delta. */
const TRANSFER_BYTES_PER_MS = 16 * 1024;

export class PutOperation extends CoordinatorOperation {
  readonly #quorumWrite: QuorumWrite;
  /**
   * The new dot and the context that it covers, once the dot is minted (assigned to this write).
   */
  #delta: EncodedRecord | undefined;

  /** `delta` is set when continuing a put that started under an earlier layout. */
  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, delta?: EncodedRecord) {
    super(env, admitted);
    this.#quorumWrite = new QuorumWrite(env, admitted);
    this.#delta = delta;
  }

  start(now: Instant): void {
    const rejection =
      this.#delta === undefined ? this.#mintAndReplicate(now) : this.#resumeWrite(now, this.#delta);
    if (rejection !== undefined) {
      this.respond(now, rejection);
      return this.close(now);
    }
    const { deadlineAt } = this.admitted;
    const fallbackAt = now + this.#fallbackDelayMs(now);
    this.env.deadlines.set(this.deadline, Math.min(fallbackAt, deadlineAt));
    this.#proceed(now);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    const delta = this.#delta;
    return delta === undefined ? undefined : this.resumeWith(admitted, delta);
  }

  protected resumeWith(admitted: AdmittedRequest, delta: EncodedRecord): CoordinatorOperation {
    return new PutOperation(this.env, admitted, delta);
  }

  override onWriteAck(now: Instant, replica: number): void {
    this.#quorumWrite.onWriteAck(now, replica);
    this.#proceed(now);
  }

  override onRejected(now: Instant, replica: number, _reason: RejectReason): void {
    this.#quorumWrite.onRejected(now, replica);
    this.#proceed(now);
  }

  onLost(now: Instant, replica: number): void {
    this.#quorumWrite.onLost(now, replica);
    this.#proceed(now);
  }

  override hasFallback(node: NodeId): boolean {
    return this.#quorumWrite.hasFallback(node);
  }

  override onHintAck(now: Instant, node: NodeId): void {
    this.#quorumWrite.onHintAck(node);
    this.#proceed(now);
  }

  override onFallbackLost(now: Instant, node: NodeId): void {
    this.#quorumWrite.onFallbackLost(now, node);
    this.#proceed(now);
  }

  onDeadline(now: Instant): void {
    const { deadlineAt } = this.admitted;
    if (now < deadlineAt) {
      const retryAt = this.hasResponded ? deadlineAt : now + this.#fallbackDelayMs(now);
      this.env.deadlines.set(this.deadline, Math.min(retryAt, deadlineAt));
      if (!this.hasResponded) this.#quorumWrite.replaceUnresponsive(now);
      return this.#proceed(now);
    }
    this.#quorumWrite.hintUnacknowledged(now);
    this.expire(now);
  }

  expire(now: Instant): void {
    if (!this.hasResponded) {
      this.#unknown(now, "too few replicas acknowledged the write before the timeout");
    }
    this.close(now);
  }

  protected override abandonPending(now: Instant): void {
    this.#quorumWrite.abandonPending(now);
  }

  /**
   * A replica needs longer for a large delta, and hints would then only multiply the work. The
   * extra wait leaves at least half of the remaining time to the fallbacks.
   */
  #fallbackDelayMs(now: Instant): number {
    const { fallbackDelayMs } = this.env.config;
    const transferMs = Math.floor(this.#delta!.bytes.length / TRANSFER_BYTES_PER_MS);
    const halfMs = (this.admitted.deadlineAt - now) / 2;
    return Math.max(fallbackDelayMs, Math.min(fallbackDelayMs + transferMs, halfMs));
  }

  #mintAndReplicate(now: Instant): Outcome | undefined {
    const { env, admitted } = this;
    const { rowId, writeNeeded } = admitted;
    const reachable = QuorumWrite.reachable(env, admitted);
    if (reachable < writeNeeded) {
      const counts = { needed: writeNeeded, got: reachable };
      return failed("QUORUM_NOT_MET", "too few nodes are reachable; nothing was written", counts);
    }
    const row = env.localReplica.load(rowId.partition, rowId.key);
    if (row === DAMAGED) {
      return failed("DAMAGED", `the copy of this key on the disk of node ${env.self} is corrupt`);
    }
    const delta = this.buildDelta(row);
    if ("kind" in delta) return delta;
    for (const { high, low, epoch, n } of delta.dots) {
      env.effects.emit({ kind: "dot-minted", key: rowId.key, high, low, epoch, n });
    }
    const waiter = { to: env.self, id: admitted.id };
    const bytes = env.localReplica.storeLocal(rowId, row, delta, waiter);
    this.#delta = { record: delta, bytes };
    this.#quorumWrite.start(now, bytes);
    return undefined;
  }

  /** Returns the delta to apply to the local row, or the outcome if nothing is to be written. */
  buildDelta(row: LocalRow): CausalRecord | Outcome {
    const { request, context } = this.admitted;
    const covered = withExpired(
      coveredBy(request.mode, row.record, context),
      row.record,
      this.wallMs,
    );
    const rejection = this.#checkSiblingLimits(row.record, covered);
    if (rejection !== undefined) return rejection;
    const next = this.nextDot(row);
    if ("kind" in next) return next;
    const replaced = row.record.dots.filter((dot) => contains(covered, dot, dot.n));
    // Copied field by field, because a spread took a tenth of the coordinator's CPU time.
    const { high, low, epoch, n } = next;
    const { kind, payload } = this.#dotPayload(row);
    return putDelta(
      covered,
      { high, low, epoch, n, kind, path: "", payload },
      resetsForOtherActors(row.record, replaced, next),
    );
  }

  /**
   * The time up to which expired values are replaced. It is the earlier of two readings, because a
   * clock that briefly ran ahead would make the put replace live values.
   */
  protected get wallMs(): number {
    return Math.min(this.env.wall.ms, this.admitted.request.wallMs);
  }

  protected nextDot(row: LocalRow): (Actor & { readonly n: number }) | Failed {
    const { env, admitted } = this;
    const next = env.localReplica.nextDot(admitted.rowId.key, row, admitted.context);
    const { high, low } = env.identity;
    if (next !== undefined) return { high, low, epoch: next.epoch, n: next.n };
    const cause = env.localReplica.isBlockedByFullDisk(admitted.rowId.key)
      ? "its disk or memory is full; free up space on it"
      : "it is waiting for its disk to reserve more version numbers (an epoch lease)";
    const detail = `node ${env.self} cannot assign a version to the write, because ${cause}`;
    return failed("OVERLOADED", detail, { retryAfterMs: 50 });
  }

  protected respondStored(now: Instant, context: Uint8Array, receipt: CoreReceipt): void {
    this.respond(now, { kind: "stored", context, receipt });
  }

  /** Resends the delta without checking limits, because replicas may already have its dot. */
  #resumeWrite(now: Instant, delta: EncodedRecord): undefined {
    this.#quorumWrite.storeLocal(delta);
    this.#quorumWrite.start(now, delta.bytes);
  }

  #dotPayload({ record }: LocalRow): Pick<Dot, "kind" | "payload"> {
    const { value, ttlMs, wallMs } = this.admitted.request;
    const time = nextTime(record, wallMs);
    if (ttlMs === 0) return { kind: REGISTER, payload: registerPayload(time, value) };
    return { kind: EXPIRING, payload: expiringPayload(time, wallMs + ttlMs, value) };
  }

  /**
   * Checks the number and size of the siblings that the put would leave. Replicas never reject a
   * write for these limits, so the coordinator has to.
   */
  #checkSiblingLimits(current: CausalRecord, covered: CausalContext): Outcome | undefined {
    const { siblingsMax, recordBytesMax } = this.env.config;
    const left = survivingSiblings(current, covered);
    const count = left.count + 1;
    const bytes = left.bytes + this.admitted.request.value.length;
    if (count <= siblingsMax && bytes <= recordBytesMax) return undefined;
    const [unit, got, setting, needed] =
      count > siblingsMax
        ? (["siblings", count, "request.siblingsMax", siblingsMax] as const)
        : (["bytes of siblings", bytes, "request.recordBytesMax", recordBytesMax] as const);
    return failed(
      "TOO_MANY_SIBLINGS",
      `the put would leave ${got} ${unit}, but ${setting} is ${needed}; read the key, ` +
        "merge its siblings, and put the result with the context",
      { needed, got, context: this.seal(current.context) },
    );
  }

  #proceed(now: Instant): void {
    const { tracker } = this.#quorumWrite;
    if (!this.hasResponded) {
      const lost =
        "too few replicas stored the write; the others disconnected or rejected it (for " +
        "example, because of a full disk)";
      if (tracker.isMet) this.#succeed(now);
      else if (tracker.isImpossible) this.#unknown(now, lost);
    }
    if (this.hasResponded) this.linger(now, tracker.isComplete);
  }

  #succeed(now: Instant): void {
    const { tracker } = this.#quorumWrite;
    const context = this.seal(this.#delta!.record.context);
    this.respondStored(now, context, this.receipt(tracker, tracker.acked, 1));
  }

  #unknown(now: Instant, detail: string): void {
    const { needed, got } = this.#quorumWrite.tracker;
    this.respond(now, failed("OUTCOME_UNKNOWN", detail, { needed, got }));
  }
}

/** Returns the context that a put replaces, both in `current` and on other replicas. */
function coveredBy(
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
