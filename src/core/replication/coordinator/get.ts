/** Coordinates a get or a query of one key. `read-operation.ts` describes its states. */
import type { Instant } from "../../base/instant.ts";
import { encodeRecord } from "../../model/causality/record-codec.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import { siblingsOf } from "../../model/causality/register.ts";
import { answerQuery } from "../../model/crdt/answer-query.ts";
import { clientContextOf } from "../../model/crdt/client-context.ts";
import { Collection } from "../../model/crdt/collection.ts";
import { NAMED_PARTS_MAX } from "../../model/crdt/mutation.ts";
import { decodeQuery } from "../../model/crdt/query.ts";
import { checkDataType, hasMarker } from "../../model/crdt/data-type.ts";
import { type CoreReceipt, type Failed, type Outcome, failed } from "../../protocol/outcomes.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import { isCollectionQuery } from "./collection-routing.ts";
import type { CoordinatorEnv } from "./env.ts";
import { type AdmittedRequest, contextFor } from "./operation.ts";
import { ReadOperation } from "./read-operation.ts";
import { RecordRead, type StartedRead } from "./record-read.ts";

export const UNDECODABLE_QUERY: Failed = failed(
  "INVALID_REQUEST",
  `the collection query cannot be decoded; name at most ${NAMED_PARTS_MAX} members in it, and ` +
    "check that the client and the node run compatible versions",
);

export class GetOperation extends ReadOperation<CausalRecord> {
  readonly #read: RecordRead;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    const read = new RecordRead(env, admitted);
    super(env, admitted, read);
    this.#read = read;
  }

  /** Continues a get that the fast path has started. */
  resume(now: Instant, started: StartedRead): void {
    this.#read.resume(started);
    this.awaitReplicas(now, this.admitted.startedAt);
  }

  /** `stored` is a bitmask of the replicas that store exactly this record. */
  protected succeed(now: Instant, record: CausalRecord, stored: number): void {
    const { env, admitted } = this;
    if (hasMarker(record) && isCollectionQuery(admitted.request)) {
      env.localReplica.repair(admitted.rowId, { record, bytes: encodeRecord(record) });
      return env.restartAsCollection(now, admitted.id);
    }
    const isQuery = admitted.request.operation === "query";
    const { tracker } = this.quorumRead;
    const outcome = isQuery
      ? this.#partsOutcome(record, stored)
      : valueOutcome(env, admitted.request, record, this.receipt(tracker, stored, 1));
    this.respond(now, outcome);
    this.quorumRead.startReadRepair(now, 0);
  }

  /**
   * Returns the requested parts of a collection in their stored form. The client interprets them.
   */
  #partsOutcome(record: CausalRecord, stored: number): Outcome {
    const query = decodeQuery(this.admitted.request.value);
    if (query === undefined) return UNDECODABLE_QUERY;
    if (hasMarker(record)) {
      // The header may have no parts, so that only its marker shows the type.
      const problem = checkDataType(record, query.dataType, this.env.wall.ms);
      if (problem !== undefined) return failed("WRONG_TYPE", problem);
    }
    const answer = answerQuery(Collection.of(record), query, this.env.wall.ms);
    if ("code" in answer) return failed(answer.code, answer.detail);
    const receipt = this.receipt(this.quorumRead.tracker, stored, 0);
    const parts = encodeRecord(answer.record);
    const { summary } = answer;
    return { kind: "parts", parts, summary, context: this.seal(clientContextOf(record)), receipt };
  }
}

/** Returns the result of a get. It sets the number of siblings in the receipt. */
export function valueOutcome(
  env: CoordinatorEnv,
  request: ClientRequest,
  record: CausalRecord,
  counts: CoreReceipt,
  wallMs: number = env.wall.ms,
): Outcome {
  const all = siblingsOf(record, wallMs);
  const problem = all.length === 0 ? checkDataType(record, "text", wallMs) : undefined;
  if (problem !== undefined) return failed("WRONG_TYPE", problem);
  const siblings = request.mode === "lww" && all.length > 1 ? all.slice(0, 1) : all;
  const context = contextFor(env, request, clientContextOf(record));
  const count = siblings.length;
  const receipt = count === counts.siblings ? counts : { ...counts, siblings: count };
  if (count > 1) env.effects.emit({ kind: "siblings-seen", key: request.key, count });
  return count === 0
    ? { kind: "not-found", context, receipt }
    : { kind: "found", siblings, context, receipt };
}
