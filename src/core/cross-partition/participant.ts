/**
 * The plans of a participant in a transaction across partitions. `home.ts` has the protocol.
 *
 *     prepare   check and plan the part ──▶ commit its deltas as an intent, and hold the scope
 *     finish    commit the deltas, or none ──▶ delete the intent, and release the scope
 */
import { assert } from "../base/assert.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { Instant } from "../base/instant.ts";
import { binaryToBytes } from "../base/utf8.ts";
import { isDelete, type LinearizableEnv } from "../commit-log/staged-commits.ts";
import { decodeRecord, encodeRecord } from "../model/causality/record-codec.ts";
import { bucketOf, headerKeyOf, type Key } from "../model/keys/key.ts";
import { scopeOf } from "../model/ring/scope.ts";
import { HeldScope } from "../plans/held-scopes.ts";
import type { Commit, Plan, PlannedWrite } from "../plans/plan.ts";
import { NO_READS, type Reads } from "../plans/prepare.ts";
import { type AtomicBatch, batchKeysOf } from "../protocol/atomic-batch.ts";
import { PART_BYTES_MAX, type PeerStep } from "../protocol/cross-partition.ts";
import { decodeIntent, encodeIntent, intentKeyOf } from "../protocol/transaction-rows.ts";
import { type Failed, failed, type Outcome } from "../protocol/outcomes.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { type AdmittedRequest, emptyReceipt } from "../quorum/operation.ts";
import { commitOf, deletionOf, PartPlan, putOf, resultOf, valueOf } from "./part-plan.ts";

/** A delta also has its versions and timestamps. This allows for those of a full batch. */
const INTENT_BYTES_MAX = PART_BYTES_MAX + 256 * 1024;

export class PreparePlan implements Plan {
  awaitsJournals = false;
  readonly #part: PartPlan;
  readonly #step: PeerStep;
  readonly #intentKey: Key;
  readonly #isOfScope: boolean;

  constructor(env: LinearizableEnv, admitted: AdmittedRequest, step: PeerStep) {
    const { partitioner } = env.layout();
    const keys = batchKeysOf(admitted.request.body as AtomicBatch);
    this.#part = new PartPlan(env, admitted);
    this.#step = step;
    this.#intentKey = intentKeyOf(partitioner, step.scope);
    this.#isOfScope = keys.every((key) => scopeOf(partitioner, key) === step.scope);
  }

  reads(now: Instant, write: PlannedWrite): Reads {
    return this.#isOfScope ? this.#part.whole.reads(now, write) : NO_READS;
  }

  /** The intent counts even if the part only checks, so that its ranges await pending changes. */
  writes(write: PlannedWrite): readonly Key[] {
    return this.#isOfScope ? [...this.#part.whole.writes(write), this.#intentKey] : [];
  }

