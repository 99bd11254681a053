import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../../base/deadlines.ts";
import type { Outcome } from "../../protocol/outcomes.ts";
import type { Desk } from "./desk.ts";
import { EarlyRead } from "./early-read.ts";
import type { Admitted } from "./operation.ts";

function begun(): { deadlines: DeadlineWheel; told: string[]; learn: () => void } {
  const told: string[] = [];
  const deadlines = new DeadlineWheel();
  let isBehind = true;
  const desk = {
    deadlines,
    mayBeBehind: () => isBehind,
    beginAnew: () => told.push("begun anew"),
    effects: {
      note: () => {},
      reply: (_id: number, outcome: Outcome) => {
        assert.ok(outcome.kind === "failed");
        told.push(outcome.code);
      },
    },
    answered: () => {},
    close: () => {},
  } as unknown as Desk;
  const request = { id: 1, operation: "get" };
  const read = new EarlyRead(desk, {
    ...{ id: 7, request, owners: [], readNeeded: 1, startedAt: 100, deadlineAt: 200 },
  } as unknown as Admitted);
  read.start(100);
  return { deadlines, told, learn: () => (isBehind = false) };
}

test("early read: it begins as soon as the later layout is here", () => {
  const { deadlines, told, learn } = begun();
  deadlines.advance(150);
  assert.deepEqual(told, []);
  learn();
  deadlines.advance(160);
  assert.deepEqual(told, ["begun anew"]);
});

test("early read: nothing is said of a key that may have come to others", () => {
  const { deadlines, told } = begun();
  for (let now = 105; now <= 210; now += 5) deadlines.advance(now);
  assert.deepEqual(told, ["QUORUM_NOT_MET"]);
});
