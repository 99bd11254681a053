import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { type Key, keyspace, orderedPrefix, prefixBounds } from "../model/ring/key.ts";
import type { ScanPosition } from "./engine.ts";
import { KeyspaceScanner, seekWithin } from "./key-selection.ts";
import { MemoryEngine } from "./memory-engine.ts";

const TUPLES = keyspace("b", "tuple");
const LENGTHS = [1, 2, 3];

test("keyspace scanner: a search by prefix finds every match, and reads few other rows", () => {
  const random = new Random("tuples");
  const letters = (length: number): string =>
    Array.from({ length }, () => random.pick(["\0", "a", "b", "c", "\xff"])).join("");
  const keys = Array.from(
    { length: 3_000 },
    (_, n) => `${orderedPrefix("b", "tuple", letters(random.pick(LENGTHS)))}${n}` as Key,
  ).toSorted();
  const engine = new MemoryEngine({ completed: () => {}, failed: () => {} }, { high: 1, low: 2 });
  for (const key of keys) engine.write([{ partition: 0, key, row: Uint8Array.of(0) }], 0);
  for (const start of ["a", "\0", "\xff", "ab", "b\xff", "\xff\xff\xff", "z"]) {
    const prefix = orderedPrefix("b", "tuple", start);
    for (const limit of [1, 7, 1_000]) {
      const seekers = new Map([[TUPLES, seekWithin(prefixBounds(prefix))]]);
      const scanner = new KeyspaceScanner(engine, [TUPLES], seekers);
      const read: Key[] = [];
      let position: ScanPosition | undefined = undefined;
      do {
        const slice = scanner.scan(0, position, limit);
        read.push(...slice.entries.map(({ key }) => key));
        position = slice.next;
      } while (position !== undefined);
      const isMatch = (key: Key): boolean => key.startsWith(prefix);
      const matches = keys.filter(isMatch);
      assert.deepEqual(read.filter(isMatch), matches);
      // The last slice of a run of matches is at most about as long as the run.
      const others = read.length - matches.length;
      const othersMax = Math.min(matches.length, limit) + 3;
      assert.ok(others <= othersMax, `${others} other rows for ${matches.length} matches`);
    }
  }
});
