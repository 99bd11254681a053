import { EMPTY_BYTES } from "../base/bytes.ts";
import { createEntry, EMPTY_CONTEXT } from "../model/causality/context.ts";
import { TIME_ZERO } from "../model/causality/hybrid-time.ts";
import { deleteDelta, EXPIRING, putDelta, REGISTER } from "../model/causality/record.ts";
import { expiringPayload, registerPayload } from "../model/causality/register.ts";
import { encodeRow } from "./row.ts";

const ACTOR = { high: 1, low: 2, epoch: 1 };

/** Returns a row that expires in this second. 0 gives a tombstone, and Infinity no TTL. */
export function rowDueAt(second: number, value: Uint8Array = EMPTY_BYTES): Uint8Array {
  if (second === 0) return encodeRow(0, deleteDelta([createEntry(ACTOR, 1)])).slice();
  const content =
    second === Infinity
      ? { kind: REGISTER, payload: registerPayload(TIME_ZERO, value) }
      : { kind: EXPIRING, payload: expiringPayload(TIME_ZERO, second * 1_000, value) };
  return encodeRow(0, putDelta(EMPTY_CONTEXT, { ...ACTOR, n: 1, path: "", ...content })).slice();
}
