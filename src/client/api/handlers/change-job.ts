/** The key and the value of the job that stands for a change. */
import { createHash } from "node:crypto";
import { utf8Encode } from "../../../core/base/utf8.ts";
import type { KeyChange } from "../../../core/feed/key-changes.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { slotOf } from "../../../core/model/ring/slot.ts";
import { encodePart } from "../../../core/model/keys/tuple.ts";
import { type Codec, textOf } from "../../request/codec.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { tupleFromJson, type TupleJson, tupleToJson } from "../../request/tuple-json.ts";
import { isTupleKey, toFullKey, toUserKey, type TupleKey } from "../../request/user-key.ts";
import { type ChangeOfKey, type EncodedChange, toChange } from "../change.ts";
import {
  bytesOfPayload,
  type Payload,
  payloadOf,
  RESERVED_PART,
} from "../../../core/commands/job-record.ts";
import { JobError } from "../queues/job-error.ts";
import { checkValueSize } from "../queues/job-writes.ts";

/** A change with its encoded values, because the bucket's codec may be what rejects them. */
export interface FedChange extends Pick<ChangeOfKey, "isSnapshot" | "position"> {
  readonly encoded: EncodedChange;
}

/** A worker makes a job with the kind `gap` or `too-large` a dead letter, as its codec fails. */
export interface StoredChange extends Payload, Partial<Omit<FedChange, "encoded">> {
  readonly kind: KeyChange["kind"] | "gap" | "too-large";
  readonly key?: TupleJson | TupleJson[number];
  readonly expiresMs?: number | null | undefined;
  readonly parts?: readonly (readonly [name: string, value: Payload | null])[];
}

/** This leaves room in a job's key for its ID, and for the other parts of a marker's key. */
const PARTS_BYTES_MAX = 900;

export function digestOf(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 24);
}

/** The smallest number that hashes to each slot, among those that have been tried. */
const slotTags = { numbers: new Map<number, number>(), tried: 0 };

/** Returns a hash tag that has the slot of the key, and is the same for all keys of that slot. */
export function slotTagOf(key: Key): string {
  const [slot, { numbers }] = [slotOf(key), slotTags];
  for (; !numbers.has(slot); slotTags.tried++) {
    const found = slotOf(`b/${slotTags.tried}` as Key);
    if (!numbers.has(found)) numbers.set(found, slotTags.tried);
  }
  return `{${numbers.get(slot)}}`;
}

/** Returns the parts with which the key of a job starts. They have the slot of the change's key. */
export function jobPartsOf(key: Key): TupleKey {
  const userKey = toUserKey(key);
  const parts = isTupleKey(userKey) ? userKey : [userKey];
  const encoded = parts.map(encodePart);
  if (encoded.join("").length <= PARTS_BYTES_MAX && parts[1] !== RESERVED_PART) return parts;
  if (encoded[0]!.length <= PARTS_BYTES_MAX) return [parts[0]!];
  return [slotTagOf(key) + digestOf(encoded[0]!)];
}

/** Without `withValues`, it has only the key of the change. */
export function storedOf({ encoded, ...context }: FedChange, withValues: boolean): StoredChange {
  const { read: _, ...change } = encoded;
  const userKey = toUserKey(change.key);
  const key = isTupleKey(userKey) ? tupleToJson(userKey) : tupleToJson([userKey])[0]!;
  if (!withValues) return { kind: "too-large", key };
  if (change.kind === "removal") return { ...change, key, ...context };
  const expiresMs = change.expiresMs === Infinity ? null : change.expiresMs;
  if (change.kind === "value") {
    const { siblings, ...rest } = change;
    return {
      ...rest,
      key,
      ...payloadOf(checkValueSize(siblings[0]!.value, change.key)),
      expiresMs,
      ...context,
    };
  }
  const parts = [...change.parts].map(([name, value]) => {
    return [
      name,
      value === undefined ? null : payloadOf(checkValueSize(value, change.key)),
    ] as const;
  });
  return { ...change, key, parts, expiresMs, ...context };
}

/** No other worker could decode such a job, so it becomes a dead letter at once. */
function permanent(cause: GrammeError): JobError {
  return new JobError(cause.message, { permanent: true, cause });
}

/** Returns the codec of a consumer's queue. It decodes a `StoredChange` to a `HandledChange`. */
export function changeCodec(bucket: string, codec: Codec<unknown>): Codec<unknown, unknown> {
  const decode = (bytes: Uint8Array): unknown => {
    const stored = JSON.parse(textOf(bytes)) as StoredChange;
    if (stored.kind === "gap") {
      const problem = `the journal of ${bucket} lost changes before the consumer could read them`;
      const remedy = "Read the keys that you depend on again, and discard this dead letter";
      throw permanent(new GrammeError("CODEC_FAILED", problem, { remedy }));
    }
    const isTuple = Array.isArray(stored.key);
    const parts = tupleFromJson(isTuple ? stored.key : [stored.key]);
    const key = toFullKey(bucket, isTuple ? parts : (parts[0] as string | Uint8Array));
    if (stored.kind === "too-large") {
      const remedy = "Read its key, and discard this dead letter";
      const problem = "the change is too large for a job";
      throw permanent(new GrammeError("VALUE_TOO_LARGE", problem, { remedy, key }));
    }
    const encoded = {
      ...stored,
      key,
      expiresMs: stored.expiresMs === null ? Infinity : stored.expiresMs,
      siblings: [{ value: bytesOfPayload(stored) }],
      parts: new Map(
        stored.parts?.map(([name, of]) => [name, of ? bytesOfPayload(of) : undefined]),
      ),
    } as unknown as KeyChange;
    const { isSnapshot = false, position } = stored;
    const context = { isSnapshot, position, endsWrite: true, cursor: () => "" };
    const whole = toChange(encoded, context, { codec, merge: undefined });
    // Copying a change or a member reads its values, which throws if the codec rejects one.
    const { cursor: _, endsWrite: __, ...change } = whole as ChangeOfKey;
    if (whole.type === "collection") for (const member of whole.members) Object.values(member);
    return change;
  };
  return { name: "change", encode: (stored) => utf8Encode(JSON.stringify(stored)), decode };
}
