import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { keyOf } from "../../core/model/keys/key.ts";
import { newCallId } from "../../core/protocol/call-id.ts";
import { failed } from "../../core/protocol/outcomes.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { Tick } from "../../net/tcp/tick.ts";
import type { Connection } from "./connection.ts";
import { DEFAULT_REMOTE_OPTIONS } from "./remote-options.ts";
import { RequestTable } from "./request-table.ts";

const PUT = clientRequest({ operation: "put", key: keyOf("b", "k"), call: newCallId(1, 0.5) });
const FORBIDDEN = failed("FORBIDDEN", "the token may only read");

test("request table: a resent write is refused only once all of its messages are", async () => {
  for (const [order, expected] of [
    [["first", "resent"], "FORBIDDEN"],
    [["resent", "first"], "FORBIDDEN"],
    [["resent", "timeout"], "OUTCOME_UNKNOWN"],
  ] as const) {
    const table = new RequestTable(DEFAULT_REMOTE_OPTIONS, new Tick());
    const codes: unknown[] = [];
    const pending = table.add(PUT, (each) => codes.push("code" in each && each.code), undefined, 0);
    table.prepareResend(pending);
    for (const step of order) {
      if (step === "first") table.onEarlierResponse(pending.id, FORBIDDEN);
      else if (step === "resent") table.complete(pending, FORBIDDEN);
      else table.expire(pending);
    }
    table.onTickEnd();
    assert.deepEqual([codes, table.isEmpty], [[expected], true]);
    await table.close();
  }
});

test("request table: the default timeout of a resent write grows with its age", async () => {
  const table = new RequestTable(DEFAULT_REMOTE_OPTIONS, new Tick());
  const timeoutOf = (ageMs: number, timeoutMs = 0): number => {
    const request = { ...PUT, timeoutMs, call: { ...PUT.call!, isResent: true, ageMs } };
    const pending = table.add(request, () => {}, undefined, 0);
    table.cancel(pending.id);
    return pending.respondBy;
  };
  assert.deepEqual([timeoutOf(1_100), timeoutOf(9_000), timeoutOf(9_000, 50)], [2_100, 4_000, 50]);
  await table.close();
});

/** Returns a table that only its own ticks and timers drive. */
function runningTable(drainMs = 0): RequestTable {
  const tick = new Tick();
  const table = new RequestTable({ ...DEFAULT_REMOTE_OPTIONS, drainMs }, tick);
  tick.first = table;
  return table;
}

function ignore(): void {}

function countTimers(): number {
  return process.getActiveResourcesInfo().filter((name) => name === "Timeout").length;
}

test("request table: a request without a response times out, and its connection is suspected", async () => {
  const table = runningTable();
  const suspected: number[] = [];
  const connection = {
    node: "n1",
    receivedBytes: 7,
    send: ignore,
    suspect: (bytes: number) => suspected.push(bytes),
    latencyTracker: { onSent: ignore, onTimeout: ignore },
  } as unknown as Connection;
  const codes: unknown[] = [];
  const request = { ...PUT, timeoutMs: 1 };
  const pending = table.add(
    request,
    (each) => codes.push("code" in each && each.code),
    undefined,
    0,
  );
  try {
    table.send(pending, connection, 0);
    table.expectResponse(pending, connection);
    for (let turn = 0; turn < 50 && codes.length === 0; turn++) await sleep(10);
    assert.deepEqual([codes, suspected], [["OUTCOME_UNKNOWN"], [7, 7]]);
  } finally {
    await table.close();
  }
});

test("request table: a rejected request gets its callback, even if another callback has made it", async () => {
  const table = runningTable();
  const settled: string[] = [];
  table.reject(() => {
    settled.push("first");
    table.reject(() => settled.push("second"), FORBIDDEN);
  }, FORBIDDEN);
  await nextTurn();
  await nextTurn();
  assert.deepEqual(settled, ["first", "second"]);
});

test("request table: closing waits for the last open request, and no longer", async () => {
  const table = runningTable(1_000);
  const requests = [0, 1].map(() => table.add(PUT, ignore, undefined, 0));
  let isClosed = false;
  void table.close().then(() => (isClosed = true));
  const states: boolean[] = [];
  for (const pending of requests) {
    table.complete(pending, FORBIDDEN);
    await nextTurn();
    states.push(isClosed);
  }
  assert.deepEqual(states, [false, true]);
});

test("request table: the process keeps running exactly while a request is open", () => {
  const table = runningTable();
  const before = countTimers();
  const { id } = table.add(PUT, ignore, undefined, 0);
  const during = countTimers();
  table.cancel(id);
  assert.deepEqual([during, countTimers()], [before + 1, before]);
});

test("request table: a later tick neither postpones a deadline nor starts another tick", () => {
  let ticks = 0;
  const tick = Object.assign(new Tick(), {
    schedule: () => {
      ticks++;
    },
  });
  const table = new RequestTable(DEFAULT_REMOTE_OPTIONS, tick);
  const pending = table.add(PUT, ignore, undefined, 0);
  table.onTickEnd();
  const before = [pending.respondBy, ticks];
  table.onTickEnd();
  table.cancel(pending.id);
  void table.close();
  assert.deepEqual([pending.respondBy, ticks], before);
});
