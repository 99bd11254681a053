import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTick } from "node:timers/promises";
import { CallPacer } from "./call-pacer.ts";

test("call pacer: a flood is spread over ticks, and other connections pass it", async () => {
  const pacer = new CallPacer();
  const [flood, honest, closed] = [{}, {}, {}];
  const started: object[] = [];
  for (const connection of [...Array<object>(100).fill(flood), closed, honest]) {
    if (pacer.tryStart()) started.push(connection);
    else pacer.defer(connection, () => started.push(connection));
  }
  pacer.discard(closed);
  for (const count of [32, 64, 96, 101]) {
    assert.equal(started.length, count);
    await nextTick();
  }
  assert.equal(started.indexOf(honest), 33);
});
