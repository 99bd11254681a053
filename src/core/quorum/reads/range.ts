/** The quorum read of one page of a range, and its result. */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { ABSENT_DIGEST, encodeRecord } from "../../model/causality/record-codec.ts";
import { siblingsOf } from "../../model/causality/register.ts";
import { isCounter } from "../../model/crdt/data-type.ts";
import { valueVersionOf } from "../../model/crdt/key-version.ts";
import type { Key } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import { type ReplicationMessage, readRepair } from "../../protocol/messages.ts";
import { type LocalPage, type PageRow, RangePage } from "../../protocol/range-page.ts";
import {
  encodeRangeResult,
  RANGE_BYTES_MAX,
  type RangeQuery,
  type RangeResult,
  type RangeResultEntry,
} from "../../protocol/range.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { CoordinatorEnv } from "../env.ts";
import { type AdmittedRequest, remainingMs } from "../operation.ts";
import { QuorumRead } from "./quorum-read.ts";
import type { CoreReceipt, Outcome } from "../../protocol/outcomes.ts";
import type { BucketRules } from "../../model/buckets/catalogue.ts";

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
  return { suffix, values, version: valueVersionOf(record, wallMs), isCounter: isCounter(record) };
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
