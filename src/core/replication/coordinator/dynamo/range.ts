/**
 * Coordinates one page of a range. It is a quorum read like a get, with a page of rows in place of
 * one record (`protocol/range-page.ts`). Fallbacks are not queried, because hints are not ordered.
 */
import type { Instant } from "../../../base/instant.ts";
import { encodeRecord } from "../../../model/causality/record-codec.ts";
import type { Key } from "../../../model/ring/key.ts";
import { ATOMIC_ITEMS_MAX } from "../../../protocol/atomic-batch.ts";
import { type RowDelta } from "../../../protocol/messages.ts";
import { RangePage } from "../../../protocol/range-page.ts";
import { RANGE_BYTES_MAX, type RangeQuery, type RangeResult } from "../../../protocol/range.ts";
import type { CoordinatorEnv } from "../env.ts";
import { type AdmittedRequest } from "../operation.ts";
import { SessionRead, type UnstoredResult } from "./session-read.ts";
import { PageRead, rangeOutcome, rangeResultOf } from "../reads/range.ts";

export class RangeOperation extends SessionRead<RangePage> {
  readonly #limit: number;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    const query = admitted.request.body as RangeQuery;
    super(env, admitted, new PageRead(env, admitted, query));
    this.#limit = query.limit;
  }

  /** The page ends early if its write-back would not fit into one write. */
  protected unstored(page: RangePage): UnstoredResult<RangePage> {
    const missing = new Set(this.quorumRead.responses().flatMap((each) => each.missingFrom(page)));
    const rows: RowDelta[] = [];
    let bytesLeft = Math.min(RANGE_BYTES_MAX, this.env.config.recordBytesMax / 2);
    for (const [at, row] of page.rows.entries()) {
      if (row.isDamaged || !missing.has(row)) continue;
      const [key, delta] = [
        (this.admitted.rowId.key + row.suffix) as Key,
        encodeRecord(row.record),
      ];
      bytesLeft -= key.length + delta.length;
      if (rows.length === ATOMIC_ITEMS_MAX || (bytesLeft < 0 && rows.length > 0)) {
        return { result: new RangePage(page.reverse, page.rows.slice(0, at), true), rows };
      }
      rows.push({ key, delta });
    }
    return { result: page, rows };
  }

  protected succeed(now: Instant, page: RangePage, stored: number): void {
    const all = this.receipt(this.quorumRead.tracker, stored, 0);
    const receipt = { ...all, answered: all.answered & this.sources };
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
