/**
 * What the clients of a run saw, one record an operation, however often it was tried: the only
 * evidence a black-box checker may use.
 *
 * `info` means that the operation may or may not have had an effect, for ever. `fail` is used only
 * when it provably had none. Every value written in a run is unique, so a value names its write.
 * Contexts are kept opened: a checker compares what was claimed with what was stored.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { Instant } from "../../core/base/instant.ts";
import type { SipKey } from "../../core/base/siphash.ts";
import type { CausalContext } from "../../core/model/causality/context.ts";
import { openContext } from "../../core/model/causality/sealed-context.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import {
  type CasOptions,
  decodeCasOptions,
  type Version,
  decodeVersion,
} from "../../core/protocol/cas-options.ts";
import type { FailureCode, CoreReceipt } from "../../core/protocol/outcomes.ts";
import type { BucketMode, Level, OperationKind } from "../../core/protocol/requests.ts";

export type OperationStatus = "open" | "ok" | "fail" | "info";

/** One request of an operation. */
export interface RequestAttempt {
  readonly node: NodeId;
  readonly at: number;
  /** How it failed; undefined while it has not. */
  failure: FailureCode | undefined;
  /** Its node stopped before it had answered. */
  wasDisconnected?: true;
}

export interface HistoryEntry {
  readonly client: string;
  /** Position in the run: entries are numbered in order of invocation. */
  readonly sequence: number;
  /** The node that was asked first. */
  readonly node: NodeId;
  /** In the order in which they were made. */
  readonly attempts: readonly RequestAttempt[];
  readonly operation: OperationKind;
  readonly key: Key;
  readonly mode: BucketMode;
  readonly r: Level;
  readonly w: Level;
  readonly session: boolean;
  /** For how long a put was to live; 0 for ever. */
  readonly ttlMs: number;
  /** The value of a put, as text; unique in the run. */
  readonly value: string | undefined;
  /** The causal context that the operation carried, opened. */
  readonly inputContext: CausalContext | undefined;
  /** What an operation on a `cas` bucket demanded; there are no contexts then. */
  readonly casOptions?: CasOptions | undefined;
  /** What the answer of a `cas` bucket says to be there now. */
  readonly version?: Version | undefined;
  /** Virtual milliseconds of the run. */
  readonly invokedAt: number;
  completedAt: number | undefined;
  status: OperationStatus;
  code: FailureCode | undefined;
  /** Values a get returned, newest first; empty for not found. */
  returned: readonly string[] | undefined;
  /** The context that the answer carried, opened. */
  context: CausalContext | undefined;
  receipt: CoreReceipt | undefined;
}

/**
 * How often it may have been carried out: once for each try that has not provably been without
 * effect. Above 1 a write may be stored again at any later time, also when it was acknowledged.
 */
export function executionsMax({ attempts }: HistoryEntry): number {
  let count = 0;
  for (const { failure } of attempts) {
    if (failure === undefined || failure === "OUTCOME_UNKNOWN") count++;
  }
  return count;
}

/**
 * A line of the history as the clients keep it. Contexts stay sealed until somebody asks: most runs
 * are never looked at that closely, and to open every context would be a fifth of the work.
 */

interface Invocation {
  readonly client: string;
  readonly sequence: number;
  readonly node: NodeId;
  readonly operation: OperationKind;
  readonly key: Key;
  readonly mode: BucketMode;
  readonly r: Level;
  readonly w: Level;
  readonly session: boolean;
  readonly ttlMs: number;
  readonly value: string | undefined;
  readonly inputContext: Uint8Array | undefined;
  readonly invokedAt: Instant;
}

/** Nothing in a run comes near. */
const ENTRIES_MAX = 4_096;

export class RecordedEntry implements HistoryEntry {
  readonly client: string;
  readonly sequence: number;
  readonly node: NodeId;
  readonly operation: OperationKind;
  readonly key: Key;
  readonly mode: BucketMode;
  readonly r: Level;
  readonly w: Level;
  readonly session: boolean;
  readonly ttlMs: number;
  readonly value: string | undefined;
  readonly invokedAt: Instant;
  readonly attempts: RequestAttempt[] = [];
  completedAt: Instant | undefined = undefined;
  status: OperationStatus = "open";
  code: FailureCode | undefined = undefined;
  returned: readonly string[] | undefined = undefined;
  receipt: CoreReceipt | undefined = undefined;
  /** The context of the answer, as it came. */
  sealed: Uint8Array = EMPTY_BYTES;
  readonly #secret: SipKey;
  readonly #sealedInput: Uint8Array;
  #decodedInputContext: CausalContext | undefined = undefined;
  #decodedContext: CausalContext | undefined = undefined;

  constructor(secret: SipKey, invocation: Invocation) {
    this.client = invocation.client;
    this.sequence = invocation.sequence;
    this.node = invocation.node;
    this.operation = invocation.operation;
    this.key = invocation.key;
    this.mode = invocation.mode;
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

  get casOptions(): CasOptions | undefined {
    return this.mode === "cas" ? decodeCasOptions(this.#sealedInput) : undefined;
  }

  get version(): Version | undefined {
    return this.mode === "cas" ? decodeVersion(this.sealed) : undefined;
  }

  get context(): CausalContext | undefined {
    return (this.#decodedContext ??= this.#unseal(this.sealed));
  }

  #unseal(sealed: Uint8Array): CausalContext | undefined {
    if (sealed.length === 0) return undefined;
    return openContext(this.#secret, this.key, sealed, ENTRIES_MAX);
  }
}
