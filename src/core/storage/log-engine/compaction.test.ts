import assert from "node:assert/strict";
import { test } from "node:test";
import { UNCOPIED_BYTES_MIN } from "../../base/bytes.ts";
import { keyOf } from "../../model/keys/key.ts";
import { OpenedEngine, PlainDisk } from "./plain-disk.fixture.ts";

const ROW = new Uint8Array(1000).fill(7);

test("compaction: continuous writes starve neither compaction nor segment indexes", () => {
  const disk = new PlainDisk();
  const opened = new OpenedEngine(disk);
  const indexes = new Set<string>();
  const logs = new Set<string>();
  // Segments fill up much faster than the background job writes their segment indexes.
  for (let round = 0; round < 400; round++) {
    for (let i = 0; i < 5; i++) opened.put(0, keyOf("b", `${i}`), ROW);
    opened.settle();
    opened.engine.work(1 << 20);
    disk.settle();
    for (const name of disk.files.keys()) (name.endsWith(".index") ? indexes : logs).add(name);
  }
  const removed = [...logs].filter((name) => !disk.files.has(name)).length;
  assert.ok(removed > 20, `${removed} of ${logs.size} segments were compacted`);
  assert.ok(
    indexes.size > 20,
    `${indexes.size} segment indexes were written for ${logs.size} segments`,
  );
});

test("compaction: a row that the log does not copy survives a move and a restart", () => {
  const disk = new PlainDisk();
  const opened = new OpenedEngine(disk);
  const large = Uint8Array.from({ length: UNCOPIED_BYTES_MIN }, (_, index) => index % 251);
  const rows = [ROW, large, new Uint8Array(0), large, ROW];
  const assertRows = ({ engine }: OpenedEngine): void => {
    for (const [i, row] of rows.entries()) assert.deepEqual(engine.get(0, keyOf("b", `${i}`)), row);
  };
  for (const [i, row] of rows.entries()) opened.put(0, keyOf("b", `${i}`), row);
  assertRows(opened);
  for (const row of [large, large, large, ROW]) opened.put(0, keyOf("b", "overwritten"), row);
  opened.settle();
  opened.put(0, keyOf("b", "next segment"), ROW);
  opened.drain();
  assert.equal(opened.engine.activity.compactions, 1);
  assertRows(opened);
  opened.close();
  assertRows(new OpenedEngine(disk));
});
