import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../core/base/random.ts";
import { hello } from "../../core/protocol/messages.ts";
import type { SimulatedConnectionOptions } from "./connections.ts";
import { Connections, DEFAULT_CONNECTIONS } from "./connections.ts";
import { Network, RELIABLE_NETWORK } from "./network.ts";
import { Scheduler } from "./scheduler.ts";
import { nodeNames } from "./settings.ts";

/** Two machines and the words their transports speak. */
class ConnectionHarness {
  readonly scheduler = new Scheduler();
  readonly network: Network;
  readonly connections: Connections;
  readonly isUp = [true, true];
  readonly received: string[] = [];

  constructor(options: Partial<SimulatedConnectionOptions> = {}) {
    this.network = new Network({
      scheduler: this.scheduler,
      random: new Random(1),
      nodes: nodeNames(2),
      options: RELIABLE_NETWORK,
      onFault: () => {},
      onChange: () => this.connections.refresh(),
    });
    this.connections = new Connections(this.scheduler, this.network, {
      endpoints: {
        count: 2,
        isUp: (node) => this.isUp[node]!,
        helloOf: (node) => hello(node, 1, 0),
        receive: (source, target, message) => {
          this.received.push(`${target} hears ${message.kind} of ${source}`);
        },
      },
      options: { ...DEFAULT_CONNECTIONS, ...options },
    });
    this.connections.refresh();
  }

  run(ms: number): readonly string[] {
    const end = this.scheduler.now + ms;
    for (;;) {
      const event = this.scheduler.next(end);
      if (event === undefined) return this.received.splice(0);
      event.action?.();
    }
  }

  stop(node: number, { silent = false } = {}): void {
    this.isUp[node] = false;
    this.connections.onStopped(node, { silent });
  }

  restart(node: number): void {
    this.isUp[node] = true;
    this.connections.refresh();
  }
}

const BOTH_HELLO = ["1 hears hello of 0", "0 hears hello of 1"];

test("connections: both sides hear hello when both are up", () => {
  assert.deepEqual(new ConnectionHarness().run(100), BOTH_HELLO);
});

test("connections: the survivor of a crash hears goodbye, and hello when the other is back", () => {
  const harness = new ConnectionHarness();
  harness.run(100);
  harness.stop(1);
  assert.deepEqual(harness.run(100), ["0 hears goodbye of 1"]);
  harness.restart(1);
  assert.deepEqual(harness.run(100), BOTH_HELLO);
});

test("connections: of a silent death nobody hears, or only after the time-out", () => {
  const harness = new ConnectionHarness();
  harness.run(100);
  harness.stop(1, { silent: true });
  assert.deepEqual(harness.run(100_000), []);

  const withTimeout = new ConnectionHarness({ timeoutMs: 3_000 });
  withTimeout.run(100);
  withTimeout.stop(1, { silent: true });
  assert.deepEqual(withTimeout.run(2_999), []);
  assert.deepEqual(withTimeout.run(1), ["0 hears goodbye of 1"]);
});

test("connections: a restart that is quicker than the goodbye leaves only the new connection", () => {
  const harness = new ConnectionHarness({ disconnectMs: 50, connectMs: 1 });
  harness.run(100);
  harness.stop(1);
  harness.restart(1);
  assert.deepEqual(harness.run(1_000), BOTH_HELLO);
});

test("connections: a partition is silent, and after the time-out it is the end of the connection", () => {
  const harness = new ConnectionHarness();
  harness.run(100);
  harness.network.partition(["n1"]);
  assert.deepEqual(harness.run(100_000), []);
  harness.network.heal();
  assert.deepEqual(harness.run(1_000), [], "the old connection goes on");

  const withTimeout = new ConnectionHarness({ timeoutMs: 3_000 });
  withTimeout.run(100);
  withTimeout.network.partition(["n1"]);
  assert.deepEqual(
    withTimeout.run(3_000),
    ["0 hears goodbye of 1", "1 hears goodbye of 0"].toReversed(),
  );
  withTimeout.network.heal();
  assert.deepEqual(withTimeout.run(1_000), BOTH_HELLO);
});

test("connections: a short partition does not end a connection that lasts longer", () => {
  const harness = new ConnectionHarness({ timeoutMs: 3_000 });
  harness.run(100);
  harness.network.partition(["n1"]);
  harness.run(2_000);
  harness.network.heal();
  assert.deepEqual(harness.run(10_000), []);
});

test("connections: a goodbye that a partition kept back is heard when it heals", () => {
  const harness = new ConnectionHarness();
  harness.run(100);
  harness.network.partition(["n1"]);
  harness.stop(1);
  assert.deepEqual(harness.run(1_000), []);
  harness.network.heal();
  assert.deepEqual(harness.run(1_000), ["0 hears goodbye of 1"]);
});

test("connections: a node that restarts behind a partition is greeted when it heals", () => {
  const harness = new ConnectionHarness();
  harness.run(100);
  harness.network.partition(["n1"]);
  harness.stop(1);
  harness.restart(1);
  assert.deepEqual(harness.run(1_000), []);
  harness.network.heal();
  const received = harness.run(1_000).filter((label) => label.includes("hello"));
  assert.deepEqual(received, BOTH_HELLO);
});
