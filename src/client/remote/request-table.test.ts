import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../../core/model/keys/key.ts";
import { newCallId } from "../../core/protocol/call-id.ts";
import { failed } from "../../core/protocol/outcomes.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { Tick } from "../../net/tcp/tick.ts";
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
