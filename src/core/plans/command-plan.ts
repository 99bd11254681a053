/**
 * The plan of a mutation, of a delete without a context, and of any put or delete that replaces a
 * large collection. It runs a command on the view of one key: `CLEAR` for a delete, and `REPLACE`
 * for a put.
 *
 * A large collection is stored as a header, which is the row of its own key and has its TTL, and
 * further rows called chunks.
 *
 * In a linearizable bucket, a command is one commit or is refused. A delete always fits, because
 * it only has to end the header. Earlier commits only remove data that no request can see.
 *
 * In a Dynamo bucket, a removal of more chunks than fit in one write takes several commits, and
 * clears the header in the last one. Other requests for the key wait meanwhile. If a commit fails,
 * the outcome is unknown.
 *
 * A replica that stored the last commit without an earlier one would show the removed parts again,
 * because they have lost their TTL. The earlier commits must therefore reach as many replicas as a
 * read. The index no longer shows the parts of one that failed, so the next request repeats it.
 */
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import { TOO_LARGE_TO_REPLACE } from "../commands/command-failure.ts";
import type { CommandRun } from "../commands/command-run.ts";
import { callOf, type CommandCall } from "../commands/command.ts";
import { CHECK_MARKER, CLEAR, REPLACE } from "../commands/keys.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import type { Collection } from "../model/crdt/collection.ts";
import {
  type RowSteps,
  reconcileMarker,
  routeChanges,
  clearChunks,
} from "../model/crdt/row-router.ts";
import type { Key } from "../model/keys/key.ts";
import type { AtomicItem } from "../protocol/atomic-batch.ts";
import { type CoreReceipt, type Outcome, type Failed, failed } from "../protocol/outcomes.ts";
import { type ClientRequest } from "../protocol/requests.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { type DraftKey, removalRowsOf, Draft, entryRowsOf, smallRemovalRowsOf } from "./draft.ts";
import type { LocalCollection, CoordinatorEnv } from "../quorum/env.ts";
import { type AdmittedRequest, emptyReceipt, contextFor } from "../quorum/operation.ts";
import {
  mustSeeEarlierWrites,
  type PlannedWrite,
  planTimeOf,
  type Commit,
  type Plan,
} from "./plan.ts";
import { type Reads, NO_READS } from "./prepare.ts";
import { bitCount } from "../base/bit-count.ts";
import { complete, type Steps } from "../base/steps.ts";
import { commandRunOf, replyOutcome, runInSteps } from "../quorum/reads/read-outcomes.ts";
import { versionOfDots } from "../model/crdt/key-version.ts";
import { commandOf } from "../commands/table.ts";

/** The changes of a commit after which the command goes on. */
interface PartialWrite {
  readonly kind: "partial";
  readonly opened: DraftKey;
  readonly changes: readonly RowChange[];
  /** Whether these are the changes of an earlier step that too few replicas have stored. */
  readonly isRepeated: boolean;
}

export class CommandPlan implements Plan {
  readonly #reads: Reads;
  readonly #call: CommandCall;
  #run: CommandRun | undefined = undefined;
  /**
   * The view on which the command has cleared the key, while its chunks are being removed. It shows
   * no stored part, so it stays valid.
   */
  #cleared: DraftKey | undefined = undefined;
  /** The collection that a removal in several commits has locked, and its index. */
  #locked: { readonly collection: LocalCollection; readonly index: Collection } | undefined;
  /** The chunks that the latest commit empties, if it is not the last one. */
  #removed: readonly RowChange[] | undefined = undefined;
  /** Whether the command has begun to compute its next commit. */
  #isStepStarted = false;
  /** Whether this eviction has proposed to end the header, and has yet to free the chunks. */
  #hasEvicted = false;

