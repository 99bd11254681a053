/**
 * The two requests on which counters, maps and sets are built: a query of some parts of a key, and
 * a mutation of them. A part is one field or member.
 */
import { AssertionFailure } from "../../../core/base/assert.ts";
import { fromBinary, toBinary } from "../../../core/base/utf8.ts";
import { decodeRecord } from "../../../core/model/causality/record-codec.ts";
import type { CausalRecord } from "../../../core/model/causality/record.ts";
import { partPath, type DataType } from "../../../core/model/crdt/data-type.ts";
import { type MutationStep, encodeMutation } from "../../../core/model/crdt/mutation.ts";
import { encodeQuery, NO_EXPIRY_CHECK, visibleParts } from "../../../core/model/crdt/query.ts";
import { impliedSummary, type KeySummary } from "../../../core/model/crdt/summary.ts";
import type { OperationKind } from "../../../core/protocol/requests.ts";
import {
  type AnyOptions,
  type ChangeOptions,
  type GetOptions,
  checkOptions,
  checkTtl,
  invalidOption,
} from "../../request/call-options.ts";
import type { SuccessOutcome } from "../../request/call.ts";
import { type KeyRef, sendRequest } from "../key-request.ts";

export interface CollectionRef extends KeyRef {
  readonly shape: DataType;
}

export class CollectionHandle {
  readonly #ref: CollectionRef;

  constructor(ref: CollectionRef) {
    this.#ref = ref;
  }

  /** Returns the names and values of the requested parts that exist, or of all parts. */
  async query(
    options: GetOptions | undefined,
    names?: readonly string[],
  ): Promise<ReadonlyMap<string, Uint8Array>> {
    const { shape: dataType } = this.#ref;
    const paths = names?.map((name) => this.path(name));
    const checked = checkOptions("get", options);
    return this.#visible(await this.#send("query", encodeQuery({ dataType, paths }), checked));
  }

  /** Applies the steps and returns the previous values of the parts that they name. */
  async mutate(
    steps: readonly MutationStep[],
    options: ChangeOptions | undefined,
  ): Promise<ReadonlyMap<string, Uint8Array>> {
    const { shape: dataType } = this.#ref;
    const checked = checkOptions("mutate", options);
    return this.#visible(await this.#send("mutate", encodeMutation({ dataType, steps }), checked));
  }

  /** Sets the collection's TTL, or removes it if undefined. It has no effect on a missing key. */
  async expire(ttlMs: number | undefined, options: ChangeOptions | undefined): Promise<void> {
    await this.mutate([expiryStep(ttlMs ?? Infinity)], options);
  }

  path(name: string): string {
    if (typeof name !== "string") throw invalidOption("a member or field name", "a string", name);
    return partPath(this.#ref.shape, toBinary(name));
  }

  #visible(record: CausalRecord): ReadonlyMap<string, Uint8Array> {
    const visible = new Map<string, Uint8Array>();
    for (const [name, value] of visibleParts(record, this.#ref.shape, NO_EXPIRY_CHECK)) {
      visible.set(fromBinary(name), value);
    }
    return visible;
  }

  #send(operation: OperationKind, value: Uint8Array, options: AnyOptions): Promise<CausalRecord> {
    return requestParts(this.#ref, operation, value, options);
  }
}

/** Returns the step that sets the TTL of a key, or removes it for Infinity. */
export function expiryStep(ttlMs: number): MutationStep {
  if (ttlMs === Infinity) return { kind: "expire-at", untilMs: 0 };
  checkTtl(ttlMs);
  return { kind: "expire-after", ms: ttlMs };
}

/** Sends an encoded query or mutation, and returns the parts in the response. */
export function requestParts(
  ref: KeyRef,
  operation: OperationKind,
  value: Uint8Array,
  options: AnyOptions,
): Promise<CausalRecord> {
  return sendRequest(ref, { operation, value }, options, collectionRecord);
}

/** Returns the facts about the whole key that a response to a query or a mutation carries. */
export function summaryOf(done: SuccessOutcome): KeySummary {
  const summary = done.kind === "parts" ? done.summary : undefined;
  return summary ?? impliedSummary(collectionRecord(done));
}

export function collectionRecord(done: SuccessOutcome): CausalRecord {
  const record = done.kind === "parts" ? decodeRecord(done.parts) : undefined;
  if (record === undefined) {
    throw new AssertionFailure(`expected collection parts, got outcome ${done.kind}`);
  }
  return record;
}
