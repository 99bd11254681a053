/** Reads every row of a partition that is still readable, and reports those that are not. */
import { boundAfter, type Key, type KeyBounds } from "../../core/model/keys/key.ts";
import { DAMAGED, type Engine, type RangeRow } from "../../core/storage/engine.ts";
import { LEAVES } from "../../core/storage/merkle-shape.ts";
import { KEYS_END } from "../../core/storage/scan-ordered.ts";
import { PartitionCursor } from "../../core/storage/partition-cursor.ts";
import { leafKey, parseKey, rowKey } from "./engines/database-keys.ts";
import type { DatabaseEntry } from "./engines/database.ts";
import { OrderedEngine } from "./engines/ordered-engine.ts";

/** Stands for an unreadable range, whose keys are unknown. */
export const GAP = "gap";

/** It is small, because rows may be large. */
const SLICE_ROWS = 64;

/** Nothing may write to the partition meanwhile. */
export function* salvageRows(engine: Engine, partition: number): Generator<RangeRow | typeof GAP> {
  if (engine instanceof OrderedEngine) return yield* salvageOrdered(engine, partition);
  for (const cursor = new PartitionCursor(engine, partition); !cursor.isDone;) {
    const { entries, damaged } = cursor.read(SLICE_ROWS);
    yield* entries;
    for (const key of damaged) yield { key, row: DAMAGED };
  }
}

/**
 * `OrderedEngine.scan` fails the engine at an unreadable range, so this reads the database. After
 * such a range, it takes the remaining keys from the leaf entries, and reads their rows one by one.
 */
function* salvageOrdered(
  engine: OrderedEngine,
  partition: number,
): Generator<RangeRow | typeof GAP> {
  const rows = { from: rowKey(partition, ""), to: rowKey(partition, KEYS_END) };
  let last = "" as Key;
  for (const entry of entriesOf(engine, rows)) {
    if (entry === GAP) {
      yield GAP;
      return yield* salvageByLeaves(engine, partition, last);
    }
    last = parseKey(entry[0]).key;
    yield { key: last, row: engine.verify(partition, last, entry[1])! };
  }
}

function* salvageByLeaves(
  engine: OrderedEngine,
  partition: number,
  after: Key,
): Generator<RangeRow> {
  for (let leaf = 0; leaf < LEAVES; leaf++) {
    const bounds = { from: leafKey(partition, leaf, after), to: leafKey(partition, leaf + 1) };
    for (const entry of entriesOf(engine, bounds)) {
      if (entry === GAP) break;
      const { key } = parseKey(entry[0]);
      if (key !== after) yield { key, row: engine.read(partition, key) ?? DAMAGED };
    }
  }
}

/** Ends with `GAP` at the first entry that is unreadable. */
function* entriesOf(
  engine: OrderedEngine,
  { from, to }: KeyBounds,
): Generator<DatabaseEntry | typeof GAP> {
  for (let [start, limit] = [from, SLICE_ROWS]; ;) {
    let slice: readonly DatabaseEntry[];
    try {
      slice = engine.entries({ from: start, to }, limit);
    } catch {
      if (limit === 1) return yield GAP;
      limit = 1;
      continue;
    }
    yield* slice;
    if (slice.length < limit) return;
    start = boundAfter(slice.at(-1)![0]);
  }
}
