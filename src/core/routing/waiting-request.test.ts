import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../base/deadlines.ts";
import type { Outcome } from "../protocol/outcomes.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import { laterLayout, WaitingRequest } from "./waiting-request.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import { RequestTimer } from "../quorum/request-timer.ts";

function started(): { deadlines: DeadlineWheel; outcomes: string[]; learn: () => void } {
  const outcomes: string[] = [];
  const deadlines = new DeadlineWheel();
  let isBehind = true;
  const env = {
    deadlines,
    mayBeBehind: () => isBehind,
    restart: () => outcomes.push("restarted"),
    effects: {
      emit: () => {},
      reply: (_id: number, outcome: Outcome) => {
        assert.ok(outcome.kind === "failed");
        outcomes.push(outcome.code);
      },
    },
    onResponded: () => {},
    close: () => {},
  } as unknown as CoordinatorEnv;
  const request = { id: 1, operation: "get", later: [] };
  const admitted = {
    ...{ id: 7, request, replicas: [], readNeeded: 1, startedAt: 100, deadlineAt: 200 },
    timer: new RequestTimer(env, 100),
  } as unknown as AdmittedRequest;
  new WaitingRequest(env, admitted, laterLayout(env)).start(100);
  return { deadlines, outcomes, learn: () => (isBehind = false) };
}

test("waiting request: restarts as soon as the newer layout arrives", () => {
  const { deadlines, outcomes, learn } = started();
  deadlines.advance(150);
  assert.deepEqual(outcomes, []);
  learn();
  deadlines.advance(160);
  assert.deepEqual(outcomes, ["restarted"]);
});

test("waiting request: fails at its deadline if the layout may still be out of date", () => {
  const { deadlines, outcomes } = started();
  for (let now = 105; now <= 210; now += 5) deadlines.advance(now);
  assert.deepEqual(outcomes, ["QUORUM_NOT_MET"]);
});
