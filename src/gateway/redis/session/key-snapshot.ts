/**
 * The state of a key as returned by a query, or by a mutation before it was applied. Commands build
 * their replies from it. This file also builds the query and mutation requests.
 */
import { collectionRecord } from "../../../client/api/collections/collection-handle.ts";
import type { SuccessOutcome } from "../../../client/request/call.ts";
import { CausalRecord } from "../../../core/model/causality/record.ts";
import { partPath, type DataType, dataTypeOf } from "../../../core/model/crdt/data-type.ts";
import { encodeMutation, type MutationStep } from "../../../core/model/crdt/mutation.ts";
import {
  NO_EXPIRY_CHECK,
  encodeQuery,
  effectiveExpiryOf,
  visibleParts,
} from "../../../core/model/crdt/query.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type ClientRequest, clientRequest } from "../../../core/protocol/requests.ts";
import { isClaimed } from "../../../core/model/crdt/list-positions.ts";

export class KeySnapshot {
  readonly record: CausalRecord;

  constructor(result: SuccessOutcome | CausalRecord) {
    const record = result instanceof CausalRecord ? result : collectionRecord(result);
    this.record = record;
  }

  /** The key's data type, or undefined if the key does not exist. */
  get dataType(): DataType | undefined {
    return dataTypeOf(this.record, NO_EXPIRY_CHECK);
  }

  get text(): Uint8Array | undefined {
    return this.parts("text").get("");
  }

  /**
   * Maps part names, as binary strings, to their values. It omits list elements that a command such
   * as LMOVE has claimed in order to move them to another list (see list-positions.ts).
   */
  parts(dataType: DataType): ReadonlyMap<string, Uint8Array> {
    const parts = visibleParts(this.record, dataType, NO_EXPIRY_CHECK);
    if (dataType !== "list") return parts;
    const wallMs = Date.now();
    return new Map([...parts].filter(([position]) => !isClaimed(position, wallMs)));
  }

  /** All list elements, including those being moved, which reappear if the move fails. */
  get allElements(): ReadonlyMap<string, Uint8Array> {
    return visibleParts(this.record, "list", NO_EXPIRY_CHECK);
  }

  /** The expiry as a Unix time in milliseconds, or Infinity if the key does not expire. */
  get expiresAtMs(): number {
    return effectiveExpiryOf(this.record, NO_EXPIRY_CHECK);
  }
}

/**
 * Builds a query for the named parts, or for all parts. It fails if the key has a type other than
 * `dataType`.
 */
export function queryRequest(
  key: Key,
  dataType?: DataType,
  names?: readonly string[],
): ClientRequest {
  const paths = dataType && names?.map((name) => partPath(dataType, name));
  return clientRequest({ operation: "query", key, value: encodeQuery({ dataType, paths }) });
}

export function mutationRequest(
  key: Key,
  dataType: DataType | undefined,
  steps: readonly MutationStep[],
): ClientRequest {
  return clientRequest({
    operation: "mutate",
    key,
    value: encodeMutation({ dataType, steps }),
  });
}
