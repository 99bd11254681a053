/**
 * Coordinates one page of a range. It is a quorum read like a get, with a page of rows in place of
 * one record (`protocol/range-page.ts`). Fallbacks are not queried, because hints are not ordered.
 */
import { EMPTY_BYTES } from "../../../base/bytes.ts";
import type { Instant } from "../../../base/instant.ts";
import { ABSENT_DIGEST, encodeRecord } from "../../../model/causality/record-codec.ts";
import { siblingsOf } from "../../../model/causality/register.ts";
import { valueVersionOf } from "../../../model/crdt/key-version.ts";
import type { Key } from "../../../model/ring/key.ts";
import type { NodeId } from "../../../model/ring/node-id.ts";
import { ATOMIC_ITEMS_MAX } from "../../../protocol/atomic-batch.ts";
import { type ReplicationMessage, type RowDelta, readRepair } from "../../../protocol/messages.ts";
import { type LocalPage, type PageRow, RangePage } from "../../../protocol/range-page.ts";
import {
  encodeRangeResult,
  RANGE_BYTES_MAX,
  type RangeQuery,
  type RangeResult,
  type RangeResultEntry,
} from "../../../protocol/range.ts";
import { DAMAGED } from "../../../storage/engine.ts";
import type { CoordinatorEnv } from "../env.ts";
import { type AdmittedRequest, remainingMs } from "../operation.ts";
import { QuorumRead } from "./quorum-read.ts";
import { SessionRead, type UnstoredResult } from "./session-read.ts";
import type { CoreReceipt, Outcome } from "../../../protocol/outcomes.ts";
import type { BucketRules } from "../../../model/ring/catalogue.ts";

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

/** A merged page can exceed the limits, because each replica may have contributed other rows. */
export function rangeResultOf(
  { isLinearizable }: BucketRules,
  { rows, isFull }: RangePage,
  limit: number,
  wallMs: number,
): RangeResult {
  const entries: RangeResultEntry[] = [];
  let bytes = 0;
  for (const row of rows) {
    const entry = row.plain ?? entryOf(row, isLinearizable, wallMs);
    if (entry === undefined) continue;
    const { suffix, values } = entry;
    bytes += values.reduce((sum, value) => sum + value.length, suffix.length);
    if (entries.length === limit || (bytes > RANGE_BYTES_MAX && entries.length > 0)) {
      return { entries, next: entries.at(-1)!.suffix };
    }
    entries.push(entry);
  }
  return { entries, next: isFull ? rows.at(-1)!.suffix : undefined };
}

function entryOf(
  { suffix, record, isDamaged }: PageRow,
  onlyNewest: boolean,
  wallMs: number,
): RangeResultEntry | undefined {
  const all = isDamaged ? [] : siblingsOf(record, wallMs);
  if (all.length === 0 && !isDamaged) return undefined;
  const values = (onlyNewest ? all.slice(0, 1) : all).map(({ value }) => value);
  return { suffix, values, version: valueVersionOf(record, wallMs) };
}

export function rangeOutcome(
  now: Instant,
  { sizeLimits }: CoordinatorEnv,
  prefix: Key,
  result: RangeResult,
  receipt: CoreReceipt,
): Outcome {
  if (sizeLimits.of(prefix) !== undefined) {
    for (const { suffix } of result.entries) sizeLimits.onUse(now, (prefix + suffix) as Key);
  }
  return { kind: "result", result: encodeRangeResult(result), context: EMPTY_BYTES, receipt };
}

export class PageRead extends QuorumRead<RangePage> {
  protected override fallbackReadsLeft = 0;
  readonly #query: RangeQuery;
  /** All replicas count live rows at this time, so that equal rows give equal pages. */
  readonly #wallMs: number;
  #digest = ABSENT_DIGEST;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, query: RangeQuery) {
    super(env, admitted, new RangePage(query.reverse, [], false));
    this.#query = query;
    this.#wallMs = Math.floor(env.wall.ms);
  }

  protected readLocal(): RangePage | typeof DAMAGED {
    const local = this.#localPage();
    if (local === DAMAGED) return DAMAGED;
    this.#digest = local.digest();
    return local.page;
  }

  protected rereadLocal(): RangePage | typeof DAMAGED {
    const local = this.#localPage();
    return local === DAMAGED ? DAMAGED : local.page;
  }

  protected request(now: Instant): ReplicationMessage {
    const { id, epoch, rowId } = this.admitted;
    return {
      kind: "range-read",
      id,
      epoch,
      remainingMs: remainingMs(this.admitted, now),
      key: rowId.key,
      digestHigh: this.#digest.high,
      digestLow: this.#digest.low,
      wallMs: this.#wallMs,
      query: this.#query,
    };
  }

  protected decode(bytes: Uint8Array): RangePage | undefined {
    return RangePage.decode(bytes.slice(), this.#query.reverse);
  }

  /** Damaged rows are left to the get that the client sends for them, which needs a majority. */
  protected repair(
    target: NodeId,
    merged: RangePage,
    theirs: RangePage | undefined,
    late: boolean,
  ): void {
    const { rowId, epoch, gcEpoch } = this.admitted;
    const { effects, localReplica, self } = this.env;
    const { partition } = rowId;
    for (const { suffix, record } of theirs?.missingFrom(merged) ?? []) {
      const key = (rowId.key + suffix) as Key;
      const bytes = encodeRecord(record);
      if (target === self) localReplica.repair({ partition, key }, { record, bytes });
      else effects.send(target, readRepair(epoch, gcEpoch, key, bytes));
      effects.emit({ kind: "read-repaired", key, target, late });
    }
  }

  #localPage(): LocalPage | typeof DAMAGED {
    return this.env.localReplica.page(this.admitted.rowId, this.#query, this.#wallMs);
  }
}
