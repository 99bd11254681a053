/**
 * Coordinates a mutation of a collection. It is a write like a put, whose delta comes from applying
 * the mutation to the local row. The response contains the previous state of the affected parts,
 * from which the client derives the result.
 *
 * Mutations that different replicas coordinate still merge correctly, but each response reflects
 * only its coordinator's row. All mutations of a key therefore go through its preferred coordinator
 * while that node is available (see `coordinator.ts`).
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { encodeRecord, recordBytes } from "../../model/causality/record-codec.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import { applyMutation } from "../../model/crdt/apply-mutation.ts";
import { decodeMutation, MUTATION_RULES } from "../../model/crdt/mutation.ts";
import {
  type Failed,
  type Outcome,
  type CoreReceipt,
  failed,
  type PartsOutcome,
} from "../../protocol/outcomes.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { CoordinatorEnv, EncodedRecord, LocalRow } from "./env.ts";
import { GetOperation } from "./get.ts";
import { type AdmittedRequest, type CoordinatorOperation, emptyReceipt } from "./operation.ts";
import { PutOperation } from "./put.ts";

type PreviousParts = Pick<PartsOutcome, "parts" | "summary">;

export const UNDECODABLE_MUTATION: Failed = failed(
  "INVALID_REQUEST",
  `the collection mutation cannot be decoded; ${MUTATION_RULES}; split or correct it, and check ` +
    "that the client and the node run compatible versions",
);

/** The failure of a coordinator that has read newer rows, but cannot merge them into its own. */
export function cannotStoreRead(self: string): Failed {
  const detail =
    `node ${self} cannot store what it has read from other replicas; check whether its disk or ` +
    "memory is full, or its disk is damaged";
  return failed("OVERLOADED", detail, { retryAfterMs: 50 });
}

/** A delta that only removes parts is never rejected, because it is the only way to free space. */
export function checkRowSize(
  { config: { recordBytesMax } }: CoordinatorEnv,
  record: CausalRecord,
  delta: CausalRecord,
  subject = "the key",
): Failed | undefined {
  const isSmall = recordBytes(record) + recordBytes(delta) <= recordBytesMax;
  if (isSmall || delta.isTombstone) return undefined;
  const bytes = recordBytes(record.join(delta));
  if (bytes <= recordBytesMax) return undefined;
  const detail =
    `${subject} would have ${bytes} bytes, ` + `but request.recordBytesMax is ${recordBytesMax}`;
  return failed("VALUE_TOO_LARGE", detail, { needed: recordBytesMax, got: bytes });
}

export class MutateOperation extends PutOperation {
  #before: PreviousParts;

  constructor(
    env: CoordinatorEnv,
    admitted: AdmittedRequest,
    delta?: EncodedRecord,
    before: PreviousParts = { parts: EMPTY_BYTES },
  ) {
    super(env, admitted, delta);
    this.#before = before;
  }

  protected override resumeWith(
    admitted: AdmittedRequest,
    delta: EncodedRecord,
  ): CoordinatorOperation {
    return new MutateOperation(this.env, admitted, delta, this.#before);
  }

  override buildDelta(row: LocalRow): CausalRecord | Outcome {
    const mutation = decodeMutation(this.admitted.request.value);
    if (mutation === undefined) return UNDECODABLE_MUTATION;
    const next = this.checkNotExpiring(row.record) ?? this.nextDot(row);
    if ("kind" in next) return next;
    const defaultTtlMs = this.env.layout().catalogue.of(this.admitted.request.key)?.ttlMs;
    const author = { ...next, wallMs: this.wallMs, defaultTtlMs };
    const changed = applyMutation(row.record, mutation, author);
    if ("code" in changed) return failed(changed.code, changed.detail);
    const { delta, before, summary } = changed;
    this.#before = { parts: encodeRecord(before), summary };
    if (delta.context.length === 0) return this.#unchanged(row.record);
    return checkRowSize(this.env, row.record, delta) ?? delta;
  }

  protected override respondStored(now: Instant, context: Uint8Array, receipt: CoreReceipt): void {
    this.respond(now, { kind: "parts", ...this.#before, context, receipt });
  }

  #unchanged({ context }: CausalRecord): Outcome {
    const receipt = emptyReceipt(this.env, this.admitted);
    return { kind: "parts", ...this.#before, context: this.seal(context), receipt };
  }

  protected override concernsChunks(): boolean {
    return true;
  }
}

/**
 * The read that precedes a mutation that depends on the current state. As for a delete, it reads R
 * replicas first, because the local row alone may have missed writes.
 *
 *     reading ──R replicas responded──▶ merge into the local row ──▶ start the mutation
 *
 * Additions and unconditional puts skip this read (but see `refill-read.ts`).
 */

export class MutationRead extends GetOperation {
  #isRead = false;

  static isNeeded({ request }: AdmittedRequest): boolean {
    const steps = decodeMutation(request.value)?.steps ?? [];
    return steps.some((step) => {
      const isPut = step.kind === "put" || step.kind === "put-member";
      return isPut ? step.when !== "always" : step.kind !== "add";
    });
  }

  protected override onQuorum(now: Instant): void {
    const { env, admitted } = this;
    const record = this.quorumRead.merged();
    env.localReplica.repair(admitted.rowId, { record, bytes: encodeRecord(record) });
    const row = env.localReplica.load(admitted.rowId.partition, admitted.rowId.key);
    if (row !== DAMAGED && !row.record.absorbs(record)) {
      // The mutation would miss what was read, and might report a removal that removes nothing.
      return this.respond(now, cannotStoreRead(env.self));
    }
    this.#isRead = true;
    env.restart(now, admitted.id);
  }

  override successor(admitted: AdmittedRequest): CoordinatorOperation | undefined {
    return this.#isRead ? new MutateOperation(this.env, admitted) : undefined;
  }
}
