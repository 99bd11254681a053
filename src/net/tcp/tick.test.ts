import assert from "node:assert/strict";
import { test } from "node:test";
import { Tick } from "./tick.ts";

const endOfTick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test("tick: runs the first task before the others, and each task once per add", async () => {
  const tick = new Tick();
  const ran: string[] = [];
  tick.first = { onTickEnd: () => ran.push("first") };
  const socket = { onTickEnd: () => ran.push("socket") };
  tick.add(socket);
  tick.schedule();
  tick.schedule();
  assert.deepEqual(ran, []);
  await endOfTick();
  assert.deepEqual(ran, ["first", "socket"]);
  await endOfTick();
  assert.deepEqual(ran, ["first", "socket"]);
});

test("tick: a task added by another task runs in the same tick", async () => {
  const tick = new Tick();
  const ran: string[] = [];
  const late = { onTickEnd: () => ran.push("late") };
  tick.first = {
    onTickEnd: () => {
      ran.push("first");
      if (ran.length === 1) tick.add(late);
    },
  };
  tick.schedule();
  await endOfTick();
  assert.equal(ran[0], "first");
  assert.equal(ran.filter((name) => name === "late").length, 1);
});
