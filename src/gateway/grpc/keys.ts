/** Converts the `key` and `tuple` fields of gRPC messages to and from the client library's keys. */
import { GrammeError } from "../../client/request/gramme-error.ts";
import { isTupleKey, type TupleKey, type UserKey } from "../../client/request/user-key.ts";
import type { KeyPart } from "./generated/gramme/v1/kv_pb.ts";

export interface ProtoKey {
  readonly key?: Uint8Array;
  readonly tuple?: Pick<KeyPart, "kind">[];
}

export function keyFrom(key: Uint8Array, tuple: readonly KeyPart[]): UserKey {
  if (tuple.length === 0) return key;
  if (key.length === 0) return tupleFrom(tuple)!;
  throw new GrammeError("INVALID_ARGUMENT", "key and tuple are both set", { remedy: "Omit one" });
}

/** Returns undefined if neither field is set. */
export function prefixFrom(request: {
  readonly prefix: Uint8Array;
  readonly tuplePrefix: readonly KeyPart[];
}): UserKey | undefined {
  const { prefix, tuplePrefix } = request;
  if (prefix.length === 0) return tupleFrom(tuplePrefix);
  if (tuplePrefix.length === 0) return prefix;
  const remedy = "Set only one";
  throw new GrammeError("INVALID_ARGUMENT", "prefix and tuple_prefix are both set", { remedy });
}

/** Returns undefined if the field is not set. */
export function tupleFrom(parts: readonly KeyPart[]): TupleKey | undefined {
  if (parts.length === 0) return undefined;
  return parts.map(({ kind }, index) => {
    if (kind.case !== undefined) return kind.value;
    const problem = `part ${index + 1} of the tuple must set text, number or binary`;
    throw new GrammeError("INVALID_ARGUMENT", problem);
  });
}

export function keyFields(key: UserKey): ProtoKey {
  if (isTupleKey(key)) return { tuple: key.map((part) => ({ kind: kindOf(part) })) };
  return { key: typeof key === "string" ? Buffer.from(key) : key };
}

function kindOf(value: TupleKey[number]): KeyPart["kind"] {
  if (typeof value === "string") return { case: "text", value };
  return typeof value === "number" ? { case: "number", value } : { case: "binary", value };
}
