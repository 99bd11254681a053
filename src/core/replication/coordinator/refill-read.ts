/**
 * The read that precedes a write while the coordinator is refilling. The write's delta covers only
 * the dots in the local row, so with an empty row it would leave the old value or key TTL in place.
 *
 *     reading ──R replicas responded, or no more will──▶ merge into the local row ──▶ write
 *
 * Writes must stay available, so this read does not need its quorum. It waits for slow replicas
 * until `fallbackDelayMs`, or for half of the spare time if none has responded by then.
 */
import type { Instant } from "../../base/instant.ts";
import { encodeRecord } from "../../model/causality/record-codec.ts";
import { DAMAGED } from "../../storage/engine.ts";
import { GetOperation } from "./get.ts";
import { MutateOperation } from "./mutate.ts";
import type { AdmittedRequest, CoordinatorOperation } from "./operation.ts";
import { PutOperation } from "./put.ts";

export class RefillRead extends GetOperation {
  #speculateAt: Instant = 0;
  #giveUpAt: Instant = 0;
  #isRead = false;

  /** Whether the write replaces the dots in the local row, and not only those of its context. */
  static isNeeded({ request: { operation, mode }, context }: AdmittedRequest): boolean {
    if (operation === "mutate" || mode === "lww") return true;
    return mode === "overwrite" && context === undefined;
  }

  override start(now: Instant): void {
    const { fallbackDelayMs } = this.env.config;
    const leftMs = this.admitted.deadlineAt - now;
    // The write must keep enough time to try a fallback.
    const spareMs = leftMs > fallbackDelayMs ? leftMs - fallbackDelayMs : leftMs;
    this.#giveUpAt = now + spareMs / 2;
    this.#speculateAt = Math.min(now + fallbackDelayMs, this.#giveUpAt);
    this.quorumRead.start(now);
    this.proceed(now);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    if (!this.#isRead) return undefined;
    return admitted.request.operation === "mutate"
      ? new MutateOperation(this.env, admitted)
      : new PutOperation(this.env, admitted);
  }

  protected override onSpeculationDue(now: Instant): void {
    if (this.quorumRead.tracker.got === 0 && now < this.#giveUpAt) this.quorumRead.speculate(now);
    this.proceed(now);
  }

  protected override proceed(now: Instant): void {
    if (this.hasResponded) return this.close(now);
    const { env, admitted, quorumRead } = this;
    const { isMet, got } = quorumRead.tracker;
    const isWaiting = admitted.replicas.some((_, replica) => quorumRead.isAwaited(replica));
    const wakeAt = got > 0 || now < this.#speculateAt ? this.#speculateAt : this.#giveUpAt;
    if (!isMet && isWaiting && now < wakeAt) return env.deadlines.set(this.deadline, wakeAt);
    const { rowId } = admitted;
    // A damaged row must not be replaced with the result of an incomplete read.
    if (isMet || env.localReplica.load(rowId.partition, rowId.key) !== DAMAGED) {
      const record = quorumRead.merged();
      env.localReplica.repair(rowId, { record, bytes: encodeRecord(record) });
    }
    this.onMerged(now);
  }

  /** Called once the responses are merged into the local row. */
  protected onMerged(now: Instant): void {
    this.#isRead = true;
    this.env.restart(now, this.admitted.id);
  }
}
