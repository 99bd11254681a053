/**
 * Coordinates one page of a range. It is a quorum read like a get, with a page of rows in place of
 * one record (`protocol/range-page.ts`). Fallbacks are not queried, because hints are not ordered.
 */
import type { Instant } from "../base/instant.ts";
import type { RangePage } from "../protocol/range-page.ts";
import { type RangeQuery, type RangeResult } from "../protocol/range.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import { type AdmittedRequest } from "../quorum/operation.ts";
import { PageRead, rangeOutcome, rangeResultOf } from "../quorum/reads/range.ts";
import { ReadOperation } from "../quorum/reads/read-operation.ts";

export class RangeOperation extends ReadOperation<RangePage> {
  readonly #limit: number;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    const query = admitted.request.body as RangeQuery;
    super(env, admitted, new PageRead(env, admitted, query));
    this.#limit = query.limit;
  }

  protected succeed(now: Instant, page: RangePage, stored: number): void {
    const receipt = this.receipt(this.quorumRead.tracker, stored, 0);
    const { env, admitted } = this;
    this.respond(now, rangeOutcome(now, env, admitted.rowId.key, this.resultOf(page), receipt));
    this.quorumRead.startReadRepair(now, 0);
  }

  /** A replica rejects a whole page if it has lost rows with unknown keys. */
  protected override fail(now: Instant, detail: string): void {
    const remedies = this.quorumRead.damagedReplicas.map((node) => {
      return (
        `node ${node} has lost records, and serves this range once anti-entropy has repaired it ` +
        "from all other replicas (for the only copy, see gramme inspect --accept-losses)"
      );
    });
    super.fail(now, [detail, ...remedies].join("; "));
  }

  resultOf(page: RangePage): RangeResult {
    return rangeResultOf(this.admitted.rules, page, this.#limit, this.env.wall.ms);
  }
}
