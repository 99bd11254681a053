import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../../base/deadlines.ts";
import { nodeId } from "../../model/node-id.ts";
import { LAN_MEMBERSHIP } from "./membership-config.ts";
import { requiredConfirmations, Suspicion } from "./suspicion.ts";

const [A, B, C, D] = ["a", "b", "c", "d"].map(nodeId);

function begin(clusterSize: number): {
  suspicion: Suspicion;
  wheel: DeadlineWheel;
  over: number[];
} {
  const wheel = new DeadlineWheel();
  const over: number[] = [];
  const suspicion = new Suspicion(0, {
    config: LAN_MEMBERSHIP,
    clusterSize,
    confirmationsNeeded: requiredConfirmations(LAN_MEMBERSHIP.suspicionMult, clusterSize),
    deadlines: wheel,
    onExpired: (now) => void over.push(now),
  });
  return { suspicion, wheel, over };
}

test("two confirmations are required if the cluster is large enough", () => {
  assert.deepEqual(
    [2, 3, 4, 5, 100].map((size) => requiredConfirmations(4, size)),
    [0, 0, 2, 2, 2],
  );
});

test("accusers are counted by ID, and the first is not a confirmation", () => {
  const { suspicion } = begin(8);
  assert.equal(suspicion.timeoutMs, 24_000);
  assert.equal(suspicion.accuse(0, A!), true);
  assert.equal(suspicion.timeoutMs, 24_000);
  assert.equal(suspicion.accuse(0, A!), false);
  assert.equal(suspicion.accuse(0, ""), false);
  assert.equal(suspicion.accuse(0, B!), true);
  assert.equal(Math.round(suspicion.timeoutMs), 11_381);
  assert.equal(suspicion.accuse(0, C!), true);
  assert.equal(suspicion.timeoutMs, 4_000);
  assert.equal(suspicion.accuse(0, D!), false);
});

test("a confirmation expires the suspicion at once if the shortened timeout has passed", () => {
  const { suspicion, wheel, over } = begin(8);
  suspicion.accuse(0, A!);
  wheel.advance(9_000);
  suspicion.accuse(0, B!);
  suspicion.accuse(0, C!);
  wheel.advance(9_001);
  assert.deepEqual(over, [9_001]);
});

test("a late timer delays the verdict until the sockets have been read", () => {
  const { wheel, over } = begin(3);
  wheel.advance(4_500);
  assert.deepEqual(over, []);
  wheel.advance(5_000);
  assert.deepEqual(over, [5_000]);
});

test("an ended suspicion never expires, and a restarted one runs for the full timeout", () => {
  const one = begin(3);
  one.suspicion.end();
  one.wheel.advance(60_000);
  assert.deepEqual(one.over, []);
  const other = begin(3);
  other.suspicion.restart(3_000);
  for (let now = 3_100; now <= 8_000; now += 100) other.wheel.advance(now);
  assert.deepEqual(other.over, [7_000]);
});

test("a confirmation after the shortened timeout is not taken for a stall", () => {
  const { suspicion, wheel, over } = begin(8);
  for (const accuser of [A, B, C]) suspicion.accuse(10_000, accuser!);
  wheel.advance(10_000);
  assert.deepEqual(over, [10_000]);
});
