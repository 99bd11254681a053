/**
 * What a look at a key has shown, or a change before it changed anything: what commands on hashes,
 * sets and numbers make their replies of.
 */
import {
  NO_EXPIRY_CHECK,
  collectionRecord,
} from "../../../client/api/collections/collection-handle.ts";
import type { SuccessOutcome } from "../../../client/request/call.ts";
import { CausalRecord } from "../../../core/model/causality/record.ts";
import { partPath, type DataType, dataTypeOf } from "../../../core/model/crdt/data-type.ts";
import { encodeMutation, type MutationStep } from "../../../core/model/crdt/mutation.ts";
import { encodeQuery, effectiveExpiryOf, visibleParts } from "../../../core/model/crdt/query.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type ClientRequest, clientRequest } from "../../../core/protocol/requests.ts";
import { isClaimed } from "./list-positions.ts";

export class KeySnapshot {
  readonly record: CausalRecord;

  constructor(result: SuccessOutcome | CausalRecord) {
    const record = result instanceof CausalRecord ? result : collectionRecord(result);
    this.record = record;
  }

  /** Nothing when there is no such key. */
  get shape(): DataType | undefined {
    return dataTypeOf(this.record, NO_EXPIRY_CHECK);
  }

  get text(): Uint8Array | undefined {
    return this.parts("text").get("");
  }

  /** Names, as binary strings, with their values. */
  parts(shape: DataType): ReadonlyMap<string, Uint8Array> {
    const parts = visibleParts(this.record, shape, NO_EXPIRY_CHECK);
    if (shape !== "list") return parts;
    const wallMs = Date.now();
    return new Map([...parts].filter(([position]) => !isClaimed(position, wallMs)));
  }

  /** Of a list, with those that are claimed: they may come back. */
  get allElements(): ReadonlyMap<string, Uint8Array> {
    return visibleParts(this.record, "list", NO_EXPIRY_CHECK);
  }

  /** When the key is gone, in wall milliseconds; Infinity when it stays. */
  get expiresAtMs(): number {
    return effectiveExpiryOf(this.record, NO_EXPIRY_CHECK);
  }
}

/** Of the named parts, or of all. What holds another shape is refused. */
export function queryRequest(key: Key, shape?: DataType, names?: readonly string[]): ClientRequest {
  const paths = shape && names?.map((name) => partPath(shape, name));
  return clientRequest({ operation: "query", key, value: encodeQuery({ dataType: shape, paths }) });
}

export function mutationRequest(
  key: Key,
  shape: DataType | undefined,
  steps: readonly MutationStep[],
): ClientRequest {
  return clientRequest({
    operation: "mutate",
    key,
    value: encodeMutation({ dataType: shape, steps }),
  });
}
