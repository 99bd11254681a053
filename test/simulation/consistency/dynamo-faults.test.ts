/**
 * The bucket `default` with a busy client on each node. A planned operation may fail no call, and a
 * failed node only the writes that it was coordinating.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { SimulatedCommand } from "#src/sim/cluster/commands.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { callCluster } from "../../support/scenarios/log-calls.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const KEYS = ["a", "b", "c"];

interface Setup {
  readonly seed: number;
  readonly nodes: number;
  readonly members?: number;
  readonly delayMs: number;
}

/** Gets, puts and increments a few numbers through every node, and returns the problems. */
function problemsOf(
  setup: Setup,
  operate: (sim: Simulation, stopped: Set<string>) => void,
): string[] {
  const { seed, nodes, members = nodes, delayMs } = setup;
  const network = { ...RELIABLE_NETWORK, delayMs, delayMsMean: delayMs / 2, inOrder: true };
  const sim = new Simulation({ seed, nodes, members, replicas: 3, network });
  sim.runFor(2_000);
  const [client, random] = [new CommandClient(sim), new Random(seed)];
  const problems: string[] = [];
  const stopped = new Set<string>();
  let [puts, successes, isRunning] = [0, 0, true];
  const next = (node: string): void => {
    if (!isRunning) return;
    const handle = sim.node(node);
    if (stopped.has(node) || !handle.isUp || !sim.members.includes(handle.id)) {
      return sim.after(1, () => next(node));
    }
    const [key, invokedAt] = [KEYS[random.integer(KEYS.length)]!, sim.now];
    const steps = [{ kind: "add", name: "", amount: 1, arithmetic: "integer" }] as const;
    const commands: SimulatedCommand[] = [
      { kind: "get", key },
      { kind: "put", key, value: `${++puts}` },
      { kind: "mutate", key, type: "text", steps },
    ];
    client.send(commands[random.integer(commands.length)]!, node, {}, (entry) => {
      if (entry.status === "ok") successes++;
      // A node that shuts down refuses the requests of its own clients.
      else if (entry.status !== "fail" || !stopped.has(node)) {
        problems.push(`${entry.command.kind} through ${node} at ${invokedAt}: ${entry.status}`);
      }
      sim.after(random.fraction() * delayMs, () => next(node));
    });
  };
  for (const node of sim.nodes) next(node);
  sim.runFor(20 * delayMs);
  operate(sim, stopped);
  isRunning = false;
  sim.runFor(3_000);
  assert.ok(successes > 60);
  return problems;
}

/** With `lateMs`, one peer connects to each returning node this much later than the others. */
function restartEach(sim: Simulation, stopped: Set<string>, lateMs = 0): void {
  const pauseMs = 40 * sim.network.options.delayMs;
  for (const [at, id] of sim.nodes.entries()) {
    stopped.add(id);
    sim.node(id).leave();
    assert.ok(sim.runUntil(() => sim.openRequests(id) === 0, { within: 2_000 }));
    // A real node flushes its sockets before it exits.
    sim.runFor(pauseMs / 4);
    sim.node(id).stop();
    sim.runFor(pauseMs);
    const late = sim.nodes.at(at - 1 - (sim.settings.seed % 2))!;
    const cut = lateMs > 0 ? sim.network.partition([id], [late]) : undefined;
    sim.node(id).restart();
    stopped.delete(id);
    sim.runFor(lateMs);
    cut?.heal();
    sim.runFor(pauseMs);
  }
}

function growAndShrink(sim: Simulation): void {
  for (const members of [sim.nodes, sim.nodes.slice(2)]) {
    sim.changeMembers(members, "n3", () => {});
    const isDone = (): boolean => {
      return sim.layout.change === undefined && sim.members.length === members.length;
    };
    assert.ok(sim.runUntil(isDone, { within: 60_000 }));
    sim.runFor(200);
  }
}

for (const nodes of [3, 5]) {
  test(`planned operations: a rolling restart of ${nodes} nodes fails no call`, () => {
    for (const [seed, delayMs] of [1, 2, 5, 20].slice(0, scaled(4)).entries()) {
      assert.deepEqual(problemsOf({ seed, nodes, delayMs }, restartEach), []);
    }
  });

  test(`planned operations: a late connection among ${nodes} nodes fails no call`, () => {
    for (const [seed, lateMs] of [700, 700, 2_000, 2_000].slice(0, scaled(4)).entries()) {
      const problems = problemsOf({ seed, nodes, delayMs: 5 }, (sim, stopped) => {
        restartEach(sim, stopped, lateMs);
      });
      assert.deepEqual(problems, [], `seed ${seed}`);
    }
  });
}

