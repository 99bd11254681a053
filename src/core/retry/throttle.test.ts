import assert from "node:assert/strict";
import { test } from "node:test";
import { Throttle } from "./throttle.ts";

const always = (): number => 0;

function throttleAfter(accepted: number, rejected: number): Throttle {
  const throttle = new Throttle();
  throttle.rejection(0, always);
  for (let i = 0; i < accepted; i++) throttle.onAccepted();
  for (let i = 0; i < rejected; i++) throttle.onRejected();
  return throttle;
}

test("throttle: p is max(0, (requests - 2 accepted) / (requests + 1))", () => {
  const table = [
    [0, 0, 0],
    [100, 0, 0],
    [100, 100, 0],
    [100, 300, 200 / 401],
    [0, 1, 1 / 2],
    [0, 99, 99 / 100],
  ] as const;
  for (const [accepted, rejected, p] of table) {
    assert.equal(throttleAfter(accepted, rejected).probability, p, `${accepted} ${rejected}`);
  }
});

test("throttle: drops a request if the draw is below p, and draws only when p is positive", () => {
  const throttle = throttleAfter(100, 300);
  assert.equal(
    throttle.rejection(1, () => 0.5),
    undefined,
  );
  const rejection = throttle.rejection(1, () => 0.49);
  assert.deepEqual(
    [rejection?.code, rejection?.throttled, rejection?.needed, rejection?.got],
    ["OVERLOADED", "throttle", 400, 100],
  );
  const never = (): number => assert.fail("unexpected random draw");
  assert.equal(throttleAfter(1, 1).rejection(1, never), undefined);
});

test("throttle: a dropped request counts as rejected", () => {
  const throttle = throttleAfter(0, 1);
  throttle.rejection(1, always);
  assert.equal(throttle.requests, 2);
});

test("throttle: counts expire interval by interval after 24 seconds", () => {
  const throttle = throttleAfter(0, 50);
  throttle.rejection(13_000, () => 1);
  for (let i = 0; i < 10; i++) throttle.onRejected();
  throttle.rejection(23_800, () => 1);
  assert.equal(throttle.requests, 60);
  throttle.rejection(24_200, () => 1);
  assert.equal(throttle.requests, 10);
  throttle.rejection(1_000_000, () => 1);
  assert.equal(throttle.requests, 0);
});

/** A client that sends a request every 5 ms to nodes that accept one per `msPerRequest`. */
class Load {
  readonly throttle: Throttle = new Throttle();
  #now = 0;
  #state = 1;

  run(
    seconds: number,
    msPerRequest: number,
  ): { readonly demand: number; readonly sent: number; readonly taken: number } {
    const end = this.#now + seconds * 1_000;
    let [demand, sent, taken, freeAt] = [0, 0, 0, 0];
    for (; this.#now < end; this.#now += 5) {
      demand++;
      if (this.throttle.rejection(this.#now, this.#draw) !== undefined) continue;
      sent++;
      if (this.#now < freeAt) {
        this.throttle.onRejected();
      } else {
        this.throttle.onAccepted();
        taken++;
        freeAt = this.#now + msPerRequest;
      }
    }
    return { demand, sent, taken };
  }

  readonly #draw = (): number => {
    this.#state = (this.#state * 48_271) % 2_147_483_647;
    return this.#state / 2_147_483_647;
  };
}

test("throttle: sends about twice as many requests as the nodes accept", () => {
  const load = new Load();
  load.run(120, 50);
  const { sent, taken, demand } = load.run(60, 50);
  assert.ok(sent > 1.7 * taken && sent < 2.4 * taken, `${sent} sent, ${taken} accepted`);
  assert.ok(sent < demand / 5, `${sent} of ${demand}`);
});

test("throttle: stops dropping requests soon after the nodes recover", () => {
  const short = new Load();
  short.run(10, 15);
  short.run(15, 0);
  const soon = short.run(5, 0);
  assert.ok(soon.sent > 0.95 * soon.demand, `${soon.sent} of ${soon.demand}`);
  const long = new Load();
  long.run(300, 15);
  long.run(30, 0);
  const later = long.run(5, 0);
  assert.ok(later.sent > 0.95 * later.demand, `${later.sent} of ${later.demand}`);
});
