/**
 * Decodes the rows and deltas that nodes store and send, for use by checkers.
 *
 * Rows and deltas are immutable, so each decoded record is cached by the identity of its byte
 * array. All checkers share one decoding of a row.
 */
import { assert } from "#src/core/base/assert.ts";
import { utf8Decode } from "#src/core/base/utf8.ts";
import type { Dot, CausalRecord } from "#src/core/model/causality/record.ts";
import { EMPTY_RECORD } from "#src/core/model/causality/record.ts";
import { decodeRecord } from "#src/core/model/causality/record-codec.ts";
import { registerValue } from "#src/core/model/causality/register.ts";
import { contains } from "#src/core/model/causality/context.ts";
import { decodeHintRow } from "#src/core/dynamo/handoff/hint-row.ts";
import { decodeRow } from "#src/core/storage/row.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { RowRead } from "#src/core/storage/engine.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";

const decodedRows = new WeakMap<Uint8Array, CausalRecord>();
const decodedDeltas = new WeakMap<Uint8Array, CausalRecord>();

/** Returns the record in a row: empty if there is no row, undefined if the row is damaged. */
export function recordOf(row: RowRead): CausalRecord | undefined {
  if (row === DAMAGED) return undefined;
  if (row === undefined) return EMPTY_RECORD;
  let record = decodedRows.get(row);
  if (record === undefined) {
    record = decodeRow(row)?.record;
    assert(record !== undefined, "a node stored a malformed row of {} bytes", row.length);
    decodedRows.set(row, record);
  }
  return record;
}

/**
 * Returns the record in a `write` message: the new dot, if any, and the context that it replaces.
 */
export function deltaOf(bytes: Uint8Array): CausalRecord {
  let record = decodedDeltas.get(bytes);
  if (record === undefined) {
    record = decodeRecord(bytes);
    assert(record !== undefined, "a node sent a malformed delta of {} bytes", bytes.length);
    decodedDeltas.set(bytes, record);
  }
  return record;
}

/** Returns the merged record of all holders of a key, as a read of all replicas would. */
export function mergedRecord(run: RunView, key: Key): CausalRecord {
  return unionOf(run, key, (node) => run.row(node, key));
}

/**
 * Returns the merged record that is certain to survive if all nodes crash, including hints. A
 * damaged row is excluded, even though a crash might bring back its previous version.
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

/** Decodes a hint row. Returns undefined if it is absent or damaged. */
export function hintOf(row: RowRead): DecodedHint | undefined {
  if (row === undefined || row === DAMAGED) return undefined;
  const hint = decodeHintRow(row);
  const record = hint === undefined ? undefined : decodeRecord(hint.record);
  assert(record !== undefined, "a node stored a malformed hint of {} bytes", row.length);
  return { targets: new Set(hint!.targets), record };
}

export function valueOf(dot: Dot): string {
  return utf8Decode(registerValue(dot)) ?? "(not text)";
}

function isLive(record: CausalRecord, dot: Dot): boolean {
  return record.dots.some((live) => sameDot(live, dot));
}

/** Returns true if the record's context covers the dot but the dot is no longer live. */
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

/** The fields that identify a dot. */
type DotId = Pick<Dot, "high" | "low" | "epoch" | "n">;

function unionOf(run: RunView, key: Key, rowOf: (node: NodeId) => RowRead): CausalRecord {
  let union = EMPTY_RECORD;
  for (const replica of run.holders(key).all) {
    const record = recordOf(rowOf(replica));
    if (record !== undefined) union = union.join(record);
  }
  return union;
}
