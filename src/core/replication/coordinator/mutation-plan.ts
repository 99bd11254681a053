/**
 * The plan of a mutation, of a delete without a context, and of any put or delete that replaces a
 * large collection. It runs the steps on the view of one key. A delete is a `clear` step, and a put
 * a `replace` step.
 *
 * A large collection is stored as a header, which is the row of its own key and has its TTL, and
 * further rows called chunks. A removal of more chunks than fit in one write takes several commits,
 * and clears the header in the last one. Other requests for the key wait meanwhile. If a commit
 * fails, the outcome is unknown.
 *
 * A replica that stored the last commit without an earlier one would show the removed parts again,
 * because they have lost their TTL. The earlier commits must therefore reach as many replicas as a
 * read. The index no longer shows the parts of one that failed, so the next request repeats it.
 */
import { assert } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import type { CausalContext } from "../../model/causality/context.ts";
import type { Answer } from "../../model/crdt/answer.ts";
import type { Collection } from "../../model/crdt/collection.ts";
import {
  decodeMutation,
  type MutationStep,
  type CrdtMutation,
  MUTATION_RULES,
} from "../../model/crdt/mutation.ts";
import {
  type RowSteps,
  reconcileMarker,
  routeChanges,
  clearChunks,
} from "../../model/crdt/row-router.ts";
import type { Key } from "../../model/ring/key.ts";
import { type CoreReceipt, type Outcome, type Failed, failed } from "../../protocol/outcomes.ts";
import { type ClientRequest, isOrderedMode } from "../../protocol/requests.ts";
import type { RowChange } from "../../protocol/row-change.ts";
import { type DraftKey, removalRowsOf, Draft, COMMIT_ROWS_MAX } from "./draft.ts";
import type { LocalCollection, CoordinatorEnv } from "./env.ts";
import { type AdmittedRequest, emptyReceipt, contextFor } from "./operation.ts";
import { type PlannedWrite, planTimeOf, type Commit, type Plan } from "./plan.ts";
import { type Reads, NO_READS } from "./prepare.ts";
import { bitCount } from "../../base/bit-count.ts";
import { checkAnswerSize, partsOutcome } from "./read-outcomes.ts";
import { versionOfDots } from "../../model/crdt/key-version.ts";

export const UNDECODABLE_MUTATION: Failed = failed(
  "INVALID_REQUEST",
  `the collection mutation cannot be decoded; ${MUTATION_RULES}; split or correct it, and check ` +
    "that the client and the node run compatible versions",
);

export class MutationPlan implements Plan {
  readonly #reads: Reads;
  /** The part of the mutation that the next run applies. */
  #rest: CrdtMutation | undefined;
  #answer: Answer | undefined = undefined;
  /** The collection that a removal in several commits has locked, and its index. */
  #locked: { readonly collection: LocalCollection; readonly index: Collection } | undefined;
  /** The chunks that the latest commit empties, if it is not the last one. */
  #removed: readonly RowChange[] | undefined = undefined;

