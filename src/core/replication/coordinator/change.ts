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
import type { Record } from "../../model/causality/record.ts";
import { decodeChange } from "../../model/crdt/change.ts";
import { changedBy } from "../../model/crdt/changed.ts";
import { type Outcome, type Receipt, failed } from "../../protocol/outcomes.ts";
import type { Desk, EncodedRecord, OwnRow } from "./desk.ts";
import type { Admitted, Operation } from "./operation.ts";
import { PutOperation } from "./put.ts";

export class ChangeOperation extends PutOperation {
  #before: Uint8Array;

  constructor(
    desk: Desk,
    admitted: Admitted,
    delta?: EncodedRecord,
    before: Uint8Array = EMPTY_BYTES,
  ) {
    super(desk, admitted, delta);
    this.#before = before;
  }

  protected override goingOn(admitted: Admitted, delta: EncodedRecord): Operation {
    return new ChangeOperation(this.desk, admitted, delta, this.#before);
  }

  override deltaOver(row: OwnRow): Record | Outcome {
    const change = decodeChange(this.admitted.request.value);
    if (change === undefined) return failed("INVALID_REQUEST", "the value is no change of parts");
    const next = this.nextDot(row);
    if ("kind" in next) return next;
    const changed = changedBy(row.record, change, { ...next, wallMs: this.wallMs });
    if ("code" in changed) return failed(changed.code, changed.detail);
    const { delta, before } = changed;
    this.#before = encodeRecord(before);
    if (delta.context.length === 0) return this.#unchanged(row.record);
    return this.#tooLarge(row.record, delta) ?? delta;
  }

  protected override answerStored(now: Instant, context: Uint8Array, receipt: Receipt): void {
    this.answerWith(now, { kind: "shown", parts: this.#before, context, receipt });
  }

  /** Nothing is written, so nobody else needs to hold anything. */
  #unchanged({ context }: Record): Outcome {
    const { desk, admitted } = this;
    const nobody = { needed: 0, answered: 0, held: 0, hinted: 0, siblings: 0 };
    return {
      kind: "shown",
      parts: this.#before,
      context: this.seal(context),
      receipt: { coordinator: desk.self, epoch: admitted.epoch, ...nobody },
    };
  }

  /** What removes parts is never refused: nothing else makes room. */
  #tooLarge(record: Record, delta: Record): Outcome | undefined {
    const { recordBytesMax } = this.desk.config;
    const isSmall = recordBytes(record) + recordBytes(delta) <= recordBytesMax;
    if (isSmall || delta.isTombstone) return undefined;
    const bytes = recordBytes(record.join(delta));
    if (bytes <= recordBytesMax) return undefined;
    const detail = `the key would have ${bytes} bytes, the limit is ${recordBytesMax}`;
    return failed("VALUE_TOO_LARGE", detail, { needed: recordBytesMax, got: bytes });
  }
}
