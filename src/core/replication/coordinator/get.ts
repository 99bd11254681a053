/** Coordinates a get or a query of one key. `read-operation.ts` describes its states. */
import type { Instant } from "../../base/instant.ts";
import { encodeRecord } from "../../model/causality/record-codec.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import { siblingsOf } from "../../model/causality/register.ts";
import { answerQuery } from "../../model/crdt/answer-query.ts";
import { clientContextOf } from "../../model/crdt/client-context.ts";
import { Collection } from "../../model/crdt/collection.ts";
import { decodeQuery } from "../../model/crdt/query.ts";
import { checkDataType, hasMarker } from "../../model/crdt/data-type.ts";
import { type Failed, type Outcome, failed } from "../../protocol/outcomes.ts";
import { isCollectionQuery } from "./collection-routing.ts";
import type { CoordinatorEnv } from "./env.ts";
import type { AdmittedRequest } from "./operation.ts";
import { ReadOperation } from "./read-operation.ts";
import { RecordRead } from "./record-read.ts";

export const UNDECODABLE_QUERY: Failed = failed(
  "INVALID_REQUEST",
  "the collection query cannot be decoded; check that the client and the node run compatible " +
    "versions",
);

export class GetOperation extends ReadOperation<CausalRecord> {
  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    super(env, admitted, new RecordRead(env, admitted));
  }

  /** `stored` is a bitmask of the replicas that store exactly this record. */
  protected succeed(now: Instant, record: CausalRecord, stored: number): void {
    const { env, admitted } = this;
    if (hasMarker(record) && isCollectionQuery(admitted.request)) {
      env.localReplica.repair(admitted.rowId, { record, bytes: encodeRecord(record) });
      return env.restartAsCollection(now, admitted.id);
    }
    const isQuery = admitted.request.operation === "query";
    this.respond(
      now,
      isQuery ? this.#partsOutcome(record, stored) : this.#valueOutcome(record, stored),
    );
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

  #valueOutcome(record: CausalRecord, stored: number): Outcome {
    const all = siblingsOf(record, this.env.wall.ms);
    const problem = all.length === 0 ? checkDataType(record, "text", this.env.wall.ms) : undefined;
    if (problem !== undefined) return failed("WRONG_TYPE", problem);
    const siblings = this.admitted.request.mode === "lww" ? all.slice(0, 1) : all;
    const context = this.seal(clientContextOf(record));
    const receipt = this.receipt(this.quorumRead.tracker, stored, siblings.length);
    if (siblings.length > 1) {
      const { key } = this.admitted.rowId;
      this.env.effects.emit({ kind: "siblings-seen", key, count: siblings.length });
    }
    return siblings.length === 0
      ? { kind: "not-found", context, receipt }
      : { kind: "found", siblings, context, receipt };
  }
}
