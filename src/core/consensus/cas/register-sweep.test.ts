import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import type { CasMessage, ListRegistersRequest } from "./messages.ts";
import { BackgroundScheduler } from "../../base/background-scheduler.ts";
import { DeadlineWheel } from "../../base/deadlines.ts";
import { balancedPlacement } from "../../model/ring/balanced-placement.ts";
import type { Key } from "../../model/ring/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { planLayout } from "../../model/ring/placement.ts";
import { RegisterSweep } from "./register-sweep.ts";

const OWNER = nodeId("b");

test("sweep: waiting partitions do not block the others", () => {
  const layout = planLayout(balancedPlacement, {
    epoch: 1,
    clusterId: "test",
    replicas: 1,
    partitionCount: 64,
    nodes: [{ id: OWNER, address: "", weight: 1, zone: "" }],
  });
  assert.ok(layout instanceof Layout);
  const deadlines = new DeadlineWheel();
  const requests: ListRegistersRequest[] = [];
  let id = 0;
  const sweep = new RegisterSweep({
    pacing: new BackgroundScheduler(1).job("transfers"),
    onResumed: () => {},
    deadlines,
    layout: () => layout,
    isUp: () => true,
    send: (_to, message: CasMessage) => void requests.push(message as ListRegistersRequest),
    nextId: () => ++id,
  });
  const visited = new Set<Key>();
  const finished: number[] = [];
  for (let partition = 0; partition < 64; partition++) {
    sweep.start(0, {
      partition,
      owners: [OWNER],
      hasEnoughResponses: (responses) => responses.get(OWNER)?.isIntact === true,
      visit: (now, key, done) => {
        visited.add(key);
        done(now, true);
      },
      finish: () => finished.push(partition) > 0,
    });
  }
  for (let now = 0; now < 10_000; now += 50) {
    deadlines.advance(now);
    for (const lastRequest of requests.splice(0)) {
      const keys = [`locks/${lastRequest.partition}.${lastRequest.page}` as Key];
      const { id: request, page, partition } = lastRequest;
      // The owner has lost its state for the first half of the partitions.
      const floor = NO_BALLOT;
      const responses = { id: request, page, isLast: page === 2, isUsed: true, floor, keys };
      sweep.onListResponse(now, OWNER, {
        kind: "list-registers-response",
        ...responses,
        isIntact: partition >= 32,
      });
    }
  }
  assert.deepEqual(
    finished.toSorted((left, right) => left - right),
    Array.from({ length: 32 }, (_, index) => index + 32),
  );
  assert.equal(visited.size, 3 * 32);
});
