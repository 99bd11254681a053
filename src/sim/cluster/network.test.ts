import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../core/base/random.ts";
import { keyOf } from "../../core/model/keys/key.ts";
import type { Message } from "../../core/node/messages.ts";
import { forwardRequest, writeAck } from "../../core/protocol/messages.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import type { FaultKind } from "./faults.ts";
import { type NetworkOptions, Network, RELIABLE_NETWORK } from "./network.ts";
import { Scheduler } from "./scheduler.ts";
import { nodeNames } from "./settings.ts";

const [N1, N2, N3] = [0, 1, 2] as const;

class NetworkHarness {
  readonly scheduler = new Scheduler();
  readonly network: Network;
  readonly faults: FaultKind[] = [];
  readonly arrived: string[] = [];
  rebalance = 0;

  constructor(options: Partial<NetworkOptions> = {}) {
    this.network = new Network({
      scheduler: this.scheduler,
      random: new Random(1),
      nodes: nodeNames(3),
      options: { ...RELIABLE_NETWORK, ...options },
      onFault: (kind) => void this.faults.push(kind),
      onChange: () => {
        this.rebalance++;
      },
    });
  }

  send(source: number, target: number, id = 1): void {
    this.network.send(source, target, writeAck(id));
  }

  /** Runs for `ms` and returns the messages that arrived. */
  run(ms: number): readonly string[] {
    const end = this.scheduler.now + ms;
    for (;;) {
      const event = this.scheduler.next(end);
      if (event === undefined) return this.arrived.splice(0);
      const { source, target, message, action } = event;
      if (action !== undefined) action();
      else if (this.network.admits(source, target, message!)) {
        this.arrived.push(`${source}→${target} ${idOf(message!)}`);
      }
    }
  }
}

function idOf(message: Message): number {
  return message.kind === "write-ack" ? message.id : -1;
}

test("network: delivers a message after its delay", () => {
  const harness = new NetworkHarness({ delayMs: 5, delayMsMean: 1 });
  harness.send(N1, N2);
  assert.deepEqual(harness.run(5), []);
  assert.deepEqual(harness.run(50), ["0→1 1"]);
});

test("network: a partition cuts both directions, a one-way partition only one", () => {
  const harness = new NetworkHarness();
  harness.network.partition(["n1"], ["n2"]);
  harness.send(N1, N2);
  harness.send(N2, N1);
  harness.send(N1, N3);
  assert.deepEqual(harness.run(100), ["0→2 1"]);
  harness.network.heal();
  harness.network.partition(["n1"], ["n2"], { direction: "one-way" });
  harness.send(N1, N2);
  harness.send(N2, N1);
  assert.deepEqual(harness.run(100), ["1→0 1"]);
  assert.equal(harness.network.isConnected(N1, N2), false);
});

test("network: a partition without a right side isolates the left side", () => {
  const harness = new NetworkHarness();
  harness.network.partition(["n1"]);
  harness.send(N1, N2);
  harness.send(N3, N1);
  harness.send(N2, N3);
  assert.deepEqual(harness.run(100), ["1→2 1"]);
});

test("network: a partition drops messages in flight", () => {
  const harness = new NetworkHarness({ delayMs: 10 });
  harness.send(N1, N2);
  harness.run(5);
  const partition = harness.network.partition(["n1"]);
  harness.run(50);
  partition.heal();
  assert.deepEqual(harness.run(100), []);
});

test("network: a link works again once every partition that cut it is healed", () => {
  const harness = new NetworkHarness();
  const first = harness.network.partition(["n1"], ["n2"]);
  const second = harness.network.partition(["n1"]);
  first.heal();
  first.heal();
  assert.equal(harness.network.isConnected(N1, N2), false);
  second.heal();
  assert.equal(harness.network.isConnected(N1, N2), true);
  assert.equal(harness.rebalance, 4);
});

test("network: a held link queues messages and releases them in order", () => {
  const harness = new NetworkHarness({ inOrder: true });
  harness.send(N1, N2, 1);
  harness.network.hold("n1", "n2");
  harness.send(N1, N2, 2);
  assert.deepEqual(harness.run(1_000), []);
  assert.deepEqual(harness.network.held("n1", "n2").map(idOf), [1, 2]);
  harness.network.release("n1", "n2");
  assert.deepEqual(harness.run(0), ["0→1 1", "0→1 2"]);
  assert.throws(() => harness.network.release("n1", "n2"), /not held/);
});

test("network: a clogged link is released automatically", () => {
  const harness = new NetworkHarness();
  harness.network.clog("n1", "n2", 500);
  harness.send(N1, N2);
  assert.deepEqual(harness.run(499), []);
  assert.deepEqual(harness.run(1), ["0→1 1"]);
});

test("network: loses, duplicates and replays messages at the configured rates", () => {
  const harness = new NetworkHarness({
    lossRate: 0.2,
    duplicateRate: 0.3,
    lateRate: 0.1,
    lateMsMin: 1_000,
    lateMsMax: 2_000,
  });
  for (let id = 0; id < 10_000; id++) harness.send(N1, N2, id);
  const soon = harness.run(900).length;
  const late = harness.run(2_000).length;
  const count = (kind: FaultKind): number => harness.faults.filter((each) => each === kind).length;
  assert.ok(Math.abs(count("message-lost") - 2_000) < 200);
  assert.ok(Math.abs(count("message-duplicated") - 3_000) < 200);
  assert.ok(Math.abs(count("message-late") - 1_000) < 150);
  assert.equal(soon, 10_000 - count("message-lost") + count("message-duplicated"));
  assert.equal(late, count("message-late"));
});

test("network: never duplicates a forwarded request, which is not idempotent", () => {
  const harness = new NetworkHarness({
    duplicateRate: 1,
    lateRate: 1,
    lateMsMin: 10,
    lateMsMax: 20,
  });
  const request = clientRequest({ operation: "put", key: keyOf("t", "k") });
  harness.network.send(N1, N2, forwardRequest(request));
  assert.equal(harness.run(1_000).length, 1);
});

test("network: reorders messages unless inOrder is set", () => {
  for (const inOrder of [false, true]) {
    const harness = new NetworkHarness({ inOrder, delayMsMean: 10 });
    const sent = Array.from({ length: 50 }, (_, id) => id);
    for (const id of sent) harness.send(N1, N2, id);
    const arrived = harness.run(1_000);
    const asSent = sent.map((id) => `0→1 ${id}`);
    assert.equal(arrived.length, 50);
    if (inOrder) assert.deepEqual(arrived, asSent);
    else assert.notDeepEqual(arrived, asSent);
  }
});
