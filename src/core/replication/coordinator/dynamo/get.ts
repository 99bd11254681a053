/** Coordinates a get or a query of one key. `read-operation.ts` describes its states. */
import type { Instant } from "../../../base/instant.ts";
import { encodeRecord } from "../../../model/causality/record-codec.ts";
import type { CausalRecord } from "../../../model/causality/record.ts";
import { clientContextOf } from "../../../model/crdt/client-context.ts";
import { Collection } from "../../../model/crdt/collection.ts";
import { checkDataType, hasMarker } from "../../../model/crdt/data-type.ts";
import { KeyView } from "../../../model/crdt/key-view.ts";
import { type Outcome, failed } from "../../../protocol/outcomes.ts";
import type { CoordinatorEnv } from "../env.ts";
import { isCollectionQuery } from "../plans/local-rows.ts";
import type { AdmittedRequest } from "../operation.ts";
import { SessionRead, type UnstoredResult } from "../reads/session-read.ts";
import { queryOutcome, valueOutcome } from "../reads/read-outcomes.ts";
import { RecordRead, type StartedRead } from "../reads/record-read.ts";

export class GetOperation extends SessionRead<CausalRecord> {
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

  protected unstored(result: CausalRecord): UnstoredResult<CausalRecord> {
    return { result, rows: [{ key: this.admitted.rowId.key, delta: encodeRecord(result) }] };
  }

  /** `stored` is a bitmask of the replicas that store exactly this record. */
  protected succeed(now: Instant, record: CausalRecord, stored: number): void {
    const { env, admitted } = this;
    if ((hasMarker(record) || this.hasChunks) && isCollectionQuery(admitted.request)) {
      env.localReplica.repair(admitted.rowId, { record, bytes: encodeRecord(record) });
      return env.restart(now, admitted.id, { needsIndex: true, runsHere: true });
    }
    const isQuery = admitted.request.operation === "query";
    const { tracker } = this.quorumRead;
    const outcome = isQuery
      ? this.#queryOutcome(record, stored)
      : valueOutcome(env, admitted, record, this.receipt(tracker, stored, 1));
    this.respond(now, outcome);
    this.quorumRead.startReadRepair(now, 0);
  }

  #queryOutcome(record: CausalRecord, stored: number): Outcome {
    const { env, admitted } = this;
    // Only a query of a text gets here with a marker. The header may have no parts to show the
    // type.
    const problem = hasMarker(record) ? checkDataType(record, "text", env.wall.ms) : undefined;
    if (problem !== undefined) return failed("WRONG_TYPE", problem);
    const view = new KeyView(Collection.of(record), env.wall.ms);
    const receipt = this.receipt(this.quorumRead.tracker, stored, 0);
    return queryOutcome(env, admitted, view, clientContextOf(record), receipt);
  }
}
