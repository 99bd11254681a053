import assert from "node:assert/strict";
import { test } from "node:test";
import { RecentWrites } from "#src/core/repair/anti-entropy/recent-writes.ts";

test("recent writes: a write is recent for one to two windows", () => {
  const recent = new RecentWrites(100);
  assert.ok(!recent.has(1000, 1));
  recent.onWrite(1000, 1);
  assert.ok(recent.has(1000, 1));
  assert.ok(!recent.has(1000, 2));
  assert.ok(recent.has(1099, 1));
  assert.ok(!recent.has(1300, 1));
  for (let now = 2000; now < 3000; now += 7) {
    recent.onWrite(now, now);
    assert.ok(recent.has(now + 99, now));
    assert.ok(!recent.has(now + 99, now - 301));
  }
});
