import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Key } from "../../core/model/keys/key.ts";
import { nodeId } from "../../core/model/node-id.ts";
import { EVENTS_MAX } from "../../net/admin-rules.ts";
import type { NodeEvent } from "./events.ts";
import { type NodeLogEntry, NodeLog } from "./node-log.ts";

const HINT: NodeEvent = { kind: "hint-stored", key: "carts/secret" as Key, target: nodeId("n1") };

function createLog(t: TestContext): { log: NodeLog; lines: NodeLogEntry[] } {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const lines: NodeLogEntry[] = [];
  return { log: new NodeLog("n0", (entry) => lines.push(entry)), lines };
}

test("log: a series is counted without loss, and the list has the same messages", (t) => {
  const { log, lines } = createLog(t);
  for (const [events, waitMs] of [
    [4, 10_000],
    [2, 19_999],
    [3, 1],
    [7, 0],
  ] as const) {
    for (let i = 0; i < events; i++) log.onEvent(HINT);
    t.mock.timers.tick(waitMs);
  }
  log.flush();
  const expected = ["1 hint", "3 hints", "5 hints", "7 hints"].map((n) => `n0 stored ${n} for n1.`);
  assert.deepEqual(
    lines.map(({ message }) => message),
    expected,
  );
  assert.deepEqual(
    log.list(10).events.map(({ message }) => message),
    expected.toReversed(),
  );
  assert.deepEqual(Object.keys(lines[0]!).slice(0, 5), [
    "time",
    "level",
    "node",
    "kind",
    "message",
  ]);
  assert.doesNotMatch(JSON.stringify(lines), /secret/);
});

test("log: a flood from many addresses is bounded, and displaces no other entry", (t) => {
  const { log, lines } = createLog(t);
  log.onEvent({ kind: "listening", address: "127.0.0.1:7400" });
  const rejection = { kind: "connection-rejected", by: "us", code: "BUSY", message: "no" } as const;
  for (let i = 0; i < 20_000; i++) {
    log.onEvent({ ...rejection, remote: `10.0.${i >> 8}.${i & 255}:1` });
    if (i % 1_000 === 999) t.mock.timers.tick(60_000);
  }
  log.flush();
  const flood = lines.slice(1);
  assert.ok(flood.length <= 20 * 34, `${flood.length} lines`);
  assert.equal(
    flood.reduce((sum, { count = 1 }) => sum + (count as number), 0),
    20_000,
  );
  const kept = log.list(Infinity).events;
  assert.deepEqual([kept.length, kept.at(-1)!.kind], [EVENTS_MAX, "listening"]);
});

test("log: failed logins are bounded per minute, and every admin command is written", (t) => {
  const { log, lines } = createLog(t);
  log.level = "error";
  const command = {
    action: "hints.drop",
    parameters: "",
    result: "succeeded",
    problem: "",
  } as const;
  // For ten minutes, every attempt comes from a new address.
  for (let i = 0; i < 6_000; i++) {
    const client = { protocol: "http", address: `10.0.${i >> 8}.${i & 255}:1` } as const;
    log.onEvent({ kind: "login-failed", ...client, problem: "its token is unknown" });
    if (i < 150) log.onEvent({ kind: "admin-command", ...client, ...command });
    t.mock.timers.tick(100);
  }
  log.flush();
  const failed = lines.filter(({ kind }) => kind === "login-failed");
  assert.ok(failed.length <= 10 * 34, `${failed.length} lines`);
  assert.equal(
    failed.reduce((sum, { count = 1 }) => sum + (count as number), 0),
    6_000,
  );
  assert.equal(lines.length - failed.length, 150);
  assert.ok(log.list(Infinity, { kind: "admin-command" }).events.length >= EVENTS_MAX / 2);
});

test("log: the level can change at any time, and does not affect the list", (t) => {
  const { log, lines } = createLog(t);
  const routine: NodeEvent = { kind: "layout-adopted", epoch: 2 };
  log.level = "warn";
  log.onEvent(HINT);
  log.onEvent(routine);
  log.level = "debug";
  log.onEvent(routine);
  assert.deepEqual(
    lines.map(({ level, epoch }) => [level, epoch]),
    [["debug", 2]],
  );
  assert.deepEqual(
    log.list(10).events.map(({ kind }) => kind),
    ["hint-stored"],
  );
});
