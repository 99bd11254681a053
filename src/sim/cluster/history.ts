/**
 * The history of a run as its clients saw it, with one entry per operation regardless of retries.
 * It is the only evidence that a black-box checker may use.
 *
 * `info` means that the operation may or may not take effect, at any time. `fail` means that it
 * provably had no effect. Every value in a run is unique, so a value identifies its write. Contexts
 * are exposed decoded, so that checkers can compare them with stored records.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { Instant } from "../../core/base/instant.ts";
import type { SipKey } from "../../core/base/hashes/siphash.ts";
import type { CausalContext } from "../../core/model/causality/context.ts";
import { openContext } from "../../core/model/causality/sealed-context.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { FailureCode, CoreReceipt } from "../../core/protocol/outcomes.ts";
import type { RangeQuery } from "../../core/protocol/range.ts";
import type { SimulatedBucket } from "./settings.ts";
import type { Level, OperationKind } from "../../core/protocol/requests.ts";

/** `open` is pending, `ok` succeeded, `fail` had no effect, and `info` has an unknown outcome. */
export type OperationStatus = "open" | "ok" | "fail" | "info";

/** One attempt of an operation. */
export interface RequestAttempt {
  /** The node that the attempt was sent to. */
  readonly node: NodeId;
  /** The start time in virtual milliseconds. */
  readonly at: number;
  /** The failure code, or undefined if the attempt has not failed. */
  failure: FailureCode | undefined;
  /** True if the node stopped before it responded. */
  wasDisconnected?: true;
  readonly isResent?: boolean;
}

/** One client operation, including all of its attempts. */
export interface HistoryEntry {
  /** The name of the client. */
  readonly client: string;
  /** The position of the operation in invocation order. */
  readonly sequence: number;
  /** The node that received the first attempt. */
  readonly node: NodeId;
  /** The region of that node and of all later attempts, in a cluster with regions. */
  readonly region?: string;
  /** All attempts, oldest first. */
  readonly attempts: readonly RequestAttempt[];
  /** The kind of operation. */
  readonly operation: OperationKind;
  /** The key, including its bucket. */
  readonly key: Key;
  /** The bucket that the client uses. */
  readonly bucket: SimulatedBucket;
  /** The requested read quorum. */
  readonly r: Level;
  /** The requested write quorum. */
  readonly w: Level;
  /** Whether the operation used session consistency. */
  readonly session: boolean;
  /** The TTL of a put, or 0 for no expiry. */
  readonly ttlMs: number;
  /** The value of a put as text. It is unique within the run. */
  readonly value: string | undefined;
  /** The decoded causal context that the request carried. */
  readonly inputContext: CausalContext | undefined;
  /** The values that a conditional write expects the key to have. It replaces exactly these. */
  readonly expectedValues?: readonly string[] | undefined;
  /** Whether a get may return a stale value, which only the check of a later write reveals. */
  readonly isUnconfirmed?: boolean;
  /** The items of the atomic batch that this write is one of. They share their attempts. */
  readonly batch?: readonly HistoryEntry[] | undefined;
  /** The bounds and limit of a range, whose prefix is `key`. */
  readonly range?: RangeQuery | undefined;
  /** The start time in virtual milliseconds. */
  readonly invokedAt: number;
  /** The end time, or undefined while the operation is open. */
  completedAt: number | undefined;
  /** The result of the operation so far. */
  status: OperationStatus;
  /** The failure code, if the operation did not succeed. */
  code: FailureCode | undefined;
  /** The values that a get returned, newest first. Empty if the key was not found. */
  returned: readonly string[] | undefined;
  /** The decoded context of the response. */
  context: CausalContext | undefined;
  /** The receipt of a successful operation. */
  receipt: CoreReceipt | undefined;
}

/**
 * The fields of a history entry that are known at invocation. Contexts are decoded lazily: most are
 * never inspected, and decoding all of them would take a fifth of the run time.
 */

interface Invocation {
  readonly client: string;
  readonly sequence: number;
  readonly node: NodeId;
  readonly region?: string;
  readonly operation: OperationKind;
  readonly key: Key;
  readonly bucket: SimulatedBucket;
  readonly r: Level;
  readonly w: Level;
  readonly session: boolean;
  readonly ttlMs: number;
  readonly value: string | undefined;
  readonly inputContext: Uint8Array | undefined;
  readonly invokedAt: Instant;
}

/** The limit on context entries when decoding. No run comes close to it. */
const ENTRIES_MAX = 4_096;

export class RecordedEntry implements HistoryEntry {
  readonly client: string;
  readonly sequence: number;
  readonly node: NodeId;
  readonly region: string;
  readonly operation: OperationKind;
  readonly key: Key;
  readonly bucket: SimulatedBucket;
  readonly r: Level;
  readonly w: Level;
  readonly session: boolean;
  readonly ttlMs: number;
  readonly value: string | undefined;
  readonly invokedAt: Instant;
  attempts: RequestAttempt[] = [];
  completedAt: Instant | undefined = undefined;
  status: OperationStatus = "open";
  code: FailureCode | undefined = undefined;
  returned: readonly string[] | undefined = undefined;
  receipt: CoreReceipt | undefined = undefined;
  expectedValues: readonly string[] | undefined = undefined;
  isUnconfirmed = false;
  range: RangeQuery | undefined = undefined;
  batch: readonly RecordedEntry[] | undefined = undefined;
  /** The context of the response, still sealed. */
  sealed: Uint8Array = EMPTY_BYTES;
  readonly #secret: SipKey;
  readonly #sealedInput: Uint8Array;
  #decodedInputContext: CausalContext | undefined = undefined;
  #decodedContext: CausalContext | undefined = undefined;

  constructor(secret: SipKey, invocation: Invocation) {
    this.client = invocation.client;
    this.sequence = invocation.sequence;
    this.node = invocation.node;
    this.region = invocation.region ?? "";
    this.operation = invocation.operation;
    this.key = invocation.key;
    this.bucket = invocation.bucket;
    this.r = invocation.r;
    this.w = invocation.w;
    this.session = invocation.session;
    this.ttlMs = invocation.ttlMs;
    this.value = invocation.value;
    this.invokedAt = invocation.invokedAt;
    this.#secret = secret;
    this.#sealedInput = invocation.inputContext ?? EMPTY_BYTES;
  }

  get inputContext(): CausalContext | undefined {
    return (this.#decodedInputContext ??= this.#unseal(this.#sealedInput));
  }

  get context(): CausalContext | undefined {
    return (this.#decodedContext ??= this.#unseal(this.sealed));
  }

  #unseal(sealed: Uint8Array): CausalContext | undefined {
    if (sealed.length === 0) return undefined;
    return openContext(this.#secret, this.key, sealed, ENTRIES_MAX);
  }
}
