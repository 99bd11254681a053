/**
 * The base class of a request that writes several rows of one partition. The rows travel in one
 * message, and every replica and fallback stores all of them with one atomic write, or none.
 *
 * Once stored, the rows are independent. Hint delivery, read repair, anti-entropy and transfers
 * move them one at a time.
 */
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { RowDelta } from "../../protocol/messages.ts";
import type { Outcome } from "../../protocol/outcomes.ts";
import type { RowChange } from "../../protocol/row-change.ts";
import type { CoordinatorEnv } from "./env.ts";
import type { AdmittedRequest, CoordinatorOperation } from "./operation.ts";
import { damagedRow, noVersion, WriteOperation } from "./write.ts";

export abstract class MultiRowWrite extends WriteOperation {
  #rows: readonly RowDelta[] | undefined;

  /** `rows` is set when continuing a write that started under an earlier layout. */
  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, rows?: readonly RowDelta[]) {
    super(env, admitted);
    this.#rows = rows;
  }

  /** Returns the changes to one or more distinct keys, or the outcome if nothing is written. */
  abstract buildRows(): readonly RowChange[] | Outcome;

  protected abstract resumeWith(
    admitted: AdmittedRequest,
    rows: readonly RowDelta[],
  ): CoordinatorOperation;

  /** The keys that the request writes, if it can write others than its own. */
  protected abstract get writtenKeys(): readonly Key[];

  /** Reports that replicas have stored these keys, or may have. */
  emitWritten(): void {
    const keys = this.writtenKeys;
    if (keys.length > 0) this.env.effects.emit({ kind: "batch-written", keys });
  }

  protected override respond(now: Instant, outcome: Outcome): void {
    if (outcome.kind !== "failed" || outcome.code === "OUTCOME_UNKNOWN") this.emitWritten();
    super.respond(now, outcome);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    return this.#rows === undefined ? undefined : this.resumeWith(admitted, this.#rows);
  }

  protected replicate(now: Instant): Outcome | undefined {
    if (this.#rows === undefined) {
      const stored = this.#mintAndStore();
      if ("kind" in stored) return stored;
      this.#rows = stored;
    } else this.quorumWrite.storeLocalRows(this.#rows);
    this.quorumWrite.startRows(now, this.#rows);
    return undefined;
  }

  #mintAndStore(): readonly RowDelta[] | Outcome {
    const { env, admitted } = this;
    const changes = this.checkReachable() ?? this.buildRows();
    if ("kind" in changes) return changes;
    const waiter = { to: env.self, id: admitted.id };
    const rows = env.localReplica.storeRows(admitted.rowId.partition, changes, waiter);
    if (typeof rows !== "string") return rows;
    return rows === "damaged" ? damagedRow(env) : noVersion(env, false);
  }
}
