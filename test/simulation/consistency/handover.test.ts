/**
 * Planned operations with the default settings and a busy client on each node. The replies must be
 * those of one server, and no outcome may be unknown.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { Coordinator } from "#src/core/replication/coordinator/coordinator.ts";
import { Handover } from "#src/core/replication/handover/handover.ts";
import {
  checkLinearizability,
  type RegisterEvent,
} from "../../support/simulator/checks/linearizability.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { SimulatedCommand, CommandEntry } from "#src/sim/cluster/commands.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { patchMethod } from "../../support/simulator/bugs/patch.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const KEYS = ["a", "b", "c"];
/** Each put is this far from the others, so that increments never make two values equal. */
const PUT_STEP = 10_000;

interface Setup {
  readonly seed: number;
  readonly bucket: "strict" | "linearizable";
  readonly nodes: number;
  readonly members?: number;
  readonly delayMs: number;
  readonly w?: "local-quorum";
}

/** Gets, puts and increments a few numbers through every node, and returns the problems. */
function problemsOf(
  setup: Setup,
  operate: (sim: Simulation, stopped: Set<string>) => void,
): string[] {
  const { seed, bucket, nodes, members = nodes, delayMs, w = "default" } = setup;
  const network = { ...RELIABLE_NETWORK, delayMs, delayMsMean: delayMs / 2, inOrder: true };
  const sim = new Simulation({ seed, nodes, members, replicas: 3, network });
  sim.runFor(2_000);
  const [client, random] = [new CommandClient(sim, bucket), new Random(seed)];
  const histories = new Map(KEYS.map((key): [string, RegisterEvent[]] => [key, []]));
  const problems: string[] = [];
  const stopped = new Set<string>();
  let [puts, isRunning] = [0, true];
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
      { kind: "put", key, value: `${++puts * PUT_STEP}` },
      { kind: "mutate", key, type: "text", steps },
    ];
    client.send(commands[random.integer(commands.length)]!, node, { w }, (entry) => {
      const times = { invokedAt, completedAt: sim.now };
      if (entry.status === "ok") histories.get(key)!.push(eventOf(entry, times));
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
  for (const [key, history] of histories) {
    assert.ok(history.length > 20);
    const verdict = checkLinearizability(history, 1_000_000);
    if (verdict !== "linearizable") problems.push(`the history of ${key} is ${verdict}`);
  }
  return problems;
}

function eventOf(
  { command, reply }: CommandEntry,
  times: Pick<RegisterEvent, "invokedAt" | "completedAt">,
): RegisterEvent {
  if (command.kind === "put") return { kind: "write", value: command.value, ...times };
  if (command.kind === "get") {
    return { kind: "read", value: reply!.values?.join() || undefined, ...times };
  }
  const sum = reply!.sum!;
  const expected = sum === 1 ? undefined : `${sum - 1}`;
  return { kind: "swap", expected, value: `${sum}`, isDone: true, ...times };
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

for (const bucket of ["strict", "linearizable"] as const) {
  for (const nodes of [3, 5]) {
    test(`handover: a rolling restart of ${nodes} nodes changes no reply in bucket ${bucket}`, () => {
      for (const [seed, delayMs] of [1, 2, 5, 20].slice(0, scaled(4)).entries()) {
        assert.deepEqual(problemsOf({ seed, bucket, nodes, delayMs }, restartEach), []);
      }
    });

    test(`handover: a late connection among ${nodes} nodes changes no reply in bucket ${bucket}`, () => {
      for (const [seed, lateMs] of [700, 700, 2_000, 2_000].slice(0, scaled(4)).entries()) {
        const problems = problemsOf({ seed, bucket, nodes, delayMs: 5 }, (sim, stopped) => {
          restartEach(sim, stopped, lateMs);
        });
        assert.deepEqual(problems, [], `seed ${seed}`);
      }
    });
  }

  test(`handover: adding and removing nodes changes no reply in bucket ${bucket}`, () => {
    for (let seed = 1; seed <= scaled(2); seed++) {
      const setup = { seed, bucket, nodes: 5, members: 3, delayMs: 5 };
      assert.deepEqual(problemsOf(setup, growAndShrink), []);
    }
  });
}

test("handover: a write that has waited for a pong returns to a coordinator that has recovered", () => {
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
    onSend: (_, to, { kind }) => void (kind === "forward-request" && targets.push(to)),
  });
  let pinged: string | undefined;
  const stop = dropMessages(sim, ({ kind }, to) => kind === "ping" && (pinged = to) !== third);
  client.send({ kind: "put", key: "a", value: "2" }, outsider, { w: "local-quorum" }, () => {});
  assert.ok(sim.runUntil(() => pinged === second, { within: 3_000 }));
  stop();
  sim.node(first!).stop();
  sim.node(first!).restart();
  sim.runFor(4_000);
  assert.deepEqual(targets, [first]);
});

test("handover: after three nodes have grown to four, one paused node makes no put fail", () => {
  for (const paused of ["n1", "n2", "n3", "n4"]) {
    const sim = new Simulation({ seed: 1, nodes: 4, members: 3, replicas: 3 });
    sim.runFor(2_000);
    sim.changeMembers(sim.nodes, "n1", () => {});
    assert.ok(sim.runUntil(() => sim.members.length === 4 && sim.isRebalanced, { within: 60_000 }));
    // No request uses a role between the layout change and the pause.
    sim.runFor(5_000);
    sim.node(paused).pause();
    const client = new CommandClient(sim, "strict", true);
    const others = sim.nodes.filter((node) => node !== paused);
    const statuses = { open: 100, ok: 0, fail: 0, info: 0 };
    for (let at = 0; at < 100; at++) {
      client.send({ kind: "put", key: `k${at}`, value: "1" }, others[at % 3]!, {}, ({ status }) => {
        statuses.open--;
        statuses[status]++;
      });
    }
    sim.runUntil(() => statuses.open === 0, { within: 20_000 });
    assert.deepEqual(statuses, { open: 0, ok: 100, fail: 0, info: 0 }, `${paused} is paused`);
  }
});

const BUGS = {
  "coordinates without a grant": () => patchMethod(Handover.prototype, "holds", () => () => true),
  "grants with open writes": () => {
    return patchMethod(Coordinator.prototype, "busyRoles", () => () => new Set<number>());
  },
  "coordinates before its peers have connected": () => {
    return patchMethod(Handover.prototype, "isConnecting", () => () => false);
  },
};

for (const [bug, apply] of Object.entries(BUGS)) {
  test(`handover: a rolling restart exposes a node that ${bug}`, () => {
    const undo = apply();
    try {
      const isFound = Array.from({ length: 100 }).some((_, seed) => {
        // The replicas would refuse most conflicting writes if those had call IDs.
        const setup = { seed, bucket: "strict", nodes: 5, delayMs: 2, w: "local-quorum" } as const;
        const problems = problemsOf(setup, (sim, stopped) => restartEach(sim, stopped, 700));
        return problems.some((problem) => problem.endsWith("violated"));
      });
      assert.ok(isFound);
    } finally {
      undo();
    }
  });
}
