/**
 * The rows of transactions across partitions (`cross-partition/home.ts`).
 *
 *     intent     the deltas of a prepared scope:  attempt · decision key · count × (key · delta)
 *     decision   the last attempt that has committed with this row:  attempt · count × scope
 *
 * Both are plain values in a bucket that no client can use. Their keys have a hash tag that puts
 * them into the partition of their scope.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { crc16Preimage } from "../base/hashes/crc16.ts";
import { blob, key, list, struct, varint, type WireField } from "../codec/schema.ts";
import { isReserved, TRANSACTIONS_BUCKET } from "../model/buckets/catalogue.ts";
import { decodeRecord, encodeRecord } from "../model/causality/record-codec.ts";
import { CausalRecord } from "../model/causality/record.ts";
import { registerPayload, registerTime, registerValue } from "../model/causality/register.ts";
import { bucketOf, type Key } from "../model/keys/key.ts";
import { slotOfScope } from "../model/ring/scope.ts";
import { type Partitioner, SLOT_COUNT } from "../model/ring/slot.ts";
import { type Attempt, SCOPE } from "./cross-partition.ts";
import type { RowDelta } from "./messages.ts";

export interface Intent extends Attempt {
  readonly rows: readonly RowDelta[];
}

export interface Decision {
  readonly attempt: number;
  /** The scopes of the participants. */
  readonly scopes: readonly number[];
}

const INTENT = struct<Intent>({
  attempt: varint,
  decisionKey: key,
  rows: list(varint, struct<RowDelta>({ key, delta: blob })),
});
const DECISION = struct<Decision>({ attempt: varint, scopes: list(varint, SCOPE) });

export function encodeIntent(intent: Intent): Uint8Array {
  return encode(INTENT, intent);
}

/** Returns undefined if the bytes are empty or malformed. The deltas are views. */
export function decodeIntent(bytes: Uint8Array): Intent | undefined {
  return decode(INTENT, bytes);
}

export function encodeDecision(decision: Decision): Uint8Array {
  return encode(DECISION, decision);
}

/** Returns undefined if the bytes are empty or malformed. */
export function decodeDecision(bytes: Uint8Array): Decision | undefined {
  return decode(DECISION, bytes);
}

function encode<T>(field: WireField<T>, value: T): Uint8Array {
  const writer = new ByteWriter();
  field.write(writer, value);
  return writer.finish();
}

function decode<T>(field: WireField<T>, bytes: Uint8Array): T | undefined {
  const reader = new ByteReader(bytes);
  const value = field.read(reader);
  return reader.finished ? value : undefined;
}

export const INTENT_PREFIX: string = `${TRANSACTIONS_BUCKET}/intent:`;
export const DECISION_PREFIX: string = `${TRANSACTIONS_BUCKET}/decision:`;

export function intentKeyOf(partitioner: Partitioner, scope: number): Key {
  return `${INTENT_PREFIX}${scope}${hashTagOf(slotOfScope(partitioner, scope))}` as Key;
}

export function decisionKeyOf(partitioner: Partitioner, partition: number, index: number): Key {
  return `${DECISION_PREFIX}${index}${hashTagOf(partitioner.firstSlotOf(partition))}` as Key;
}

/**
 * Returns the rows that a backup of one bucket needs: its own, the decisions, and the intents
 * without the deltas of other buckets. An intent without deltas still replaces the one before it.
 */
export function rowsForBackupOf<Row extends { readonly key: Key; readonly record: Uint8Array }>(
  bucket: string,
  rows: readonly Row[],
): readonly Row[] {
  return rows
    .filter((row) => bucketOf(row.key) === bucket || isReserved(row.key))
    .map((row) => {
      const record = row.key.startsWith(INTENT_PREFIX) ? decodeRecord(row.record) : undefined;
      if (record === undefined) return row;
      const dots = record.dots.map((dot) => {
        const intent = decodeIntent(registerValue(dot));
        const own = intent?.rows.filter((each) => bucketOf(each.key) === bucket) ?? [];
        const value = intent === undefined ? EMPTY_BYTES : encodeIntent({ ...intent, rows: own });
        return { ...dot, payload: registerPayload(registerTime(dot.payload), value) };
      });
      return { ...row, record: encodeRecord(new CausalRecord(record.context, dots)) };
    });
}

/** Four checksums belong to each slot. A brace would end the tag early. */
function hashTagOf(slot: number): string {
  for (let crc = slot; ; crc += SLOT_COUNT) {
    const tag = crc16Preimage(crc);
    if (!tag.includes("}")) return `{${tag}}`;
  }
}
