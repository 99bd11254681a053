/**
 * A request to a `cas` bucket: an operation on the one register of its key.
 *
 *     get                     found · not-found
 *     put, delete             stored · deleted
 *       if it is still …      CONFLICT, with the version that is there
 *     no majority             QUORUM_NOT_MET, nothing was changed
 *     it may have been done   OUTCOME_UNKNOWN; to try again with the same terms is safe
 *
 * One that another node has sent on may come long after that node gave it up, and after it was done
 * elsewhere and forgotten. So before a change is tried for the first time, that node has to say
 * that it is still wanted. In the same way a client may have turned to another node, while what it
 * had asked of this one was on its way: of whoever is gone nothing is proposed any more.
 *
 * The value is kept behind the id of the operation that made it, which is its version. A key that
 * holds a value in the ordinary way is refused, as the other way round: see `docs/internals/cas-buckets.md`.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { casEnvelope } from "../../consensus/cas/messages.ts";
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
import { CoordinatorOperation } from "./operation.ts";

interface CasValue {
  readonly operationId: number;
  readonly value: Uint8Array;
}

const HEADER_BYTES = 8;

export class CasOperation extends CoordinatorOperation {
  #options: CasOptions = { operation: 0, since: 0, expected: undefined };
  /** What came in a frame is gone when others have answered. */
  #value: Uint8Array = EMPTY_BYTES;
  #isStarted = false;
  #isAbandoned = false;

  start(now: Instant): void {
    const { id: own, forwarder, request, deadlineAt } = this.admitted;
    const options = decodeCasOptions(request.context)!;
    const { registers } = this.env;
    if (this.#hasNonCasValue()) {
      return this.#finish(now, modeMismatch(request, "a value of another mode"));
    }
    this.#options =
      options.operation === 0 ? { ...options, operation: registers.newOperationId() } : options;
    this.#value = request.value.slice();
    const isRead = request.operation === "get";
    if (forwarder === undefined || isRead || options.since > 0) return this.#propose(now);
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
    const operationId = (current: Uint8Array | undefined): Uint8Array | undefined | "keep" =>
      this.#change(current);
    const operation = { id, change: operationId, ...(since === 0 ? {} : { since }) };
    registers.submit(now, {
      ...rowId,
      deadlineAt,
      operation: request.operation === "get" ? undefined : operation,
      done: (at, result) => this.#finish(at, this.#outcomeOf(result)),
    });
  }

  /** Its register follows the layout by itself, and ends at its deadline. */
  override get isOutdated(): boolean {
    return false;
  }

  /** Until it has begun; then its register ends it. */
  onDeadline(now: Instant): void {
    if (this.#isStarted) return;
    const detail = "the node that sent it on does not say that it is still wanted";
    this.#finish(now, failed("QUORUM_NOT_MET", detail, { needed: 1, got: 0 }));
  }

  /** One that is tried again knows since when: what is forgotten cannot mislead it. */
  override abandon(_now: Instant): void {
    this.#isAbandoned = this.#options.since === 0;
  }

  expire(_now: Instant): void {}
  onLost(_now: Instant, _owner: number): void {}
  protected abandonPending(_now: Instant): void {}

  /** As far as this node can read: as `Registers.hasValue`, the other way round. */
  #hasNonCasValue(): boolean {
    const { partition, key } = this.admitted.rowId;
    const bytes = this.env.localReplica.recordBytes(partition, key);
    if (bytes === undefined) return false;
    const row = this.env.localReplica.load(partition, key);
    return row !== DAMAGED && row.record.dots.length > 0;
  }

  #change(current: Uint8Array | undefined): Uint8Array | undefined | "keep" {
    if (this.#isAbandoned) return "keep";
    const { expected, operation } = this.#options;
    const { operationId } = decodeCasValue(current);
    if (expected !== undefined && expected.operationId !== operationId) return "keep";
    if (this.admitted.request.operation === "delete") {
      return current === undefined ? "keep" : undefined;
    }
    const value = this.#value;
    const writer = new ByteWriter(HEADER_BYTES + value.length);
    writer.u64(operation);
    writer.raw(value);
    return writer.finish();
  }

  #outcomeOf(result: RegisterTaskResult): Outcome {
    const { outcome, counter } = result;
    const { operation } = this.admitted.request;
    if (outcome.kind === "unavailable") {
      const { needed, got } = outcome;
      const detail = "no majority of the owners answered for the register of this key";
      return failed("QUORUM_NOT_MET", detail, { needed, got });
    }
    if (outcome.kind === "unknown") {
      const detail = "the change was sent, and no majority has confirmed it";
      return failed("OUTCOME_UNKNOWN", detail, { context: encodeSince(outcome.since) });
    }
    if (this.#isAbandoned && outcome.kind === "kept") {
      return failed("QUORUM_NOT_MET", "its client is gone", { needed: 1, got: 0 });
    }
    const receipt = this.#receipt(result);
    if (outcome.kind === "changed") {
      const isPut = operation === "put";
      const operationId = isPut ? this.#options.operation : 0;
      const context = encodeVersion({ operationId, counter });
      if (isPut) return { kind: "stored", context, receipt };
      return { kind: "deleted", existed: true, context, receipt };
    }
    const { operationId, value } = decodeCasValue(outcome.value);
    const present = { operationId, counter };
    const context = encodeVersion(present);
    const { expected = ABSENT } = this.#options;
    const isMet = this.#options.expected === undefined || expected.operationId === operationId;
    // An earlier try of a put may have been refused for what is not there any more.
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
    for (const [index, holder] of writeReplicas.entries()) {
      if (voters.includes(holder)) stored |= 1 << index;
    }
    const isDecided = outcome.kind !== "unavailable" && outcome.kind !== "unknown";
    const siblings = isDecided && outcome.value !== undefined ? 1 : 0;
    const needed = (replicas.length >> 1) + 1;
    const counts = { needed, answered: stored, stored, hinted: 0, siblings };
    return { coordinator: this.env.self, epoch, ...counts };
  }

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}

/** What a request to such a bucket cannot ask for: a majority of the owners it is, always. */
export function checkCasRequest(request: ClientRequest): Failed | undefined {
  const { r, w, pr, pw, session, ttlMs } = request;
  const hasLevel = [r, w, pr, pw].some((level) => level !== "default");
  if (hasLevel || session || ttlMs !== 0) {
    return failed("INVALID_REQUEST", "a cas bucket takes no r, w, pr, pw, session or ttlMs");
  }
  if (request.operation === "query" || request.operation === "mutate") {
    return failed("INVALID_REQUEST", "a cas bucket holds values alone, which have no parts");
  }
  if (decodeCasOptions(request.context) !== undefined) return undefined;
  return failed("CONTEXT_INVALID", "this is no version of a value in a cas bucket");
}

/** One key is used in one way: what the other way has stored would be neither seen nor replaced. */
export function modeMismatch({ mode }: ClientRequest, description: string): Failed {
  return failed(
    "INVALID_REQUEST",
    `the key holds ${description}, and cannot be used as ${mode} too`,
  );
}

function conflict(expected: Version, present: Version): Failed {
  const detail = `expected ${formatVersion(expected)}, found ${formatVersion(present)}`;
  return failed("CONFLICT", detail, { context: encodeVersion(present) });
}

function decodeCasValue(current: Uint8Array | undefined): CasValue {
  if (current === undefined) return { operationId: 0, value: EMPTY_BYTES };
  const reader = new ByteReader(current);
  return { operationId: reader.u64(), value: reader.raw(reader.remaining) };
}
