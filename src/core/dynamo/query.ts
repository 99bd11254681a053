/** A query is a get that runs a command on the merged record, and returns the command's reply. */
import type { Instant } from "../base/instant.ts";
import { encodeRecord } from "../model/causality/record-codec.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import { clientContextOf } from "../model/crdt/client-context.ts";
import { Collection } from "../model/crdt/collection.ts";
import { checkDataType, hasMarker } from "../model/crdt/data-type.ts";
import { KeyView } from "../model/crdt/key-view.ts";
import { type Outcome, failed } from "../protocol/outcomes.ts";
import { isCollectionQuery } from "../plans/local-rows.ts";
import { queryOutcome } from "../quorum/reads/read-outcomes.ts";
import type { ReplicaRecord } from "../quorum/reads/record-read.ts";
import { SessionRead } from "./session-read.ts";

export class QueryOperation extends SessionRead {
  protected override succeed(now: Instant, { record }: ReplicaRecord, stored: number): void {
    const { env, admitted } = this;
    if ((hasMarker(record) || this.hasChunks) && isCollectionQuery(admitted.request)) {
      env.localReplica.repair(admitted.rowId, { record, bytes: encodeRecord(record) });
      return env.restart(now, admitted.id, { needsIndex: true, runsHere: true });
    }
    this.respond(now, this.#outcomeOf(record, stored));
    this.quorumRead.startReadRepair(now, 0);
  }

  #outcomeOf(record: CausalRecord, stored: number): Outcome {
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
