/**
 * The interface of the code that runs the programs of transactions
 * (`core/protocol/transaction.ts`).
 */
import type { CommandCall } from "../../core/commands/command.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { Catalogue } from "../../core/model/buckets/catalogue.ts";
import { type Failed, failed, type ReplyOutcome } from "../../core/protocol/outcomes.ts";
import type {
  CallProgress,
  ListedKeys,
  ListQuery,
  ProgramEnd,
} from "../../core/protocol/transaction.ts";
import type { SubscriberCounts } from "./subscriber-counts.ts";

/** The store as one run of a program sees it. */
export interface ProgramStore {
  readonly valueBytesMax: number;
  readonly subscribers: SubscriberCounts;
  readonly catalogue: Catalogue;
  readonly partitionCount: number;
  /** See `Host.wallMs`. */
  wallMs(): number;
  /** Whether the node has stopped, so that the run is useless. */
  readonly isStopped: () => boolean;
  /** See `Node.call`. */
  call(key: Key, call: CommandCall, mayWrite: boolean): CallProgress<ReplyOutcome>;
  /** After a failure, the run must end. */
  list(query: ListQuery, mayWrite: boolean): ListedKeys | Failed;
  /** Reports a program that would fail if the bucket of this key were sharded. */
  onSeveralSlots(key: Key): void;
  /** Counts memory that the run keeps until it ends. After a failure, the run must end. */
  hold(bytes: number): Failed | undefined;
  /** Returns a promise while other runs hold too many large writes. Call it again afterward. */
  whenRoom(): Promise<void> | undefined;
}

export const RUN_EVICTED: Failed = failed(
  "OUT_OF_MEMORY",
  "the node's memory for requests and replies is exhausted, and this transaction held the most; " +
    "nothing was written",
);

export type ProgramRunner = (
  program: Uint8Array,
  store: ProgramStore,
) => Promise<ProgramEnd | Failed>;
