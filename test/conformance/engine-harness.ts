/**
 * What the conformance tests stand on: an engine with the account of its completions, and a model
 * of what it should hold.
 *
 * An engine is told apart from the others only by how it is made and how its completions come:
 * `settle` makes everything that was written durable, however long that takes a real one.
 */
import assert from "node:assert/strict";
import type { Random } from "#src/core/base/random.ts";
import { keyOf, type Key } from "#src/core/model/ring/key.ts";
import type {
  DiskWriteResult,
  Engine,
  EngineEvents,
  ScanPosition,
  ScanSlice,
} from "#src/core/storage/engine.ts";

export interface EngineUnderTest {
  readonly engine: Engine;
  /** Flushes, and comes back when all that was written has been completed. */
  settle(): void | Promise<void>;
  /**
   * A disk that stands still until it is told to go on goes on. Asked for again and again while the
   * engine closes.
   */
  advance?(): void;
  /** Opens the rows of this engine, which was closed, again. An engine that forgets has none. */
  readonly reopen?: EngineFactory;
}

export type EngineFactory = (events: EngineEvents) => EngineUnderTest | Promise<EngineUnderTest>;

export interface EngineHarness extends EngineUnderTest {
  readonly completions: [token: number, answer: DiskWriteResult][];
  readonly canRestart: boolean;
  readonly close: () => Promise<void>;
  /** Closes, opens again and goes on counting completions. */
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
      assert.ok(instance.reopen !== undefined, "an engine that remembers can be reopened");
      return openHarness(instance.reopen, completions);
    },
  };
}

export async function closed(instance: EngineUnderTest): Promise<void> {
  let isClosed = false;
  instance.engine.close(() => (isClosed = true));
  while (!isClosed) {
    instance.advance?.();
    await nextTick();
  }
}

/** Whatever is ready in the event loop happens. */
export function nextTick(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

export function scanInSlices(engine: Engine, partition: number, limit: number): Key[] {
  const keys: Key[] = [];
  let from: ScanPosition | undefined = undefined;
  do {
    const slice: ScanSlice = engine.scan(partition, from, limit);
    assert.ok(slice.entries.length <= limit);
    keys.push(...slice.entries.map((entry) => entry.key));
    from = slice.next;
  } while (from !== undefined);
  return keys;
}

export type Model = Map<number, Map<Key, Uint8Array>>;

/** A write of one to four rows, some of them removed, to the engine and to the model. */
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
  // The bytes are the caller's again after the call.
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