  constructor(admitted: AdmittedRequest) {
    const { request, rowId } = admitted;
    const call = (this.#call = callOfWrite(request));
    const needsQuorum =
      mustSeeEarlierWrites(admitted) || commandOf(call).onlyAdds?.(call.input) !== true;
    this.#reads = { keys: [rowId.key], needsQuorum };
  }

  reads(): Reads {
    return this.#locked === undefined ? this.#reads : NO_READS;
  }

  writes({ admitted }: PlannedWrite): readonly Key[] {
    return [admitted.rowId.key];
  }

  run(now: Instant, write: PlannedWrite): Commit | Outcome | undefined {
    const { env, admitted, keys } = write;
    if (!admitted.replicas.includes(env.self)) return failed("NOT_OWNER", "the key has moved");
    // A step of a removal is small, and a concurrent write must not end it.
    const planned = this.#locked
      ? complete(this.#plan(now, write))
      : keys.inSteps(now, () => this.#plan(now, write));
    if (planned === undefined || planned.kind !== "partial") return planned;
    this.#isStepStarted = false;
    const { opened, changes, isRepeated } = planned;
    if (admitted.rules.isLinearizable) {
      // A commit log applies a step everywhere or nowhere, so none has to be repeated.
      opened.collection!.unconfirmed = [];
      return { kind: "commit", changes, isPartial: true, onQuorum: () => "again" };
    }
    if (!isRepeated) {
      // A delta with a dot could not be repeated safely after tombstone GC.
      opened.collection!.unconfirmed = this.#removed = changes.filter(({ isMinted }) => !isMinted);
    }
    return this.#partialCommit(write, opened, changes);
  }

  *#plan(now: Instant, write: PlannedWrite): Steps<Commit | PartialWrite | Outcome> {
    const { env, admitted } = write;
    const { key } = admitted.rowId;
    const locked = this.#locked;
    // A paused attempt may have been discarded. Only the first step of a removal can start again.
    if (locked === undefined) this.#run = this.#cleared = undefined;
    else if (this.#isStepStarted) return failed("OVERLOADED", "a repair has changed the key");
    this.#isStepStarted = true;
    while (locked?.collection.indexSlice() === true) yield env.collections.sliceRows;
    const draft = new Draft(write, this.#cleared?.view.wallMs ?? planTimeOf(env, admitted));
    const opened = locked
      ? (this.#cleared ?? draft.viewOf(key, locked.index, locked.collection))
      : draft.open(now, key)!;
    if ("kind" in opened) return opened;
    const hasEnded = opened.view.stored.isExpired(draft.wallMs);
    const isEvicted = this.#hasEvicted && hasEnded;
    const problem = locked || isEvicted ? undefined : this.#checkStart(write, opened);
    if (problem !== undefined) return problem;
    const unconfirmed = opened.collection?.unconfirmed ?? [];
    if (unconfirmed.length > 0) {
      return { kind: "partial", opened, changes: unconfirmed, isRepeated: true };
    }

    const isStale = locked === undefined && !write.keys.of(key).hasQuorum;
    const hasRun = this.#cleared !== undefined;
    const failure = hasRun ? undefined : yield* this.#runCommand(write, opened);
    if (failure !== undefined) return isStale ? unconfirmedValue(admitted) : failure;
    const isEviction = admitted.isWanted !== undefined;
    const freesChunks = (isEviction && hasEnded) || this.#isMarkerCheck(admitted);
    const deletion = freesChunks ? undefined : draft.deletionOf(opened);
    const changes =
      deletion ??
      this.#checkOneCommit(write, opened) ??
      (yield* draft.changes(opened, yield* this.#rowsOf(write, opened, hasRun)));
    if (locked === undefined && draft.isExpiring(opened)) return expiredMeanwhile(env);
    if ("kind" in changes) return changes;
    if (isStale && changes.length === 0) return unconfirmedValue(admitted);
    // An eviction frees the chunks before it ends, or other keys would be evicted in their place.
    if (deletion !== undefined && isEviction) {
      this.#hasEvicted = true;
      return { kind: "partial", opened, changes, isRepeated: false };
    }
    const run = this.#run;
    if (run === undefined || !run.isDone || this.#cleared !== undefined) {
      assert(changes.length > 0, "a step of a large removal has changed nothing");
      return { kind: "partial", opened, changes, isRepeated: false };
    }
    run.existed ||= isEvicted;
    const header = changes.at(-1)?.key === key ? changes.at(-1)!.delta : opened.view.stored.header;
    const onQuorum = (receipt: CoreReceipt): Outcome => {
      return outcomeOf(env, admitted.request, run, header, receipt);
    };
    return changes.length > 0
      ? { kind: "commit", changes, onQuorum }
      : onQuorum(emptyReceipt(env, admitted));
  }

  end(now: Instant, outcome: Outcome | undefined): void {
    const collection = this.#locked?.collection;
    if (collection === undefined) return;
    this.#locked = undefined;
    collection.unlock(now);
    // A commit that was rejected before it was stored must not take effect later.
    const isRejected = outcome?.kind === "failed" && outcome.code !== "OUTCOME_UNKNOWN";
    if (isRejected && collection.unconfirmed === this.#removed) collection.unconfirmed = [];
  }

  #checkStart({ admitted, keys }: PlannedWrite, { key, view }: DraftKey): Failed | undefined {
    // An eviction spares a collection that has changed, or that is about to.
    if (admitted.isWanted !== undefined && (!admitted.isWanted() || keys.of(key).open.isShared)) {
      return failed("CONFLICT", "the collection has changed");
    }
    return keys.of(key).hasQuorum || !view.hasObsoleteData ? undefined : unconfirmedValue(admitted);
  }

  /** Rule L21: The leader could fail between two commits, and leave the command half done. */
  #checkOneCommit({ env, admitted }: PlannedWrite, { key, view }: DraftKey): Failed | undefined {
    if (!admitted.rules.isLinearizable || view.stored.isExpired(view.wallMs)) return undefined;
    const rowsMax = entryRowsOf(env, key);
    if (view.isCleared && view.stored.chunkCount > rowsMax) {
      return failed("VALUE_TOO_LARGE", TOO_LARGE_TO_REPLACE);
    }
    // A command that has no changes yet waits for the removal of parts that no request can see.
    if (this.#run!.isDone || view.changeCount === 0) return undefined;
    const detail =
      `the command removes members from more than the ${rowsMax} rows that fit in one commit; ` +
      "nothing was written, so remove fewer members at a time, or delete the whole key";
    return failed("VALUE_TOO_LARGE", detail);
  }

  /** From a client, a marker check only reads. */
  #isMarkerCheck({ onOutcome }: AdmittedRequest): boolean {
    return this.#call.command === CHECK_MARKER && onOutcome !== undefined;
  }

  *#runCommand(
    { env, admitted }: PlannedWrite,
    { key, view }: DraftKey,
  ): Steps<Failed | undefined> {
    this.#run ??= commandRunOf(env, admitted, key, this.#call, this.#rowsMax(env, admitted));
    const failure = yield* runInSteps(env, this.#run, view);
    if (this.#isMarkerCheck(admitted) && view.stored.isExpired(view.wallMs)) view.clear();
    return failure;
  }

  #rowsMax(env: CoordinatorEnv, admitted: AdmittedRequest): number {
    if (!admitted.rules.isLinearizable) return removalRowsOf(env);
    const rowsOf = this.#isMarkerCheck(admitted) ? smallRemovalRowsOf : entryRowsOf;
    return rowsOf(env, admitted.request.key);
  }

  /** Returns the steps of as many rows as fit in one write. */
  *#rowsOf(
    { env, admitted }: PlannedWrite,
    opened: DraftKey,
    hasRun: boolean,
  ): Steps<readonly RowSteps[]> {
    const { view } = opened;
    const rowsMax = this.#rowsMax(env, admitted);
    const isMarkerCheck = this.#isMarkerCheck(admitted);
    const isExpired = view.stored.isExpired(view.wallMs);
    const isPartial = view.isCleared && view.stored.chunkCount > rowsMax;
    // The command starts over after each such commit. Another coordinator may have replaced the
    // expired collection by then, and its new parts must stay.
    if (isPartial && isExpired && !hasRun) this.#run = undefined;
    else this.#cleared = isPartial ? opened : undefined;
    if (isPartial) return clearChunks(view.stored, rowsMax);
    if (isMarkerCheck && !isExpired) return reconcileMarker(view.stored, rowsMax);
    return yield* routeChanges(view);
  }

  /** Returns a commit after which the mutation goes on, and keeps other requests out until then. */
  #partialCommit(
    { admitted }: PlannedWrite,
    opened: DraftKey,
    changes: readonly RowChange[],
  ): Commit {
    const collection = opened.collection!;
    this.#locked = { collection, index: opened.view.stored };
    collection.lock(admitted.deadlineAt + 1);
    const onQuorum: Commit["onQuorum"] = (receipt, acks) => {
      if (!isReadable(acks.admitted, ~acks.failed)) {
        return failed(
          "OUTCOME_UNKNOWN",
          "too few replicas stored a step of the removal; repeat it",
        );
      }
      if (!isReadable(acks.admitted, receipt.stored)) return undefined;
      collection.unconfirmed = [];
      return "again";
    };
    return { kind: "commit", changes, isPartial: true, onQuorum };
  }
}

/** Returns the command that performs a put, a delete or a mutation on a view. */
export function callOfWrite(write: ClientRequest | AtomicItem): CommandCall {
  if (write.operation === "mutate") return write.body;
  if (write.operation !== "put") return callOf(CLEAR, undefined);
  return callOf(REPLACE, { value: write.value, ttlMs: write.ttlMs || Infinity });
}

/** `header` is the delta of the key's own row, or its record if the command has not changed it. */
export function outcomeOf(
  env: CoordinatorEnv,
  request: ClientRequest,
  run: CommandRun,
  header: CausalRecord,
  receipt: CoreReceipt,
): Outcome {
  if (request.operation === "mutate") return replyOutcome(run, receipt);
  const context = contextFor(env, request, header.context);
  return request.operation === "put"
    ? { kind: "stored", context, receipt, version: versionOfDots(header) }
    : { kind: "deleted", existed: run.existed, context, receipt: { ...receipt, siblings: 0 } };
}

/** Whether these replicas are R, or a majority, of each replica set that can serve reads. */
export function isReadable(admitted: AdmittedRequest, stored: number): boolean {
  const { quorumSets, regions, replicas, readNeeded } = admitted;
  const sets = quorumSets ?? [{ mask: (1 << replicas.length) - 1 }];
  return [...sets, ...(regions?.readSets ?? [])].every(({ mask }) => {
    return bitCount(stored & mask) >= Math.min(readNeeded, (bitCount(mask) >> 1) + 1);
  });
}

/** Without a read quorum, the local rows cannot show that a key has expired or a command fails. */
function unconfirmedValue({ readNeeded }: AdmittedRequest): Failed {
  const detail = "too few replicas responded to confirm the key's value; nothing was written";
  return failed("QUORUM_NOT_MET", detail, { needed: readNeeded });
}

export function expiredMeanwhile({ self }: CoordinatorEnv): Failed {
  const detail =
    `the key expired on node ${self} while the mutation was waiting; nothing was written, so ` +
    "retry it, and check the clocks of the nodes if this persists";
  return failed("OVERLOADED", detail, { retryAfterMs: 1 });
}