test("planned operations: adding and removing nodes fails no call", () => {
  for (let seed = 1; seed <= scaled(2); seed++) {
    const setup = { seed, nodes: 5, members: 3, delayMs: 5 };
    assert.deepEqual(problemsOf(setup, growAndShrink), []);
  }
});

test("planned operations: a node that stops waits for the requests of a removed node", () => {
  const network = { ...RELIABLE_NETWORK, delayMs: 5, delayMsMean: 0, inOrder: true };
  const sim = new Simulation({ seed: 1, nodes: 5, members: 3, replicas: 3, network });
  sim.runFor(2_000);
  growAndShrink(sim);
  const client = new CommandClient(sim);
  const statuses = new Set<string>();
  const put = (): void => {
    client.send({ kind: "put", key: "a", value: "1" }, "n1", {}, ({ status }) => {
      statuses.add(status);
      put();
    });
  };
  put();
  for (const id of sim.members) {
    sim.runFor(200);
    sim.node(id).leave();
    assert.ok(sim.runUntil(() => sim.openRequests(id) === 0, { within: 2_000 }));
    sim.runFor(50);
    sim.node(id).stop();
    sim.runFor(50);
    sim.node(id).restart();
    sim.runFor(1_000);
  }
  assert.deepEqual([...statuses], ["ok"]);
});

test("planned operations: a forwarder accepts the response of a node that was just removed", () => {
  const config = { requestTimeoutMs: 30_000 };
  const { sim, send, resultOf, hold } = callCluster({ nodes: 4, config });
  const key = new CommandClient(sim).keyOf("a");
  const [coordinator] = sim.replicas(key);
  const forwarder = sim.nodes.find((node) => !sim.replicas(key).includes(node))!;
  const responses = hold({ from: coordinator!, kind: "forward-response" });
  const write = send(forwarder, "incr", { key });
  assert.equal(responses.messages.length, 1);
  const remaining = sim.members.filter((node) => node !== coordinator);
  sim.changeMembers(remaining, forwarder, () => {});
  const isRemoved = (): boolean => sim.node(forwarder).layout.removed.includes(coordinator!);
  assert.ok(sim.runUntil(isRemoved, { within: 20_000 }), sim.layoutBlockers);
  responses.release();
  assert.equal(resultOf(write), 1);
});

test("forwarding: a write that has waited for a pong returns to a coordinator that has recovered", () => {
  const sim = new Simulation({
    seed: 7,
    replicas: 3,
    nodes: 4,
    config: { requestTimeoutMs: 4_000, fallbackDelayMs: 1_000 },
  });
  const client = new CommandClient(sim);
  const [first, second, third] = sim.replicas(client.keyOf("a"));
  const outsider = sim.members.find((id) => ![first, second, third].includes(id))!;
  sim.runFor(3_000);
  const targets: string[] = [];
  sim.observe({
    onSend: (_, to, { kind }) => {
      if (kind === "forward-request") targets.push(to);
    },
  });
  let pinged: string | undefined;
  const stop = dropMessages(sim, ({ kind }, to) => kind === "ping" && (pinged = to) !== third);
  client.send({ kind: "delete", key: "a" }, outsider, {}, () => {});
  assert.ok(sim.runUntil(() => pinged === second, { within: 3_000 }));
  stop();
  sim.node(first!).stop();
  sim.node(first!).restart();
  sim.runFor(4_000);
  assert.deepEqual(targets, [first]);
});

for (const nodes of [3, 5]) {
  for (const fault of ["crash", "power cut", "pause"] as const) {
    test(`one failed node: a ${fault} among ${nodes} nodes leaves only its own Dynamo writes unknown`, () => {
      const setup = { seed: nodes, nodes, delayMs: 2 } as const;
      const problems = problemsOf(setup, (sim, stopped) => {
        const [victim] = sim.replicas(keyIn("default", KEYS[0]!));
        stopped.add(victim!);
        if (fault === "pause") sim.node(victim!).pause();
        else sim.node(victim!).crash({ silent: fault === "power cut" });
        sim.runFor(1_500);
      });
      // Each client has one call at a time, and its node avoids the failed one from then on.
      const callers = problems.map((problem) => /through (\w+)/.exec(problem)![1]);
      assert.equal(new Set(callers).size, callers.length, problems.join("\n"));
      const others = problems.filter((problem) => !/^(put|mutate) .*: info$/.test(problem));
      assert.deepEqual(others, []);
    });
  }
}
