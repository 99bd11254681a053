import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../../base/deadlines.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import type { CoreEvent } from "../../node/events.ts";
import type { Message } from "../../node/messages.ts";
import { type DiskHealthMessage, diskHealthMessage } from "../../protocol/messages.ts";
import { DiskHealth, DiskLatency } from "./disk-health.ts";

const [A, B, C] = ["a", "b", "c"].map(nodeId) as [
  ReturnType<typeof nodeId>,
  ReturnType<typeof nodeId>,
  ReturnType<typeof nodeId>,
];

/** Node `a` in a cluster of three, with a disk latency that the test controls. */
class Fixture {
  readonly deadlines = new DeadlineWheel();
  readonly events: CoreEvent[] = [];
  readonly sent: Message[] = [];
  readonly health: DiskHealth;
  now = 1_000;
  #token = 0;

  constructor() {
    this.health = new DiskHealth({
      self: A,
      deadlines: this.deadlines,
      members: () => [A, B, C],
      isConnected: (node) => node !== C,
      effects: {
        send: (_to, message) => this.sent.push(message),
        emit: (event) => this.events.push(event),
        contact: () => assert.fail("unexpected contact"),
        persist: () => assert.fail("unexpected persist"),
        reply: () => assert.fail("unexpected reply"),
      },
    });
  }

  /** Runs writes back to back for `forMs`. */
  write(forMs: number, latencyMs: number): void {
    for (const end = this.now + forMs; this.now < end;) {
      const token = ++this.#token;
      this.health.onSubmitted(this.now, token);
      this.pass(latencyMs);
      this.health.onDurable(this.now, token);
      if (latencyMs < 1) this.pass(1);
    }
  }

  pass(ms: number): void {
    this.now += ms;
    this.deadlines.advance(this.now);
  }

  get kinds(): string[] {
    return this.events.map(({ kind }) => kind);
  }
}

test("disk health: a fast disk sends no messages and sets no timer", () => {
  const fixture = new Fixture();
  fixture.write(30_000, 2);
  assert.deepEqual([fixture.sent, fixture.events, fixture.deadlines.count], [[], [], 0]);
});

test("disk health: a disk that is slow for ten seconds is degraded, and the node broadcasts it", () => {
  const fixture = new Fixture();
  fixture.write(5_000, 1);
  fixture.write(9_000, 300);
  assert.deepEqual(fixture.events, [], "not degraded yet");
  fixture.write(5_000, 300);
  assert.deepEqual(fixture.kinds, ["disk-degraded"]);
  assert.equal(fixture.health.isDegraded(fixture.now, A), true);
  const reported = fixture.sent.at(-1) as DiskHealthMessage;
  assert.equal(reported.isDegraded, true);
  assert.ok(Math.abs(reported.latencyMs - 300) < 20);
  assert.ok(fixture.sent.length < 12, "one message every two seconds, to the connected peer only");
});

test("disk health: a disk recovers after ten seconds below half of the threshold", () => {
  const fixture = new Fixture();
  fixture.write(20_000, 300);
  fixture.write(30_000, 40);
  assert.deepEqual(
    fixture.kinds,
    ["disk-degraded"],
    "below the threshold, but not below half of it",
  );
  fixture.write(8_000, 3);
  assert.deepEqual(fixture.kinds, ["disk-degraded"]);
  fixture.write(8_000, 3);
  assert.deepEqual(fixture.kinds, ["disk-degraded", "disk-recovered"]);
  assert.equal((fixture.sent.at(-1) as DiskHealthMessage).isDegraded, false);
  fixture.write(8_000, 3);
  assert.equal(fixture.deadlines.count, 0);
});

test("disk health: no node is degraded if all disks are equally slow", () => {
  const fixture = new Fixture();
  for (let second = 0; second < 30; second++) {
    for (const peer of [B, C]) {
      fixture.health.onPeerReport(fixture.now, peer, diskHealthMessage(280, false));
    }
    fixture.write(1_000, 300);
  }
  assert.deepEqual(fixture.events, []);
  assert.ok(fixture.sent.length > 0);
});

test("disk health: a peer's report expires after ten seconds", () => {
  const fixture = new Fixture();
  fixture.health.onPeerReport(fixture.now, B, diskHealthMessage(300, true));
  assert.deepEqual(fixture.health.report(fixture.now).degraded, [B]);
  fixture.pass(10_001);
  assert.equal(fixture.health.isDegraded(fixture.now, B), false);
});

test("disk health: a pending write counts before it completes, and an idle disk is not slow", () => {
  const latency = new DiskLatency();
  latency.onSubmitted(0, 1);
  assert.equal(latency.latencyMs(4_000), 500);
  latency.onSubmitted(4_000, 2);
  latency.onDurable(5_000, 2);
  assert.equal(latency.latencyMs(5_000), 625, "only one write is timed at a time");
  latency.onDurable(5_000, 1);
  assert.equal(latency.latencyMs(5_000), 625);
  assert.equal(latency.latencyMs(15_001), 0);
});
