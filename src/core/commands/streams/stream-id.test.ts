import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../../base/utf8.ts";
import { parseDistinctIds } from "./stream-id.ts";

test("stream IDs: dropping repeats takes linear time if all sequence numbers are equal", () => {
  const args = Array.from({ length: 30_000 }, (_, ms) => utf8Encode(`${ms}-0`));
  const start = process.cpuUsage();
  assert.equal([...parseDistinctIds([...args, utf8Encode("7")])].length, args.length);
  assert.ok(process.cpuUsage(start).user < 2_000_000);
});
