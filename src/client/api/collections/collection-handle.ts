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
import { encodeQuery, visibleParts } from "../../../core/model/crdt/query.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import {
  type BucketMode,
  type OperationKind,
  clientRequest,
  TTL_MS_MAX,
} from "../../../core/protocol/requests.ts";
import {
  type AnyOptions,
  type ChangeOptions,
  type GetOptions,
  checkOptions,
  readLevel,
  requestTimeoutMs,
  writeLevel,
} from "../../request/call-options.ts";
import { type SuccessOutcome, type CallScope, Call } from "../../request/call.ts";
import { GrammeError } from "../../request/gramme-error.ts";

export interface CollectionRef {
  readonly scope: CallScope;
  readonly mode: BucketMode;
  readonly key: Key;
  readonly shape: DataType;
}

/**
 * The node has already removed expired parts by its own clock, so the client must not check again.
 */
export const NO_EXPIRY_CHECK = 0;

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
    if (ttlMs !== undefined && !(Number.isInteger(ttlMs) && ttlMs > 0 && ttlMs <= TTL_MS_MAX)) {
      const problem = `ttlMs must be an integer from 1 to ${TTL_MS_MAX}, got ${ttlMs}`;
      throw new GrammeError("INVALID_ARGUMENT", problem);
    }
    const step =
      ttlMs === undefined
        ? ({ kind: "expire-at", untilMs: 0 } as const)
        : ({ kind: "expire-after", ms: ttlMs } as const);
    await this.mutate([step], options);
  }

  path(name: string): string {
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
    const { scope, mode, key } = this.#ref;
    const request = clientRequest({
      operation,
      key,
      value,
      mode,
      r: readLevel(options),
      w: writeLevel(options),
      pr: options.pr ?? "default",
      pw: options.pw ?? "default",
      session: options.session ?? false,
      timeoutMs: requestTimeoutMs(options),
    });
    return new Promise((resolve, reject) => {
      new Call(scope, request, options, { read: collectionRecord, resolve, reject }).start();
    });
  }
}

export function collectionRecord(done: SuccessOutcome): CausalRecord {
  const record = done.kind === "parts" ? decodeRecord(done.parts) : undefined;
  if (record === undefined) {
    throw new AssertionFailure(`expected collection parts, got outcome ${done.kind}`);
  }
  return record;
}
