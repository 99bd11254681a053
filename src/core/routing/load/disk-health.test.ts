import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../../base/deadlines.ts";
import { nodeId } from "../../model/node-id.ts";
import type { CoreEvent } from "../../node/events.ts";
import type { Message } from "../../node/messages.ts";
import { type DiskHealthMessage, diskHealthMessage } from "../../protocol/messages.ts";
import { BARRIER_WRITE } from "../../cluster/rebalance/system-rows.ts";
import { Completions } from "../../protocol/completions.ts";
import { DEFAULT_CONFIG } from "../../protocol/config.ts";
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
  readonly completions = new Completions();
  /** The tokens of the pending probes. */
  readonly probes: number[] = [];
  isFull = false;
  now = 1_000;
  /** These tokens differ from those of the probes. */
  #token = 1_000_000;

  constructor() {
    this.health = new DiskHealth({
      self: A,
      deadlines: this.deadlines,
      completions: this.completions,
      config: DEFAULT_CONFIG,
      probeWrite: BARRIER_WRITE,
      isFull: () => this.isFull,
      replicas: () => 3,
      members: () => [A, B, C],
      isConnected: (node) => node !== C,
      effects: {
        send: (_to, message) => this.sent.push(message),
        emit: (event) => this.events.push(event),
        contact: () => assert.fail("unexpected contact"),
        persist: (_writes, token) => this.probes.push(token) > 0,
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

  completeProbe(): void {
    const token = this.probes.shift()!;
    this.health.onDurable(this.now, token);
    this.completions.deliver(this.now, token, "durable");
  }

  get stalledMs(): number {
    return this.health.stalledWriteMs(this.now);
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

test("disk health: a disk is stalled from half of the timeout, until a write is in time", () => {
  const fixture = new Fixture();
  fixture.write(1, 499);
  assert.deepEqual([fixture.stalledMs, fixture.probes.length], [0, 0]);
  fixture.write(1, 1_500);
  assert.deepEqual([fixture.stalledMs, fixture.probes.length], [1_500, 1]);
  fixture.pass(2_000);
  assert.equal(fixture.stalledMs, 2_000);
  fixture.completeProbe();
  assert.deepEqual([fixture.stalledMs, fixture.probes.length], [2_000, 0]);
  fixture.health.probeIfIdle(fixture.now);
  fixture.pass(1);
  fixture.completeProbe();
  assert.deepEqual([fixture.stalledMs, fixture.probes.length], [0, 0]);
});

test("disk health: only an idle disk with space gets a probe, and one at a time", () => {
  const fixture = new Fixture();
  const probesAfter = (ms: number): number => {
    fixture.pass(ms);
    fixture.health.probeIfIdle(fixture.now);
    return fixture.probes.length;
  };
  fixture.write(1, 1);
  assert.equal(probesAfter(1_000), 0);
  fixture.isFull = true;
  assert.equal(probesAfter(1_000), 0);
  fixture.isFull = false;
  assert.deepEqual([probesAfter(0), probesAfter(5_000), fixture.stalledMs], [1, 1, 5_000]);
});

test("disk health: a probe ends at the limit if it hangs, even behind a write that does not", () => {
  const fixture = new Fixture();
  const seen: number[] = [];
  const probe = (): void => fixture.health.probe(fixture.now, () => seen.push(fixture.stalledMs));
  fixture.health.onSubmitted(fixture.now, 77);
  probe();
  fixture.health.onDurable(fixture.now, 77);
  fixture.pass(499);
  assert.equal(seen.length, 0);
  fixture.pass(1);
  probe();
  assert.deepEqual([seen, fixture.probes.length], [[500, 500], 1]);
  fixture.completeProbe();
  probe();
  fixture.completeProbe();
  assert.deepEqual(seen, [500, 500, 0]);
});

test("disk health: a stalled disk is degraded within seconds, if the others form a quorum", () => {
  for (const [peerMs, kinds] of [
    [0, ["disk-degraded"]],
    [900, []],
  ] as const) {
    const fixture = new Fixture();
    for (let second = 0; second < 6; second++) {
      fixture.health.onPeerReport(fixture.now, B, diskHealthMessage(peerMs, false));
      fixture.health.probeIfIdle(fixture.now);
      fixture.pass(1_000);
    }
    assert.deepEqual(fixture.kinds, kinds);
  }
});

test("disk health: one slow write does not degrade an idle disk whose probes are fast", () => {
  const fixture = new Fixture();
  fixture.write(1, 2_000);
  for (let second = 0; second < 30; second++) {
    fixture.health.probeIfIdle(fixture.now);
    if (fixture.probes.length > 0) fixture.completeProbe();
    fixture.pass(1_000);
  }
  assert.deepEqual(fixture.events, []);
});
