/**
 * The state of a key as returned by a query, or by a mutation before it was applied. Commands build
 * their replies from it. This file also builds the query and mutation requests.
 */
import {
  collectionRecord,
  type Part,
  summaryOf,
} from "../../../client/api/collections/collection-handle.ts";
import type { SuccessOutcome } from "../../../client/request/call.ts";
import type { CausalRecord } from "../../../core/model/causality/record.ts";
import { partPath, type DataType } from "../../../core/model/crdt/data-type.ts";
import { encodeMutation, type MutationStep } from "../../../core/model/crdt/mutation.ts";
import {
  NO_EXPIRY_CHECK,
  encodeQuery,
  orderedParts,
  visibleParts,
} from "../../../core/model/crdt/query.ts";
import type { PartRange, Selection } from "../../../core/model/crdt/selection.ts";
import type { KeySummary } from "../../../core/model/crdt/summary.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type ClientRequest, clientRequest } from "../../../core/protocol/requests.ts";
import { siblingsOf } from "../../../core/model/causality/register.ts";

export type { Part };

export class KeySnapshot {
  /** The parts that the request named or selected. */
  readonly record: CausalRecord;
  readonly #done: SuccessOutcome;
  #summary: KeySummary | undefined = undefined;

  constructor(done: SuccessOutcome) {
    this.record = collectionRecord(done);
    this.#done = done;
  }

  get summary(): KeySummary {
    return (this.#summary ??= summaryOf(this.#done));
  }

  /** The key's data type, or undefined if the key does not exist. */
  get dataType(): DataType | undefined {
    return this.summary.dataType;
  }

  get text(): Uint8Array | undefined {
    return this.parts("text").get("");
  }

  parts(dataType: DataType): ReadonlyMap<string, Uint8Array> {
    return visibleParts(this.record, dataType, NO_EXPIRY_CHECK);
  }

  /** Returns the parts in the order of the range that selected them. */
  ordered(dataType: DataType, range: PartRange): readonly Part[] {
    return orderedParts(this.record, dataType, range);
  }

  /** Returns the concurrent values of a part, newest first. */
  siblings(dataType: DataType, name: string): readonly Uint8Array[] {
    return siblingsOf(this.record, NO_EXPIRY_CHECK, partPath(dataType, name)).map(
      ({ value }) => value,
    );
  }

  /** The expiry as a Unix time in milliseconds, or Infinity if the key does not expire. */
  get expiresAtMs(): number {
    return this.summary.expiresAtMs;
  }
}

/**
 * Builds a query for the named parts, or for the whole key. Of a large collection, the latter
 * returns one page and a version. It fails if the key has a type other than `dataType`.
 */
export function queryRequest(
  key: Key,
  dataType?: DataType,
  names?: readonly string[],
): ClientRequest {
  const paths = dataType && names?.map((name) => partPath(dataType, name));
  return clientRequest({ operation: "query", key, value: encodeQuery({ dataType, paths }) });
}

export function selectionRequest(
  key: Key,
  dataType: DataType | undefined,
  select: Selection,
): ClientRequest {
  return clientRequest({ operation: "query", key, value: encodeQuery({ dataType, select }) });
}

/** Builds a query for the type, size and expiry of any key. */
export function summaryRequest(key: Key): ClientRequest {
  return selectionRequest(key, undefined, { kind: "summary" });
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
