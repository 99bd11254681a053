/**
 * The state of a key as returned by a query, or by a mutation before it was applied. Commands build
 * their replies from it. This file also builds the query and mutation requests.
 */
import { answerOf } from "../../../client/api/collections/collection-handle.ts";
import { type Part, type KeySummary, valuesOf } from "../../../core/model/crdt/answer.ts";
import type { SuccessOutcome } from "../../../client/request/call.ts";
import { partPath, type DataType } from "../../../core/model/crdt/data-type.ts";
import { encodeMutation, type MutationStep } from "../../../core/model/crdt/mutation.ts";
import { encodeQuery } from "../../../core/model/crdt/query.ts";
import type { Selection } from "../../../core/model/crdt/selection.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type ClientRequest, clientRequest } from "../../../core/protocol/requests.ts";

export class KeySnapshot {
  readonly summary: KeySummary;
  /** The parts that the request selected or popped, in that order, and then those that it named. */
  readonly ordered: readonly Part[];

  constructor(done: SuccessOutcome) {
    const { parts, summary } = answerOf(done);
    this.summary = summary;
    this.ordered = parts;
  }

  /** The key's data type, or undefined if the key does not exist. */
  get dataType(): DataType | undefined {
    return this.summary.dataType;
  }

  get text(): Uint8Array | undefined {
    return this.dataType === "text" ? this.ordered[0]?.[1] : undefined;
  }

  /** Returns the parts by name, or none if the key has another type. */
  parts(dataType: DataType): ReadonlyMap<string, Uint8Array> {
    const parts = new Map<string, Uint8Array>();
    if (dataType === this.dataType) {
      for (const [name, value] of this.ordered) parts.set(name, value);
    }
    return parts;
  }

  /** Returns the concurrent values of a part, newest first. */
  siblings(name: string): readonly Uint8Array[] {
    return valuesOf(this.ordered.find(([each]) => each === name));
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
