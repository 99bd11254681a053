import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../../model/keys/key.ts";
import { OpenedEngine, PlainDisk } from "./plain-disk.fixture.ts";

const OLD = new Uint8Array(100).fill(1);
const NEW = new Uint8Array(100).fill(2);

test("segment index job: omits a record only after its replacement is durable", () => {
  const disk = new PlainDisk();
  const opened = new OpenedEngine(disk);
  for (let i = 0; i < 40; i++) {
    opened.put(0, keyOf("b", `${i}`), OLD);
    opened.settle();
  }
  let isIndexed = false;
  for (let i = 0; i < 20; i++) {
    opened.put(0, keyOf("b", `${i}`), NEW);
    // There is no flush here, so only the job's barrier can make this write durable.
    opened.engine.work(1 << 20);
    disk.settle();
    const crashed = new OpenedEngine(disk.copy());
    for (let k = 0; k < 40; k++) {
      const row = crashed.engine.get(0, keyOf("b", `${k}`));
      assert.ok(row instanceof Uint8Array, `row ${k} is gone`);
    }
    isIndexed ||= crashed.log.segments.get(1).isIndexed;
  }
  assert.ok(isIndexed, "no segment index was ever written");
});