  constructor({ request, rowId, readNeeded, writePrimaries }: AdmittedRequest) {
    const mutation = (this.#rest = mutationOf(request));
    // A refilling replica would acknowledge the commit, although the reply may repeat a number.
    const isStrict = isOrderedMode(request.mode) && readNeeded > 1 && writePrimaries >= readNeeded;
    const needsQuorum =
      isStrict || mutation?.steps.length === 0 || !mutation?.steps.every(isAddition);
    this.#reads = mutation === undefined ? NO_READS : { keys: [rowId.key], needsQuorum };
  }

  reads(_now: Instant, _write: PlannedWrite): Reads {
    return this.#locked === undefined ? this.#reads : NO_READS;
  }

  writes({ admitted }: PlannedWrite): readonly Key[] {
    return [admitted.rowId.key];
  }

  run(now: Instant, write: PlannedWrite): Commit | Outcome {
    const { env, admitted } = write;
    const { key } = admitted.rowId;
    const mutation = this.#rest;
    if (mutation === undefined) return UNDECODABLE_MUTATION;
    if (!admitted.replicas.includes(env.self)) return failed("NOT_OWNER", "the key has moved");
    const draft = new Draft(write, planTimeOf(env, admitted));
    const locked = this.#locked;
    const opened = locked
      ? draft.viewOf(key, locked.index, locked.collection)
      : draft.open(now, key)!;
    if ("kind" in opened) return opened;
    const problem = locked ? undefined : this.#checkStart(write, opened);
    if (problem !== undefined) return problem;
    const unconfirmed = opened.collection?.unconfirmed ?? [];
    if (unconfirmed.length > 0) return this.#partialCommit(admitted, opened, unconfirmed);

    const rows = this.#apply(draft, write, opened, mutation);
    const isStale = locked === undefined && !write.keys.hasQuorum(key);
    if ("kind" in rows) return isStale ? unconfirmedValue(admitted) : rows;
    if (locked === undefined && draft.isExpiring(opened)) return expiredMeanwhile(env);
    const changes = draft.changes(opened, rows);
    if ("kind" in changes) return changes;
    if (isStale && changes.length === 0) return unconfirmedValue(admitted);
    if (this.#rest !== undefined) {
      assert(changes.length > 0, "a step of a large removal has changed nothing");
      // A delta with a dot could not be repeated safely after tombstone GC.
      opened.collection!.unconfirmed = this.#removed = changes.filter(({ isMinted }) => !isMinted);
      return this.#partialCommit(admitted, opened, changes);
    }
    const header = changes.at(-1)?.key === key ? changes.at(-1)!.delta : opened.view.stored.header;
    const context =
      opened.collection && admitted.request.operation === "mutate" ? undefined : header.context;
    const onQuorum = (receipt: CoreReceipt): Outcome => {
      const outcome = outcomeOf(env, admitted.request, this.#answer!, context, receipt);
      return outcome.kind === "stored" ? { ...outcome, version: versionOfDots(header) } : outcome;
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
    if (admitted.isWanted !== undefined && (!admitted.isWanted() || keys.isShared(key))) {
      return failed("CONFLICT", "the collection has changed");
    }
    return keys.hasQuorum(key) || !view.hasObsoleteData ? undefined : unconfirmedValue(admitted);
  }

  /** Runs the mutation, and returns the steps of as many rows as fit in one write. */
  #apply(
    draft: Draft,
    { env, admitted }: PlannedWrite,
    opened: DraftKey,
    mutation: CrdtMutation,
  ): readonly RowSteps[] | Failed {
    const { view } = opened;
    // In a linearizable bucket, no request may see a part of the removal.
    const rowsMax = admitted.request.mode === "linearizable" ? COMMIT_ROWS_MAX : removalRowsOf(env);
    // The node's own mutation without steps is a marker check. From a client, it only reads.
    const isMarkerCheck = mutation.steps.length === 0 && admitted.onOutcome !== undefined;
    const result = draft.mutate(opened, mutation, rowsMax);
    if ("kind" in result) return result;
    const answer = this.#answer ?? result.answer;
    const excess = answer && checkAnswerSize(env, answer);
    if (excess !== undefined) return excess;
    const isExpired = view.stored.isExpired(view.wallMs);
    if (isMarkerCheck && isExpired) view.clear();
    const isPartial = view.isCleared && view.stored.chunkCount > rowsMax;
    // The mutation starts over after each such commit. Another coordinator may have replaced the
    // expired collection by then, and its new parts must stay.
    if (isPartial && isExpired) return clearChunks(view.stored, rowsMax);
    this.#answer = answer;
    this.#rest = isPartial ? { dataType: undefined, steps: view.steps } : result.rest;
    if (isPartial) return clearChunks(view.stored, rowsMax);
    return isMarkerCheck && !isExpired ? reconcileMarker(view.stored, rowsMax) : routeChanges(view);
  }

  /** Returns a commit after which the mutation goes on, and keeps other requests out until then. */
  #partialCommit(
    admitted: AdmittedRequest,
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

/** Returns the mutation of a request. */
export function mutationOf({ operation, value, ttlMs }: ClientRequest): CrdtMutation | undefined {
  if (operation === "mutate") return decodeMutation(value);
  const step: MutationStep =
    operation === "put"
      ? { kind: "replace", value, ttlMs: ttlMs === 0 ? Infinity : ttlMs }
      : { kind: "clear" };
  return { dataType: undefined, steps: [step] };
}

/** Returns the outcome of a put, a delete or a mutation that ran on a view. */
export function outcomeOf(
  env: CoordinatorEnv,
  request: ClientRequest,
  answer: Answer,
  written: CausalContext | undefined,
  receipt: CoreReceipt,
): Outcome {
  if (request.operation === "mutate") return partsOutcome(env, request, answer, written, receipt);
  const context = written === undefined ? EMPTY_BYTES : contextFor(env, request, written);
  if (request.operation === "put") return { kind: "stored", context, receipt };
  const existed = answer.summary.dataType !== undefined;
  return { kind: "deleted", existed, context, receipt: { ...receipt, siblings: 0 } };
}

/** Whether the step adds data whatever the key holds. Only its answer depends on that. */
function isAddition(step: MutationStep): boolean {
  if (step.kind === "put" || step.kind === "put-member") return step.when === "always";
  return step.kind === "add";
}

/** Whether these replicas are R, or a majority, of each replica set that can serve reads. */
function isReadable(admitted: AdmittedRequest, stored: number): boolean {
  const { quorumSets, regions, replicas, readNeeded } = admitted;
  const sets = quorumSets ?? [{ mask: (1 << replicas.length) - 1 }];
  return [...sets, ...(regions?.readSets ?? [])].every(({ mask }) => {
    return bitCount(stored & mask) >= Math.min(readNeeded, (bitCount(mask) >> 1) + 1);
  });
}

/** Without a read quorum, the local rows cannot show that a key has expired or rejects a step. */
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
