/**
 * Coordinates a put. It assigns a dot to the value, stores the delta in the local row and
 * replicates it; see `write.ts`.
 */
import type { Instant } from "../../base/instant.ts";
import { contains } from "../../model/causality/context.ts";
import { type CausalRecord, MARKER } from "../../model/causality/record.ts";
import { withExpired } from "../../model/causality/register.ts";
import { hasMarker } from "../../model/crdt/data-type.ts";
import type { Failed, Outcome, CoreReceipt } from "../../protocol/outcomes.ts";
import type { CoordinatorEnv, EncodedRecord, LocalRow } from "./env.ts";
import { type AdmittedRequest, contextFor, type CoordinatorOperation } from "./operation.ts";
import { type NewDot, WriteOperation, coveredBy, nextDotOf } from "./write.ts";

/** Whether a put would cover the marker of a large collection, and so must clear its chunks. */
export function replacesCollection(
  { request, context }: AdmittedRequest,
  header: CausalRecord,
  wallMs: number,
): boolean {
  const covered = withExpired(coveredBy(request.mode, header, context), header, wallMs);
  return header.dots.some((dot) => dot.kind === MARKER && contains(covered, dot, dot.n));
}

export class PutOperation extends WriteOperation {
  /**
   * The new dot and the context that it covers, once the dot is minted (assigned to this write).
   */
  #delta: EncodedRecord | undefined;

  /** `delta` is set if the put started in the fast path or under an earlier layout. */
  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, delta?: EncodedRecord) {
    super(env, admitted);
    this.#delta = delta;
  }

  protected replicate(now: Instant): Outcome | undefined {
    return this.#delta === undefined
      ? this.#mintAndReplicate(now)
      : this.#resumeWrite(now, this.#delta);
  }

  /** Continues a put that the fast path has stored and sent to all replicas. */
  resume(now: Instant, acked: number, relays: number, hasResponded: boolean): void {
    if (hasResponded) this.markResponded();
    this.quorumWrite.resume(this.#delta!.bytes, acked, relays);
    this.awaitReplicas(now, this.admitted.startedAt);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    const delta = this.#delta;
    return delta === undefined ? undefined : this.resumeWith(admitted, delta);
  }

  protected resumeWith(admitted: AdmittedRequest, delta: EncodedRecord): CoordinatorOperation {
    return new PutOperation(this.env, admitted, delta);
  }

  #mintAndReplicate(now: Instant): Outcome | undefined {
    const { env, admitted } = this;
    const { rowId } = admitted;
    const row = this.checkReachable() ?? this.loadRow(rowId.key);
    if ("kind" in row) return row;
    if (hasMarker(row.record) && this.concernsChunks(row.record)) {
      env.restartAsCollection(now, admitted.id);
      return undefined;
    }
    const delta = this.buildDelta(row);
    if ("kind" in delta) return delta;
    for (const { high, low, epoch, n } of delta.dots) {
      env.effects.emit({ kind: "dot-minted", key: rowId.key, high, low, epoch, n });
    }
    const waiter = { to: env.self, id: admitted.id };
    const bytes = env.localReplica.storeLocal(rowId, row, delta, waiter);
    this.#delta = { record: delta, bytes };
    this.quorumWrite.start(now, bytes);
    return undefined;
  }

  /** Whether this write cannot be applied to the header of a large collection alone. */
  protected concernsChunks(header: CausalRecord): boolean {
    return replacesCollection(this.admitted, header, this.wallMs);
  }

  /** Returns the delta to apply to the local row, or the outcome if nothing is to be written. */
  buildDelta(row: LocalRow): CausalRecord | Outcome {
    const { request, context } = this.admitted;
    return this.putDeltaOf(request, row, context);
  }

  protected nextDot(row: LocalRow): NewDot | Failed {
    return nextDotOf(this.env, this.admitted.rowId.key, row, this.admitted.context);
  }

  protected onQuorum(now: Instant, receipt: CoreReceipt): void {
    const context = contextFor(this.env, this.admitted.request, this.#delta!.record.context);
    this.respondStored(now, context, receipt);
  }

  protected respondStored(now: Instant, context: Uint8Array, receipt: CoreReceipt): void {
    this.respond(now, { kind: "stored", context, receipt });
  }

  /** Resends the delta without checking limits, because replicas may already have its dot. */
  #resumeWrite(now: Instant, delta: EncodedRecord): undefined {
    this.quorumWrite.storeLocal(delta);
    this.quorumWrite.start(now, delta.bytes);
  }
}
