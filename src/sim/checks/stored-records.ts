/**
 * How a checker reads what nodes store and send: opened, and each array of bytes only once.
 *
 * Rows and deltas never change after they were handed over, so the bytes themselves are the name
 * under which the opened record is remembered. Ten checkers may look at one row for the price of
 * one.
 */
import { assert } from "../../core/base/assert.ts";
import { utf8Decode } from "../../core/base/utf8.ts";
import type { Dot, CausalRecord } from "../../core/model/causality/record.ts";
import { EMPTY_RECORD } from "../../core/model/causality/record.ts";
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import { registerValue } from "../../core/model/causality/register.ts";
import { contains } from "../../core/model/causality/context.ts";
import { decodeHintRow } from "../../core/replication/handoff/hint-row.ts";
import { decodeRow } from "../../core/replication/replica/row.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { RowRead } from "../../core/storage/engine.ts";
import { DAMAGED } from "../../core/storage/engine.ts";
import type { RunView } from "../cluster/checker.ts";

const decodedRows = new WeakMap<Uint8Array, CausalRecord>();
const decodedDeltas = new WeakMap<Uint8Array, CausalRecord>();

/** The record in a row; the empty one when there is no row, undefined when it cannot be read. */
export function recordOf(row: RowRead): CausalRecord | undefined {
  if (row === DAMAGED) return undefined;
  if (row === undefined) return EMPTY_RECORD;
  let record = decodedRows.get(row);
  if (record === undefined) {
    record = decodeRow(row)?.record;
    assert(record !== undefined, "a node stored a row of {} bytes that is no row", row.length);
    decodedRows.set(row, record);
  }
  return record;
}

/** The record in a `write` message: a new dot, if any, and what it replaces. */
export function deltaOf(bytes: Uint8Array): CausalRecord {
  let record = decodedDeltas.get(bytes);
  if (record === undefined) {
    record = decodeRecord(bytes);
    assert(record !== undefined, "a node sent a delta of {} bytes that is no record", bytes.length);
    decodedDeltas.set(bytes, record);
  }
  return record;
}

/** Everything that the owners of a key know together, as they would answer a read of all. */
export function mergedRecord(run: RunView, key: Key): CausalRecord {
  return unionOf(run, key, (node) => run.row(node, key));
}

/**
 * The same, of what is sure to be left if all of them crash: a row that cannot be read now is not
 * counted on, though a crash might bring back the one before it. What others keep for owners that
 * cannot be reached is left too.
 */
export function durableRecord(run: RunView, key: Key): CausalRecord {
  let record = unionOf(run, key, (node) => {
    return run.row(node, key) === DAMAGED ? DAMAGED : run.durableRow(node, key);
  });
  for (const node of run.nodes) {
    const hint = hintOf(run.durableHint(node, key));
    if (hint !== undefined) record = record.join(hint.record);
  }
  return record;
}

export interface DecodedHint {
  readonly targets: ReadonlySet<NodeId>;
  readonly record: CausalRecord;
}

/** What a node keeps for owners that cannot be reached. */
export function hintOf(row: RowRead): DecodedHint | undefined {
  if (row === undefined || row === DAMAGED) return undefined;
  const hint = decodeHintRow(row);
  const record = hint === undefined ? undefined : decodeRecord(hint.record);
  assert(record !== undefined, "a node stored {} bytes that are no hint", row.length);
  return { targets: new Set(hint!.targets), record };
}

export function valueOf(dot: Dot): string {
  return utf8Decode(registerValue(dot)) ?? "(not text)";
}

export function isLive(record: CausalRecord, dot: Dot): boolean {
  return record.dots.some((live) => sameDot(live, dot));
}

/** The record knows the dot, and knows that it was replaced or deleted. */
export function isSuperseded(record: CausalRecord, dot: Dot): boolean {
  return contains(record.context, dot, dot.n) && !isLive(record, dot);
}

export function sameDot(left: DotId, right: DotId): boolean {
  return (
    left.n === right.n &&
    left.epoch === right.epoch &&
    left.low === right.low &&
    left.high === right.high
  );
}

/** What tells one dot from another. */
type DotId = Pick<Dot, "high" | "low" | "epoch" | "n">;

function unionOf(run: RunView, key: Key, rowOf: (node: NodeId) => RowRead): CausalRecord {
  let union = EMPTY_RECORD;
  for (const replica of run.holders(key).all) {
    const record = recordOf(rowOf(replica));
    if (record !== undefined) union = union.join(record);
  }
  return union;
}