  run(now: Instant, write: PlannedWrite): Commit | Outcome | undefined {
    // Rule X1: The home has another layout, so the hold would not cover the keys of the part.
    if (!this.#isOfScope) return failed("QUORUM_NOT_MET", "a bucket of the transaction is moving");
    const part = this.#part.run(now, write);
    if (part === undefined || "kind" in part) return part;
    const { changes, result } = part;
    // Rule X2: A write that changes nothing has an intent too. Its result has the fencing token of
    // this prepare, so no read with a later token may take effect before the transaction.
    const written = [...this.#part.whole.writes(write), ...changes.map(({ key }) => key)];
    const intent = written.length === 0 ? undefined : this.#intentOf(write, changes);
    if (intent !== undefined && "kind" in intent) return intent;
    const { attempt, decisionKey, scope } = this.#step;
    const buckets = [...new Set(written.map(bucketOf))];
    const budget = write.env.turns.budgetOf(write.admitted);
    const held = new HeldScope({ attempt, decisionKey, scope, buckets }, now, changes, budget);
    // Rule X13: The decision must not reach a backup that lacks the intent.
    this.awaitsJournals = intent !== undefined;
    // Rule X1: The checks must hold until the decision, so a part without changes is held too.
    return {
      ...commitOf(intent === undefined ? [] : [intent], result),
      holdChange: { kind: "take", held },
      mayUseReserve: changes.every(isDelete),
    };
  }

  onCommitted(now: Instant): void {
    this.#part.whole.onCommitted?.(now);
  }

  end(now: Instant, outcome: Outcome | undefined): void {
    this.#part.whole.end?.(now, outcome);
  }

  #intentOf(write: PlannedWrite, changes: readonly RowChange[]): RowChange | Failed {
    const rows = [];
    let bytes = 0;
    for (const { key, delta } of changes) {
      const encoded = encodeRecord(delta);
      bytes += key.length + encoded.length;
      if (bytes > INTENT_BYTES_MAX) return partTooLarge(write, bytes);
      rows.push({ key, delta: encoded });
    }
    return putOf(write, this.#intentKey, encodeIntent({ ...this.#step, rows }));
  }
}

export class FinishPlan implements Plan {
  // Rule X13: The next use of the decision row must not reach a backup that lacks this finish.
  readonly awaitsJournals = true;
  readonly #env: LinearizableEnv;
  readonly #step: PeerStep;
  readonly #intentKey: Key;
  readonly #partition: number;
  /** The deltas of an inherited intent, once they are decoded. */
  #inherited: readonly RowChange[] | undefined = undefined;

  constructor(env: LinearizableEnv, { rowId }: AdmittedRequest, step: PeerStep) {
    this.#env = env;
    this.#step = step;
    this.#intentKey = rowId.key;
    this.#partition = rowId.partition;
  }

  /** A change feed needs the current rows of the deltas. */
  reads(_now: Instant, write: PlannedWrite): Reads {
    const held = this.#held;
    if (held === undefined || held.hold.buckets.length === 0) return NO_READS;
    const changes = this.#changesOf(write, held);
    const keys = changes === undefined || "kind" in changes ? [] : changes.map(({ key }) => key);
    // Rule X11: The deltas may keep a key alive, so it must not be removed as expired before them.
    const runAtMs = 0;
    return {
      keys: [...new Set([this.#intentKey, ...keys.map(headerKeyOf)])],
      needsQuorum: true,
      runAtMs,
    };
  }

  /** The deltas are planned already, so they wait for no turn. */
  writes(): readonly Key[] {
    return [];
  }

  run(_now: Instant, write: PlannedWrite): Commit | Outcome {
    const held = this.#held;
    if (held === undefined) return resultOf(EMPTY_BYTES, emptyReceipt(write.env, write.admitted));
    const applied = held.hold.buckets.length === 0 ? undefined : this.#changesOf(write, held);
    if (applied !== undefined && "kind" in applied) return applied;
    const changes = applied === undefined ? [] : [...applied, deletionOf(write, this.#intentKey)];
    // Rule X12: Every request of the scope waits for the finish, so it also runs on a full disk.
    const mayUseReserve = true;
    return {
      ...commitOf(changes, EMPTY_BYTES),
      holdChange: { kind: "release", held },
      mayUseReserve,
    };
  }

  get #held(): HeldScope | undefined {
    const { scope, attempt } = this.#step;
    const term = this.#env.logs.termOf(this.#partition);
    assert(term !== undefined, "a finish of scope {} is planned outside of a term", scope);
    const held = term.holds.get(scope);
    // Rule X9: A finish can be late or repeated, and must not decide a later attempt.
    return held?.hold.attempt === attempt ? held : undefined;
  }

  /**
   * Returns undefined if the intent is gone. Either another finish is pending, which this one then
   * follows through the log, or an accepted data loss has left the hold without its row.
   */
  #changesOf(write: PlannedWrite, held: HeldScope): readonly RowChange[] | Failed | undefined {
    const value = valueOf(write, this.#intentKey);
    if ("kind" in value) return value;
    const intent = decodeIntent(value);
    // Rule X9: The deltas must be applied only once, because later commits may delete their values.
    if (intent?.attempt !== this.#step.attempt) return undefined;
    if (this.#step.kind === "drop") return [];
    if (held.changes !== undefined) return held.changes;
    return (this.#inherited ??= intent.rows.flatMap(({ key, delta: bytes }) => {
      const delta = decodeRecord(Uint8Array.from(bytes));
      return delta === undefined ? [] : [{ key, delta, isMinted: false }];
    }));
  }
}

/** The context is a key of the part, so that the caller can make its scope the home instead. */
function partTooLarge({ admitted }: PlannedWrite, bytes: number): Failed {
  const detail =
    `a transaction may write more than ${PART_BYTES_MAX} bytes in only one of its slots or ` +
    "groups; nothing was written";
  const context = binaryToBytes(admitted.request.key);
  return failed("VALUE_TOO_LARGE", detail, { needed: PART_BYTES_MAX, got: bytes, context });
}
