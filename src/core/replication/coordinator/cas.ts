/**
 * Coordinates a request to a `cas` bucket, as one operation on the key's Paxos register.
 *
 *     get                      found · not-found
 *     put, delete              stored · deleted
 *     version mismatch         CONFLICT, with the current version
 *     no majority              QUORUM_NOT_MET; nothing was changed
 *     possibly applied         OUTCOME_UNKNOWN; a retry with the same options is safe
 *
 * A forwarded request can arrive long after the forwarder gave up, when the operation has already
 * completed elsewhere and its state was collected. Before the first attempt of a write, this node
 * therefore checks with the forwarder that the request is still pending. Similarly, a client may
 * have switched to another node while its request was in transit, so no change is proposed for a
 * client that has disconnected.
 *
 * A key that holds an ordinary value is rejected, and vice versa. See
 * `docs/internals/cas-buckets.md`.
 */
import { copyTransient, EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { decodeCasValue, encodeCasValue } from "../../consensus/cas/cas-value.ts";
import { casEnvelope } from "../../consensus/cas/messages.ts";
import type { ChangeFunction } from "../../consensus/paxos/operation.ts";
import {
  type CasOptions,
  ABSENT,
  encodeSince,
  decodeCasOptions,
  type Version,
  encodeVersion,
  formatVersion,
} from "../../protocol/cas-options.ts";
import { type Failed, type Outcome, type CoreReceipt, failed } from "../../protocol/outcomes.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { RegisterTaskResult } from "./env.ts";
import type { CoordinatorEnv, RowId } from "./env.ts";
import { CoordinatorOperation } from "./operation.ts";

export class CasOperation extends CoordinatorOperation {
  #options: CasOptions = { operation: 0, since: 0, expected: undefined };
  /** A copy of the value, because the receive buffer is reused before the acceptors respond. */
  #value: Uint8Array = EMPTY_BYTES;
  #isStarted = false;
  #isAbandoned = false;

  start(now: Instant): void {
    const { id: own, forwarder, request, rowId, deadlineAt } = this.admitted;
    const options = decodeCasOptions(request.context)!;
    const { registers } = this.env;
    if (hasPlainValue(this.env, rowId) && !registers.hasValue(rowId.partition, rowId.key)) {
      return this.#finish(now, modeMismatch(request, "a value that was not written in cas mode"));
    }
    if (request.operation === "get") return this.#propose(now);
    this.#options =
      options.operation === 0 ? { ...options, operation: registers.newOperationId() } : options;
    this.#value = copyTransient(request.value);
    if (forwarder === undefined || options.since > 0) return this.#propose(now);
    this.env.effects.send(
      forwarder,
      casEnvelope({ kind: "pending-check-request", request: request.id, id: own }),
    );
    this.env.deadlines.set(this.deadline, deadlineAt);
  }

  override onPendingCheck(now: Instant, isWanted: boolean): void {
    if (this.#isStarted) return;
    if (isWanted) this.#propose(now);
    else this.onDeadline(now);
  }

  #propose(now: Instant): void {
    const { request, rowId, deadlineAt } = this.admitted;
    const { registers, deadlines } = this.env;
    this.#isStarted = true;
    deadlines.cancel(this.deadline);
    const { operation: id, since } = this.#options;
    const change: ChangeFunction = (current, counter) => this.#change(current, counter);
    const operation = since === 0 ? { id, change } : { id, change, since };
    registers.submit(now, {
      partition: rowId.partition,
      key: rowId.key,
      deadlineAt,
      operation: request.operation === "get" ? undefined : operation,
      done: (at, result) => this.#finish(at, this.#outcomeOf(result)),
    });
  }

  /** Never outdated: the register follows layout changes itself, and ends at its deadline. */
  override get isOutdated(): boolean {
    return false;
  }

  /**
   * Applies only until the operation is proposed. After that, the register enforces the deadline.
   */
  onDeadline(now: Instant): void {
    if (this.#isStarted) return;
    const detail = "the forwarding node did not confirm that the request is still pending";
    this.#finish(now, failed("QUORUM_NOT_MET", detail, { needed: 1, got: 0 }));
  }

  /**
   * Only a first attempt is abandoned. A retry carries `since` (see `protocol/cas-options.ts`), so
   * it cannot apply twice even after the register's state is garbage collected.
   */
  override abandon(_now: Instant): void {
    this.#isAbandoned = this.#options.since === 0;
  }

  expire(_now: Instant): void {}
  onLost(_now: Instant, _replica: number): void {}
  protected abandonPending(_now: Instant): void {}

  #change(current: Uint8Array | undefined, counter: number): Uint8Array | undefined | "keep" {
    if (this.#isAbandoned) return "keep";
    const { expected, operation: operationId, keepsTtl } = this.#options;
    const { operation, key, ttlMs: requestedMs, wallMs } = this.admitted.request;
    const before = decodeCasValue(current).version;
    if (expected !== undefined && expected.operationId !== before.operationId) return "keep";
    if (operation === "delete") return current === undefined ? "keep" : undefined;
    const isKept = keepsTtl === true && current !== undefined;
    const keptMs = isKept ? before.expiresAtMs : 0;
    const ttlMs = requestedMs || (isKept ? 0 : (this.env.layout().catalogue.of(key)?.ttlMs ?? 0));
    const expiresAtMs = ttlMs > 0 ? Math.ceil(wallMs + ttlMs) : keptMs;
    return encodeCasValue({ version: { operationId, counter, expiresAtMs }, value: this.#value });
  }

  #outcomeOf(result: RegisterTaskResult): Outcome {
    const { outcome, counter } = result;
    const { operation } = this.admitted.request;
    if (outcome.kind === "unavailable") {
      const { needed, got } = outcome;
      const detail = "fewer than a majority of the key's replicas responded";
      return failed("QUORUM_NOT_MET", detail, { needed, got });
    }
    if (outcome.kind === "unknown") {
      const detail = "the change was sent, but a majority of the replicas did not confirm it";
      return failed("OUTCOME_UNKNOWN", detail, { context: encodeSince(outcome.since) });
    }
    if (this.#isAbandoned && outcome.kind === "kept") {
      return failed("QUORUM_NOT_MET", "the client disconnected or canceled the request", {
        needed: 1,
        got: 0,
      });
    }
    const receipt = this.#receipt(result);
    const { version, value } = decodeCasValue(outcome.value);
    if (outcome.kind === "changed") {
      const isPut = operation === "put";
      const operationId = isPut ? this.#options.operation : 0;
      // A retry may find that its value has already been replaced.
      const isCurrent = isPut && version.operationId === operationId;
      const context = encodeVersion(isCurrent ? version : { ...ABSENT, operationId, counter });
      if (isPut) return { kind: "stored", context, receipt };
      return { kind: "deleted", existed: true, context, receipt };
    }
    const present = outcome.value === undefined ? { ...ABSENT, counter } : version;
    const { operationId } = present;
    const context = encodeVersion(present);
    const { expected = ABSENT } = this.#options;
    const isMet = this.#options.expected === undefined || expected.operationId === operationId;
    // A put that changed nothing is a conflict even if the version matches now. An earlier attempt
    // may have been rejected because of a value that no longer exists.
    if (operation === "put" || (operation === "delete" && !isMet)) {
      return conflict(expected, present);
    }
    if (operation === "delete") return { kind: "deleted", existed: false, context, receipt };
    if (outcome.value === undefined) return { kind: "not-found", context, receipt };
    return { kind: "found", siblings: [{ value, writtenMs: 0 }], context, receipt };
  }

  #receipt({ outcome, voters }: RegisterTaskResult): CoreReceipt {
    const { writeReplicas, replicas, epoch } = this.admitted;
    let stored = 0;
    for (let index = 0; index < writeReplicas.length; index++) {
      if (voters.includes(writeReplicas[index]!)) stored |= 1 << index;
    }
    const isDecided = outcome.kind !== "unavailable" && outcome.kind !== "unknown";
    const siblings = isDecided && outcome.value !== undefined ? 1 : 0;
    const needed = (replicas.length >> 1) + 1;
    const coordinator = this.env.self;
    return { coordinator, epoch, needed, answered: stored, stored, hinted: 0, siblings };
  }

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}

/**
 * Rejects options that a `cas` bucket does not support. It always uses a majority of the replicas.
 */
export function checkCasRequest(request: ClientRequest): Failed | undefined {
  const { r, w, pr, pw, session } = request;
  const hasLevel = r !== "default" || w !== "default" || pr !== "default" || pw !== "default";
  if (hasLevel || session) {
    return failed(
      "INVALID_REQUEST",
      "a cas bucket always uses a majority of the replicas; " +
        "remove consistency, r, w, pr, pw and session",
    );
  }
  if (request.operation === "query" || request.operation === "mutate") {
    return failed(
      "INVALID_REQUEST",
      "a cas bucket stores only plain values; use a bucket in another mode for counters " +
        "and collections",
    );
  }
  if (decodeCasOptions(request.context) !== undefined) return undefined;
  return failed("CONTEXT_INVALID", "the context is not a version from a cas bucket");
}

/** A key is either ordinary or `cas`, because neither mode can see or replace the other's value. */
export function modeMismatch({ mode }: ClientRequest, description: string): Failed {
  return failed(
    "INVALID_REQUEST",
    `the key holds ${description}, and cannot be used in ${mode} mode; use the mode ` +
      "in which it was written, or another key",
  );
}

function conflict(expected: Version, present: Version): Failed {
  const detail = `expected ${formatVersion(expected)}, found ${formatVersion(present)}`;
  return failed("CONFLICT", detail, { context: encodeVersion(present) });
}

/**
 * Whether the local row holds an ordinary value. This is the counterpart of `Registers.hasValue`.
 * Concurrent writes can give a key both. Each mode then reaches its own value and can delete it.
 */
export function hasPlainValue(
  { localReplica }: CoordinatorEnv,
  { partition, key }: RowId,
): boolean {
  if (localReplica.recordBytes(partition, key) === undefined) return false;
  const row = localReplica.load(partition, key);
  return row !== DAMAGED && row.record.dots.length > 0;
}
