/**
 * The plan of a put, and of a delete with a context. Unlike a mutation, these replace versions of a
 * key: each delta covers a causal context. `coveredBy` says which one.
 *
 * Under the rule `newest`, a put without a context replaces all earlier values, although its
 * coordinator may have missed one. It reads nothing first. Instead, a replica that keeps other data
 * beside the new value says so in its acknowledgment. The put then reads a quorum, and commits a
 * second time before it responds. With strict quorums, every acknowledged value is on one of the
 * replicas that acknowledge the put, so none survives to show again when the new one expires.
 *
 * The second commit usually writes the value again, under a new dot. Its time is only just after
 * those that it replaces, so that a put which has followed the first commit still ranks first. It
 * cannot just remove the missed values, because two concurrent puts would then remove each other.
 * Removing only the older ones is not enough: the new dot also tells a concurrent put, which has
 * missed the first one, that it has nothing left to replace. `#resolveConflict` has the exceptions.
 */
import type { Instant } from "../base/instant.ts";
import { compareActors } from "../model/causality/actor.ts";
import {
  EMPTY_CONTEXT,
  type CausalContext,
  contains,
  joinContexts,
} from "../model/causality/context.ts";
import { decodeCount, resetsFor, resetsForOtherActors } from "../model/causality/counter.ts";
import { compareTimes, type HybridTime } from "../model/causality/hybrid-time.ts";
import {
  CausalRecord,
  compareDots,
  COUNT,
  deleteDelta,
  type Dot,
  EMPTY_RECORD,
  EXPIRING,
  MARKER,
  putDelta,
  REGISTER,
} from "../model/causality/record.ts";
import {
  expiringPayload,
  isDead,
  isValue,
  keyExpiryOf,
  nextTime,
  registerPayload,
  registerTime,
  survivingSiblings,
  withExpired,
} from "../model/causality/register.ts";
import { sealContext } from "../model/causality/sealed-context.ts";
import { clientContextOf } from "../model/crdt/client-context.ts";
import { hasMarker } from "../model/crdt/data-type.ts";
import type { Key } from "../model/keys/key.ts";
import { type AtomicItem } from "../protocol/atomic-batch.ts";
import { type CoreReceipt, type Failed, failed, type Outcome } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import { damagedRow, nextDotOf, type NewDot } from "./local-rows.ts";
import { CommandPlan } from "./command-plan.ts";
import { type AdmittedRequest, contextFor } from "../quorum/operation.ts";
import { type Reads, NO_READS } from "./prepare.ts";
import type { PreparedRow } from "./prepared-key.ts";
import {
  type PlannedWrite,
  checkExpiryConfirmed,
  planTimeOf,
  writeTimeOf,
  type Commit,
  type Plan,
} from "./plan.ts";
import { versionOfDots } from "../model/crdt/key-version.ts";
import type { BucketRules } from "../model/buckets/catalogue.ts";

export interface ValueItem extends Omit<AtomicItem, "context"> {
  readonly context: CausalContext | undefined;
}

export type Put = Pick<ClientRequest, "key" | "value" | "ttlMs">;

/** The first commit of a put, which a replica has acknowledged with a conflict. */
interface Conflict {
  readonly delta: CausalRecord;
  /**
   * It covers every write that was acknowledged before the put began, and that the put has missed.
   */
  seen: CausalContext;
  waitsLeft: number;
}

/**
 * The number of reads for which a put waits for a later one to replace the data that both missed.
 */
const WAITS_MAX = 3;

export class ValuePlan implements Plan {
  readonly #item: ValueItem;
  /** Set if the request covers the marker of a large collection, and so must clear its chunks. */
  #clearing: Plan | undefined = undefined;
  #hasRead = false;
  #conflict: Conflict | undefined = undefined;

  constructor({ request: { operation, key, value, ttlMs }, context }: AdmittedRequest) {
    this.#item = { operation: operation === "put" ? "put" : "delete", key, value, ttlMs, context };
  }

