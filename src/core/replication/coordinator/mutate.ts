/**
 * A change of some parts of a key: a write like a put, whose delta is what the change makes of the
 * own row. Its answer shows what there was before, so that whoever asked can tell what it has done.
 *
 * Owners that take turns in coordinating count right, but each shows what it knows itself. So all
 * changes of a key go through its home while that is there (`coordinator.ts`).
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { encodeRecord, recordBytes } from "../../model/causality/record-codec.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import { applyMutation } from "../../model/crdt/apply-mutation.ts";
import { decodeMutation } from "../../model/crdt/mutation.ts";
import { type Outcome, type CoreReceipt, failed } from "../../protocol/outcomes.ts";
import type { CoordinatorEnv, EncodedRecord, LocalRow } from "./env.ts";
import { GetOperation } from "./get.ts";
import type { AdmittedRequest, CoordinatorOperation } from "./operation.ts";
import { PutOperation } from "./put.ts";

export class MutateOperation extends PutOperation {
  #before: Uint8Array;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    delta?: EncodedRecord,
    before: Uint8Array = EMPTY_BYTES,
  ) {
    super(env, admitted, delta);
    this.#before = before;
  }

  protected override resumeWith(
    admitted: AdmittedRequest,
    delta: EncodedRecord,
  ): CoordinatorOperation {
    return new MutateOperation(this.env, admitted, delta, this.#before);
  }

  override buildDelta(row: LocalRow): CausalRecord | Outcome {
    const mutation = decodeMutation(this.admitted.request.value);
    if (mutation === undefined) return failed("INVALID_REQUEST", "the value is no change of parts");
    const next = this.nextDot(row);
    if ("kind" in next) return next;
    const changed = applyMutation(row.record, mutation, { ...next, wallMs: this.wallMs });
    if ("code" in changed) return failed(changed.code, changed.detail);
    const { delta, before } = changed;
    this.#before = encodeRecord(before);
    if (delta.context.length === 0) return this.#unchanged(row.record);
    return this.#checkSize(row.record, delta) ?? delta;
  }

  protected override respondStored(now: Instant, context: Uint8Array, receipt: CoreReceipt): void {
    this.respond(now, { kind: "parts", parts: this.#before, context, receipt });
  }

  /** Nothing is written, so nobody else needs to hold anything. */
  #unchanged({ context }: CausalRecord): Outcome {
    const { env, admitted } = this;
    const zeroCounts = { needed: 0, answered: 0, stored: 0, hinted: 0, siblings: 0 };
    return {
      kind: "parts",
      parts: this.#before,
      context: this.seal(context),
      receipt: { coordinator: env.self, epoch: admitted.epoch, ...zeroCounts },
    };
  }

  /** What removes parts is never refused: nothing else makes room. */
  #checkSize(record: CausalRecord, delta: CausalRecord): Outcome | undefined {
    const { recordBytesMax } = this.env.config;
    const isSmall = recordBytes(record) + recordBytes(delta) <= recordBytesMax;
    if (isSmall || delta.isTombstone) return undefined;
    const bytes = recordBytes(record.join(delta));
    if (bytes <= recordBytesMax) return undefined;
    const detail = `the key would have ${bytes} bytes, the limit is ${recordBytesMax}`;
    return failed("VALUE_TOO_LARGE", detail, { needed: recordBytesMax, got: bytes });
  }
}

/**
 * What comes before a change that depends on what there is: as a deletion, it reads R owners first.
 * To trust the own row alone would leave standing what this node happened to miss.
 *
 *     gathering ──R owners answered──▶ the own row has what they have ──▶ the change begins
 *
 * Who adds, or sets a part whatever it was, needs none of that.
 */

export class MutationRead extends GetOperation {
  #isRead = false;

  static isNeeded({ request }: AdmittedRequest): boolean {
    const steps = decodeMutation(request.value)?.steps ?? [];
    return steps.some((step) => {
      return step.kind !== "add" && (step.kind !== "put" || step.when !== "always");
    });
  }

  protected override onQuorum(now: Instant): void {
    const { env, admitted } = this;
    const record = this.quorumRead.merged();
    env.localReplica.repair(admitted.rowId, { record, bytes: encodeRecord(record) });
    this.#isRead = true;
    env.restart(now, admitted.id);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    return this.#isRead ? new MutateOperation(this.env, admitted) : undefined;
  }
}
