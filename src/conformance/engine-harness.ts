/**
 * Support for the conformance tests: a harness that records an engine's completions, and a model of
 * its expected contents.
 *
 * Engines differ here only in how they are created and how their writes complete. `settle` waits
 * until all writes are durable.
 */
import assert from "node:assert/strict";
import type { Random } from "../core/base/random.ts";
import { keyOf, type Key } from "../core/model/keys/key.ts";
import type {
  DiskWriteResult,
  Engine,
  EngineEvents,
  ScanPosition,
  ScanSlice,
} from "../core/storage/engine.ts";

export interface EngineUnderTest {
  readonly engine: Engine;
  /** Flushes, and returns when all writes have completed. */
  settle(): void | Promise<void>;
  /** Advances a simulated disk. It is called repeatedly while the engine closes. */
  advance?(): void;
  /** Reopens the store after the engine was closed. Absent for an engine without persistence. */
  readonly reopen?: EngineFactory;
}

export type EngineFactory = (events: EngineEvents) => EngineUnderTest | Promise<EngineUnderTest>;

export interface EngineHarness extends EngineUnderTest {
  readonly completions: [token: number, answer: DiskWriteResult][];
  readonly canRestart: boolean;
  readonly close: () => Promise<void>;
  /** Closes and reopens the engine, and keeps the recorded completions. */
  readonly restart: () => Promise<EngineHarness>;
}

export type OpenHarness = () => Promise<EngineHarness>;

export async function openHarness(
  createEngine: EngineFactory,
  completions: EngineHarness["completions"],
): Promise<EngineHarness> {
  const instance = await createEngine({
    completed: (token, result) => void completions.push([token, result]),
    failed: (problem) => assert.fail(problem),
  });
  const close = (): Promise<void> => closed(instance);
  return {
    engine: instance.engine,
    settle: () => instance.settle(),
    completions,
    canRestart: instance.reopen !== undefined,
    close,
    restart: async () => {
      await close();
      assert.ok(instance.reopen !== undefined, "a durable engine must provide reopen");
      return openHarness(instance.reopen, completions);
    },
  };
}

async function closed(instance: EngineUnderTest): Promise<void> {
  let isClosed = false;
  instance.engine.close(() => (isClosed = true));
  while (!isClosed) {
    instance.advance?.();
    await nextTick();
  }
}

/** Lets the event loop run one iteration. */
export function nextTick(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

export function scanInSlices(
  engine: Engine,
  partition: number,
  limit: number,
  keyspace?: string,
): Key[] {
  const keys: Key[] = [];
  let from: ScanPosition | undefined = undefined;
  do {
    const slice: ScanSlice = engine.scan(partition, from, limit, keyspace);
    assert.ok(slice.entries.length <= limit);
    keys.push(...slice.entries.map((entry) => entry.key));
    from = slice.next;
    const isEncodable = typeof from !== "number" || (Number.isSafeInteger(from) && from >= 0);
    assert.ok(isEncodable, `a numeric scan position must be a non-negative integer, got ${from}`);
  } while (from !== undefined);
  return keys;
}

export type Model = Map<number, Map<Key, Uint8Array>>;

/** Applies a write of one to four rows, some of them removals, to the engine and the model. */
export function writeBoth(
  harness: EngineHarness,
  model: Model,
  random: Random,
  token: number,
): void {
  const writes = Array.from({ length: 1 + random.integer(4) }, () => {
    const partition = [...model.keys()][random.integer(model.size)]!;
    const length = random.integer(random.chance(0.02) ? 20_000 : 100);
    const row = random.chance(0.25) ? undefined : new Uint8Array(length).fill(token);
    return { partition, key: key(`${random.integer(random.chance(0.5) ? 10 : 500)}`), row };
  });
  // Overwrite the buffers after the call, to check that the engine copied them.
  const borrowed = writes.map((write) => ({ ...write, row: write.row?.slice() }));
  harness.engine.write(borrowed, token);
  for (const { row } of borrowed) row?.fill(0xee);
  for (const { partition, key: each, row } of writes) {
    if (row === undefined) model.get(partition)!.delete(each);
    else model.get(partition)!.set(each, row);
  }
}

export function assertScanned(
  engine: Engine,
  partition: number,
  rows: ReadonlyMap<Key, Uint8Array>,
  limit: number,
): void {
  const keys = scanInSlices(engine, partition, limit);
  assert.deepEqual(keys.toSorted(), [...rows.keys()].sort());
  for (const each of keys) assert.deepEqual(engine.get(partition, each), rows.get(each));
}

export function statsOf(model: Model): { keys: number; bytes: number } {
  const stats = { keys: 0, bytes: 0 };
  for (const rows of model.values()) {
    for (const [each, row] of rows) {
      stats.keys++;
      stats.bytes += each.length + row.length;
    }
  }
  return stats;
}

export function key(text: string): Key {
  return keyOf("bucket", text);
}

export function bytes(...values: number[]): Uint8Array {
  return Uint8Array.from(values);
}
