/**
 * What every operation of a coordinator has at hand, and the narrow interfaces that the coordinator
 * needs of its neighbours. It imports neither the replica nor the membership: `node.ts` introduces
 * them to each other.
 */
import type { DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { RatioBudget } from "../../base/ratio-budget.ts";
import type { SipKey } from "../../base/siphash.ts";
import type { WallTime } from "../../base/wall-time.ts";
import type { CasEnvelope } from "../../consensus/cas/messages.ts";
import type { CausalContext } from "../../model/causality/context.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Fallbacks } from "../../model/ring/fallbacks.ts";
import type { NodeConfig } from "../../protocol/config.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { ReplicationMessage, RejectReason } from "../../protocol/messages.ts";
import type { DAMAGED } from "../../storage/engine.ts";

export interface Liveness {
  isConnected(node: NodeId): boolean;
  /** Its disk is slow: it coordinates, and stands in, where nobody else can. */
  isDegraded(node: NodeId): boolean;
  /** It has answered since it last left a request that was all its own, or a probe, unanswered. */
  isResponsive(node: NodeId): boolean;
  /** And its disk is not slow. */
  isHealthy(node: NodeId): boolean;
  /** Expected wait for an answer; the lower, the sooner asked. */
  cost(node: NodeId): number;
  onRequestSent(node: NodeId): void;
  onResponse(node: NodeId, elapsedMs: number): void;
  /** It was there at this time, or later: it has answered what it was sent then. */
  onConfirmed(node: NodeId, at: Instant): void;
  /** Whether it is known to have been there at this time, or later. */
  isConfirmedSince(node: NodeId, at: Instant): boolean;
  /** Nobody waits for it any longer. */
  onAbandoned(node: NodeId, elapsedMs: number): void;
  /** It has answered after all, too late for anybody. */
  onLateResponse(node: NodeId): void;
  /** It was asked to stand in, or whether it is there, and nothing was heard of it. */
  onUnresponsive(node: NodeId): void;
  /** As `onGivenUp`, and it had all the time that there was. */
  onTimeout(node: NodeId, elapsedMs: number): void;
  /** As `onAnswered`, for a question to an owner about what it holds. */
  onRead(node: NodeId, elapsedMs: number): void;
  /** Within this time 95 of 100 such questions are answered; Infinity when nobody knows. */
  p95Ms(node: NodeId): number;
}

/** What this node keeps for owners that cannot be reached. */
export interface LocalHints {
  storeLocalHint(now: Instant, key: Key, target: NodeId, record: Uint8Array): void;
}

/** As `register/operation.ts` and `cas/task.ts` say it. */
export interface RegisterTaskResult {
  readonly outcome:
    | { readonly kind: "changed"; readonly value: Uint8Array | undefined }
    | { readonly kind: "kept"; readonly value: Uint8Array | undefined }
    | { readonly kind: "unavailable"; readonly needed: number; readonly got: number }
    | { readonly kind: "unknown"; readonly since: number };
  readonly counter: number;
  readonly voters: readonly NodeId[];
}

/** The registers of `cas` buckets. */
export interface LocalRegisters {
  newOperationId(): number;
  hasValue(partition: number, key: Key): boolean;
  submit(
    now: Instant,
    task: RowId & {
      readonly deadlineAt: Instant;
      readonly operation:
        | {
            readonly id: number;
            readonly since?: number;
            readonly change: (current: Uint8Array | undefined) => Uint8Array | undefined | "keep";
          }
        | undefined;
      readonly done: (now: Instant, result: RegisterTaskResult) => void;
    },
  ): void;
}

export interface LocalRow {
  readonly reservedEpoch: number;
  readonly record: CausalRecord;
}

export interface RowId {
  readonly partition: number;
  readonly key: Key;
}

/** A record and its encoding, made once and used for the row, the digest and the wire. */
export interface EncodedRecord {
  readonly record: CausalRecord;
  readonly bytes: Uint8Array;
}

/** The owner's part of this very node. */
export interface LocalReplica {
  load(partition: number, key: Key): LocalRow | typeof DAMAGED;
  recordBytes(partition: number, key: Key): Uint8Array | undefined | typeof DAMAGED;
  nextDot(
    key: Key,
    row: LocalRow,
    context: CausalContext | undefined,
  ): { readonly epoch: number; readonly n: number } | undefined;
  storeLocal(
    rowId: RowId,
    row: LocalRow,
    delta: CausalRecord,
    waiter: { readonly to: NodeId; readonly id: number },
  ): Uint8Array;
  apply(
    rowId: RowId,
    incoming: EncodedRecord,
    waiter: { readonly to: NodeId; readonly id: number },
  ): RejectReason | undefined;
  repair(rowId: RowId, incoming: EncodedRecord): boolean;
}

/** A request that was admitted: since when, until when, and how large. */
export interface RequestSpan {
  readonly startedAt: Instant;
  readonly deadlineAt: Instant;
  readonly bytes: number;
}

export interface CoordinatorEnv {
  readonly self: NodeId;
  /** This node's half of an actor; the other half is the epoch of the dot. */
  readonly identity: { readonly high: number; readonly low: number };
  readonly config: NodeConfig;
  readonly secret: SipKey;
  readonly effects: Effects<ReplicationMessage | CasEnvelope>;
  readonly liveness: Liveness;
  readonly localReplica: LocalReplica;
  readonly hints: LocalHints;
  readonly registers: LocalRegisters;
  readonly fallbacks: Fallbacks;
  readonly deadlines: DeadlineWheel;
  /** What reads may ask beyond what they need. */
  readonly hedges: RatioBudget;
  /** This node has so much to do that it asks nobody twice. */
  readonly isBusy: boolean;
  layout(): Layout;
  /** What has expired is gone for this node. */
  readonly wall: WallTime;
  /** So many answered operations still wait for late owners that further ones do not. */
  readonly hasTooManyOpen: boolean;
  /** The key has other owners than when it came, and nothing was done yet. */
  restart(now: Instant, id: number): void;
  /** No other owner takes this request, and none was given it: this node, which is one, does it. */
  runLocally(now: Instant, id: number): void;
  /** The operation is over: nothing will be waited for any more. */
  close(id: number): void;
  /** The operation has answered: it no longer counts as in flight. */
  onResponded(now: Instant, request: RequestSpan): void;
  /** Whether there is time to mend an owner that a read has found behind. */
  mayRepair(now: Instant): boolean;
  /** Others may go by a later layout than this node does. */
  mayBeBehind(now: Instant): boolean;
}
