import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../core/base/random.ts";
import { hello } from "../../core/protocol/messages.ts";
import type { SimulatedConnectionOptions } from "./connections.ts";
import { Connections, DEFAULT_CONNECTIONS } from "./connections.ts";
import { Network, RELIABLE_NETWORK } from "./network.ts";
import { Scheduler } from "./scheduler.ts";
import { nodeNames } from "./settings.ts";

/** Two nodes and the hello and goodbye messages that they receive. */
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
          this.received.push(`${target} receives ${message.kind} from ${source}`);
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

const BOTH_HELLO = ["1 receives hello from 0", "0 receives hello from 1"];

test("connections: both nodes receive hello when both are up", () => {
  assert.deepEqual(new ConnectionHarness().run(100), BOTH_HELLO);
});

test("connections: a peer receives goodbye after a crash and hello after the restart", () => {
  const harness = new ConnectionHarness();
  harness.run(100);
  harness.stop(1);
  assert.deepEqual(harness.run(100), ["0 receives goodbye from 1"]);
  harness.restart(1);
  assert.deepEqual(harness.run(100), BOTH_HELLO);
});

test("connections: a silent crash is only noticed after the timeout", () => {
  const harness = new ConnectionHarness();
  harness.run(100);
  harness.stop(1, { silent: true });
  assert.deepEqual(harness.run(100_000), []);

  const withTimeout = new ConnectionHarness({ timeoutMs: 3_000 });
  withTimeout.run(100);
  withTimeout.stop(1, { silent: true });
  assert.deepEqual(withTimeout.run(2_999), []);
  assert.deepEqual(withTimeout.run(1), ["0 receives goodbye from 1"]);
});

test("connections: a restart before the goodbye leaves only the new connection", () => {
  const harness = new ConnectionHarness({ disconnectMs: 50, connectMs: 1 });
  harness.run(100);
  harness.stop(1);
  harness.restart(1);
  assert.deepEqual(harness.run(1_000), BOTH_HELLO);
});

test("connections: a partition closes the connection only after the timeout", () => {
  const harness = new ConnectionHarness();
  harness.run(100);
  harness.network.partition(["n1"]);
  assert.deepEqual(harness.run(100_000), []);
  harness.network.heal();
  assert.deepEqual(harness.run(1_000), [], "the old connection stays open");

  const withTimeout = new ConnectionHarness({ timeoutMs: 3_000 });
  withTimeout.run(100);
  withTimeout.network.partition(["n1"]);
  assert.deepEqual(
    withTimeout.run(3_000),
    ["0 receives goodbye from 1", "1 receives goodbye from 0"].toReversed(),
  );
  withTimeout.network.heal();
  assert.deepEqual(withTimeout.run(1_000), BOTH_HELLO);
});

test("connections: a partition shorter than the timeout keeps the connection open", () => {
  const harness = new ConnectionHarness({ timeoutMs: 3_000 });
  harness.run(100);
  harness.network.partition(["n1"]);
  harness.run(2_000);
  harness.network.heal();
  assert.deepEqual(harness.run(10_000), []);
});

test("connections: a goodbye blocked by a partition is delivered after healing", () => {
  const harness = new ConnectionHarness();
  harness.run(100);
  harness.network.partition(["n1"]);
  harness.stop(1);
  assert.deepEqual(harness.run(1_000), []);
  harness.network.heal();
  assert.deepEqual(harness.run(1_000), ["0 receives goodbye from 1"]);
});

test("connections: a node that restarts behind a partition reconnects after healing", () => {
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