  reads(now: Instant, write: PlannedWrite): Reads {
    if (this.#clearing !== undefined) return this.#clearing.reads(now, write);
    const { env, admitted } = write;
    const item = this.#item;
    const row = write.keys.row(item.key);
    if (row !== DAMAGED && clearsChunks(write, item, row.record)) {
      return this.#mustForward(write) ? NO_READS : { keys: [item.key], needsQuorum: true };
    }
    if (this.#conflict !== undefined) {
      // Only a read quorum is sure to have the data that the first commit has failed to replace. A
      // sloppy quorum may miss such data in any case, so it goes on while W nodes are reachable.
      const { writeNeeded, writePrimaries } = admitted;
      return { keys: [item.key], needsQuorum: writeNeeded > 1 && writePrimaries === writeNeeded };
    }
    const isExpired = row !== DAMAGED && isPutOnExpired(write, item, row.record);
    this.#hasRead ||=
      isOverwrite(admitted.rules, item) && env.isRefilling(admitted.rowId.partition);
    // A put of the Redis port waits for a script that holds its key. Other puts never wait.
    this.#hasRead ||= admitted.request.isOrdered && write.keys.isHeld(item.key);
    // A put needs its row, which a read repairs. A forwarder tries another replica instead.
    this.#hasRead ||= row === DAMAGED && item.operation === "put" && !admitted.request.forwarded;
    if (!isExpired && !this.#hasRead) return NO_READS;
    return { keys: [item.key], needsQuorum: isExpired };
  }

  writes(): readonly Key[] {
    return [this.#item.key];
  }

  run(now: Instant, write: PlannedWrite): Commit | Outcome | undefined {
    const { env, admitted, keys } = write;
    if (this.#clearing !== undefined) return this.#clearing.run(now, write);
    const item = this.#item;
    // The read quorum can lack the first commit if the local disk has rejected it.
    if (this.#conflict !== undefined) {
      keys.onCommitted([{ key: item.key, delta: this.#conflict.delta, isMinted: true }]);
    }
    const row = keys.row(item.key);
    if (item.operation === "put" && row === DAMAGED) return damagedRow(env);
    // A former replica still stores every write during the move, so it can complete its own put.
    const holders = this.#conflict === undefined ? admitted.replicas : admitted.writeReplicas;
    if (!holders.includes(env.self)) return failed("NOT_OWNER", "the key has moved");
    const record = row === DAMAGED ? EMPTY_RECORD : row.record;
    const resolved = this.#conflict && this.#resolveConflict(write, this.#conflict, record);
    if (resolved !== undefined) return resolved;
    if (clearsChunks(write, item, record)) {
      if (!this.#mustForward(write)) {
        return (this.#clearing = new CommandPlan(admitted)).run(now, write);
      }
      env.restart(now, admitted.id, { needsIndex: true });
      return undefined;
    }
    if (row === DAMAGED || item.operation === "delete") return planDelete(write, item, record);
    const delta = putDeltaOf(write, item, row, nextTime(record, writeTimeOf(env, admitted)));
    if ("kind" in delta) return delta;
    return this.commitOf(env, admitted, delta);
  }

  /** Returns the commit of the put, which runs the plan again after a conflict. */
  commitOf(env: CoordinatorEnv, { request, rules }: AdmittedRequest, delta: CausalRecord): Commit {
    const isFinal = this.#conflict !== undefined || !isOverwrite(rules, this.#item);
    return {
      kind: "commit",
      changes: [{ key: request.key, delta, isMinted: true }],
      onQuorum: (receipt, { conflict }) => {
        if (isFinal || conflict === undefined) return storedOutcome(env, request, delta, receipt);
        this.onConflict(delta, conflict);
        return "again";
      },
    };
  }

  /** Makes the next run plan the second commit. `delta` is the first one. */
  onConflict(delta: CausalRecord, seen: CausalContext): void {
    this.#conflict = { delta, seen, waitsLeft: WAITS_MAX };
  }

  end(now: Instant, outcome: Outcome | undefined): void {
    this.#clearing?.end?.(now, outcome);
  }

  /**
   * Plans the second commit if it need not or must not write the value again. `record` has the data
   * of a read quorum, joined with the first commit.
   *
   * If another write has followed the first commit, writing again would undo it, so the put only
   * removes the missed values that are older than one which stays. That rule always keeps the
   * newest value. It does not reach a value from a faster clock, a counter or a collection. The put
   * then writes again after all, which is allowed because it has not responded. But if this node
   * has replaced it with a later value, the two may be a pipeline, whose order must hold. The later
   * put has missed the same data, so this one waits for it. It writes again only if that data
   * stays, as it does if the later write was no overwrite.
   */
  #resolveConflict(
    write: PlannedWrite,
    conflict: Conflict,
    record: CausalRecord,
  ): Commit | undefined {
    const { env, admitted } = write;
    // A replica could not tell what the put has missed, so that may be anything in the quorum.
    if (conflict.seen.length === 0) conflict.seen = record.context;
    const own = conflict.delta.dots.find((dot) => isValue(dot, ""))!;
    const isOwnOrLater = (dot: Dot): boolean => compareActors(dot, own) === 0 && dot.n >= own.n;
    const isMissed = (dot: Dot): boolean => hasSeenPartOf(conflict.seen, dot) && !isOwnOrLater(dot);
    const isReplaced = isRemoved(own, record);
    const isPipelined = contains(record.context, own, own.n + 1);
    const staying = isReplaced || isPipelined ? record.dots.filter((dot) => !isMissed(dot)) : [];
    const kept = record.dots.filter((dot) => {
      return !isMissed(dot) || !staying.some((other) => isOlderValue(dot, other));
    });
    const isDone = !kept.some(isMissed) && !clearsChunks(write, this.#item, record);
    if (!isDone && !(isReplaced && isPipelined && conflict.waitsLeft-- > 0)) return undefined;
    // This also stores the removals that the read has found, which too few replicas may have.
    const delta = new CausalRecord(record.context, kept, record.resets);
    return {
      kind: "commit",
      changes: [{ key: this.#item.key, delta, isMinted: false }],
      onQuorum: (receipt) =>
        isDone ? storedOutcome(env, admitted.request, conflict.delta, receipt) : "again",
    };
  }

  /** Only the preferred coordinator should load the index, so the put is routed again first. */
  #mustForward({ admitted: { request, rules, needsIndex } }: PlannedWrite): boolean {
    if (rules.isLinearizable || this.#conflict !== undefined) return false;
    return request.operation === "put" && needsIndex !== true;
  }
}

export function storedOutcome(
  env: CoordinatorEnv,
  request: ClientRequest,
  delta: CausalRecord,
  receipt: CoreReceipt,
): Outcome {
  const context = contextFor(env, request, delta.context);
  if (request.ignoresContext) return { kind: "stored", context, receipt };
  return { kind: "stored", context, receipt, version: versionOfDots(delta) };
}

/** The dot of an increment includes the sum of the earlier dots of its chain. */
function hasSeenPartOf(context: CausalContext, dot: Dot): boolean {
  if (dot.kind !== COUNT) return contains(context, dot, dot.n);
  const entry = context.find((each) => compareActors(each, dot) === 0);
  return entry !== undefined && (entry.ahead.at(-1) ?? entry.n) >= decodeCount(dot).since;
}

function isRemoved(dot: Dot, { context, dots }: CausalRecord): boolean {
  return contains(context, dot, dot.n) && !dots.some((each) => compareDots(each, dot) === 0);
}

function isOlderValue(dot: Dot, other: Dot): boolean {
  if (!isValue(dot, "") || !isValue(other, "")) return false;
  return compareTimes(registerTime(dot.payload), registerTime(other.payload)) < 0;
}

/** Whether the item replaces the key's current state, and not only the versions of its context. */
export function isOverwrite(rules: BucketRules, { operation, context }: ValueItem): boolean {
  return operation === "put" && context === undefined && !rules.keepsSiblings;
}

/** Whether the put would remove values because of a TTL that another replica may have extended. */
export function isPutOnExpired(
  { env, admitted }: PlannedWrite,
  item: ValueItem,
  record: CausalRecord,
): boolean {
  if (item.operation !== "put" || isOverwrite(admitted.rules, item)) return false;
  return keyExpiryOf(record) <= planTimeOf(env, admitted);
}

/** Whether the item covers the marker of a large collection, and so must clear its chunks. */
export function clearsChunks(
  { env, admitted, keys }: PlannedWrite,
  item: ValueItem,
  header: CausalRecord,
): boolean {
  if (!hasMarker(header)) {
    return isOverwrite(admitted.rules, item) && keys.of(item.key).hasUnmarkedChunks();
  }
  const covered =
    item.operation === "put"
      ? coveredBy(admitted.rules, header, item.context, planTimeOf(env, admitted))
      : item.context!;
  return header.dots.some((dot) => dot.kind === MARKER && contains(covered, dot, dot.n));
}

/** Returns the context that a put replaces, both in `current` and on other replicas. */
function coveredBy(
  { keepsSiblings }: BucketRules,
  current: CausalRecord,
  context: CausalContext | undefined,
  wallMs: number,
): CausalContext {
  const covered = context ?? (keepsSiblings ? EMPTY_CONTEXT : current.context);
  return withExpired(covered, current, wallMs);
}

function planDelete(
  { env, admitted }: PlannedWrite,
  item: ValueItem,
  record: CausalRecord,
): Commit | Failed {
  // An eviction that spared the later writes would leave a part of a counter or a collection.
  const isWholeKey = admitted.isWanted !== undefined && admitted.rules.isLinearizable;
  if (isWholeKey && record.dots.some((dot) => !contains(item.context!, dot, dot.n))) {
    return failed("CONFLICT", "the key was written after it was chosen for eviction");
  }
  const { delta, existed } = tombstoneOf(record, item.context!, env.wall.ms);
  const context = contextFor(env, admitted.request, delta.context);
  return {
    kind: "commit",
    changes: [{ key: item.key, delta, isMinted: false }],
    onQuorum: (receipt) => ({
      kind: "deleted",
      existed,
      context,
      receipt: { ...receipt, siblings: 0 },
    }),
  };
}

/** Returns the delta that puts a value into a row under a new dot. */
export function putDeltaOf(
  { env, admitted }: PlannedWrite,
  put: ValueItem,
  { stored, record }: PreparedRow,
  time: HybridTime,
): CausalRecord | Failed {
  const { rules } = admitted;
  const wallMs = writeTimeOf(env, admitted);
  const planMs = planTimeOf(env, admitted);
  const covered = coveredBy(rules, record, put.context, Math.min(planMs, env.wall.confirmedMs));
  // A new value can stand beside expired siblings, but the expired TTL of its key would hide it.
  const needsExpiry = !isOverwrite(rules, put) && keyExpiryOf(record) <= planMs;
  const next =
    (needsExpiry ? checkExpiryConfirmed(env, record, planMs) : undefined) ??
    checkSiblingLimits(env, put, record, covered) ??
    // A full disk can leave siblings in the stored row that this node knows to be replaced.
    (record === stored.record ? undefined : checkSiblingLimits(env, put, stored.record, covered)) ??
    nextDotOf(env, put.key, stored, joinContexts(record.context, covered));
  if ("kind" in next) return next;
  return valueDelta(put, wallMs, record, covered, next, time, rules.keepsSiblings);
}

/** Returns the delta that replaces the covered dots of `current` with a value under a new dot. */
export function valueDelta(
  { value, ttlMs }: Put,
  wallMs: number,
  current: CausalRecord,
  covered: CausalContext,
  next: NewDot,
  time: HybridTime,
  keepsSiblings = false,
): CausalRecord {
  // Copied field by field, because a spread took a tenth of the coordinator's CPU time.
  const { high, low, epoch, n } = next;
  const kind = ttlMs === 0 ? REGISTER : EXPIRING;
  const payload =
    ttlMs === 0
      ? registerPayload(time, value)
      : expiringPayload(time, wallMs + ttlMs, value, !keepsSiblings);
  const dot = { high, low, epoch, n, kind, path: "", payload };
  if (!current.dots.some((each) => each.kind === COUNT)) return putDelta(covered, dot);
  const replaced = current.dots.filter((each) => contains(covered, each, each.n));
  return putDelta(covered, dot, resetsForOtherActors(current, replaced, next));
}

/**
 * Checks the number and size of the siblings that the put would leave. Replicas never reject a
 * write for these limits, so the coordinator has to.
 */
function checkSiblingLimits(
  env: CoordinatorEnv,
  put: Put,
  current: CausalRecord,
  covered: CausalContext,
): Failed | undefined {
  const { siblingsMax, recordBytesMax } = env.config;
  const left = survivingSiblings(current, covered);
  const count = left.count + 1;
  const bytes = left.bytes + put.value.length;
  if (count <= siblingsMax && bytes <= recordBytesMax) return undefined;
  const [unit, got, setting, needed] =
    count > siblingsMax
      ? (["siblings", count, "request.siblingsMax", siblingsMax] as const)
      : (["bytes of siblings", bytes, "request.recordBytesMax", recordBytesMax] as const);
  return failed(
    "TOO_MANY_SIBLINGS",
    `the put would leave ${got} ${unit}, but ${setting} is ${needed}; read the key, ` +
      "merge its siblings, and put the result with the context",
    { needed, got, context: sealContext(env.secret, put.key, clientContextOf(current)) },
  );
}

/** Returns the delta that deletes the covered dots, and whether a live value is among them. */
export function tombstoneOf(
  observed: CausalRecord,
  covered: CausalContext,
  wallMs: number,
): { readonly delta: CausalRecord; readonly existed: boolean } {
  const deleted = observed.dots.filter((dot) => contains(covered, dot, dot.n));
  const existed = deleted.length > 0 && !isDead(new CausalRecord(covered, deleted), wallMs);
  return { delta: deleteDelta(covered, resetsFor(deleted)), existed };
}
