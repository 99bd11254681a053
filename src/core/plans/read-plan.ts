/** The plan of a get, a query or a range in a linearizable bucket. It reads the prepared rows. */
import type { Instant } from "../base/instant.ts";
import { clientContextOf } from "../model/crdt/client-context.ts";
import type { Outcome } from "../protocol/outcomes.ts";
import { DAMAGED } from "../storage/engine.ts";
import { Draft } from "./draft.ts";
import { damagedRow } from "./local-rows.ts";
import { type AdmittedRequest, emptyReceipt } from "../quorum/operation.ts";
import { type Plan, type PlannedWrite, planTimeOf } from "./plan.ts";
import type { Reads } from "./prepare.ts";
import { queryOutcome, valueOutcome } from "../quorum/reads/read-outcomes.ts";
import { rangeOutcome, rangeResultOf } from "../quorum/reads/range.ts";
import type { Key } from "../model/keys/key.ts";

export class ReadPlan implements Plan {
  readonly #reads: Reads;

  constructor({ request: { operation, key, body } }: AdmittedRequest) {
    const firstPage = operation === "range" ? body : undefined;
    this.#reads =
      firstPage === undefined
        ? { keys: [key], needsQuorum: true }
        : { keys: [], ranges: [{ key, bounds: firstPage, firstPage }], needsQuorum: true };
  }

  reads(): Reads {
    return this.#reads;
  }

  writes(): readonly Key[] {
    return [];
  }

  run(now: Instant, write: PlannedWrite): Outcome {
    const { env, admitted, keys } = write;
    const { request } = admitted;
    const receipt = emptyReceipt(env, admitted);
    const wallMs = planTimeOf(env, admitted);
    const range = this.#reads.ranges?.[0];
    if (range !== undefined) {
      const page = keys.ranges.repaired(range).firstPage();
      if ("kind" in page) return page;
      const result = rangeResultOf(admitted.rules, page, range.firstPage!.limit, wallMs);
      return rangeOutcome(now, env, range.key, result, receipt);
    }
    if (request.operation === "get") {
      const row = keys.row(request.key);
      if (row === DAMAGED) return damagedRow(env);
      return valueOutcome(env, admitted, row.record, receipt, wallMs);
    }
    const opened = new Draft(write, wallMs).open(now, request.key)!;
    if ("kind" in opened) return opened;
    const { view, collection } = opened;
    const context = collection === undefined ? clientContextOf(view.stored.header) : undefined;
    return queryOutcome(env, admitted, view, context, receipt);
  }
}
