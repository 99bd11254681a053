/**
 * Planned operations with the default settings and a busy client on each node. The replies must be
 * those of one server, no call may fail, and no two nodes may take turns as the leader of a log.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import {
  checkLinearizability,
  type RegisterEvent,
} from "../../support/simulator/checks/linearizability.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { SimulatedCommand, CommandEntry } from "#src/sim/cluster/commands.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const KEYS = ["a", "b", "c"];
/** Each put is this far from the others, so that increments never make two values equal. */
const PUT_STEP = 10_000;

/**
 * How often the candidate for one log may change in one epoch. Each restart can cause a change and
 * its reversal. During a move, each new owner must also lead the log once.
 */
const TURNS_MAX = { restarts: 8, moves: 20 };

interface Setup {
  readonly seed: number;
  readonly nodes: number;
  readonly members?: number;
  readonly delayMs: number;
  /** The nodes are in three regions, with this delay in each direction. */
  readonly regionDelayMs?: number;
}

/** Gets, puts and increments a few numbers through every node, and returns the problems. */
function problemsOf(
  setup: Setup,
  operate: (sim: Simulation, stopped: Set<string>) => void,
): string[] {
  const { seed, nodes, members = nodes, delayMs, regionDelayMs = 0 } = setup;
  const network = { ...RELIABLE_NETWORK, delayMs, delayMsMean: delayMs / 2, inOrder: true };
  const hasRegions = regionDelayMs > 0;
  const regions = Array.from({ length: nodes }, (_, at) => `r${at % 3}`);
  const placement = hasRegions ? { replicas: 1, regions, regionDelayMs } : { replicas: 3 };
  const sim = new Simulation({ seed, nodes, members, network, ...placement });
  sim.runFor(2_000);
  const client = new CommandClient(sim, "linearizable", hasRegions);
  const random = new Random(seed);
  const elections = watchElections(sim);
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
    client.send(commands[random.integer(commands.length)]!, node, {}, (entry) => {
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
  sim.runFor(20 * (delayMs + regionDelayMs));
  operate(sim, stopped);
  isRunning = false;
  sim.runFor(hasRegions ? 12_000 : 3_000);
  const turnsMax = members < nodes ? TURNS_MAX.moves : TURNS_MAX.restarts;
  for (const [log, { candidates }] of elections) {
    if (candidates.length > turnsMax) problems.push(`${candidates.join()} took turns in ${log}`);
  }
  for (const [key, history] of histories) {
    assert.ok(history.length > 20);
    const verdict = checkLinearizability(history, 1_000_000);
    if (verdict !== "linearizable") problems.push(`the history of ${key} is ${verdict}`);
  }
  return problems;
}

interface Elections {
  readonly ballots: Set<string>;
  /** The nodes that have started them, without repetitions in a row. */
  readonly candidates: string[];
}

function watchElections(sim: Simulation): ReadonlyMap<string, Elections> {
  const logs = new Map<string, Elections>();
  sim.observe({
    onSend: (from, _to, envelope) => {
      for (const message of envelope.kind === "commit-log" ? envelope.messages : []) {
        if (message.kind !== "log-prepare") continue;
        const name = `partition ${message.partition}, epoch ${message.epoch}`;
        const log: Elections = logs.get(name) ?? { ballots: new Set(), candidates: [] };
        const ballot = JSON.stringify(message.ballot);
        if (!log.ballots.has(ballot) && log.candidates.at(-1) !== from) log.candidates.push(from);
        log.ballots.add(ballot);
        logs.set(name, log);
      }
    },
  });
  return logs;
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
  const pauseMs = 40 * sim.network.options.delayMs + 20 * sim.settings.regionDelayMs;
  for (const [at, id] of sim.nodes.entries()) {
    stopped.add(id);
    sim.node(id).leave();
    assert.ok(sim.runUntil(() => sim.openRequests(id) === 0, { within: 5_000 }));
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
  test(`leader changes: a rolling restart of ${nodes} nodes fails no call`, () => {
    for (const [seed, delayMs] of [1, 2, 5, 20].slice(0, scaled(4)).entries()) {
      assert.deepEqual(problemsOf({ seed, nodes, delayMs }, restartEach), [], `seed ${seed}`);
    }
  });

  test(`leader changes: a late connection among ${nodes} nodes fails no call`, () => {
    for (const [seed, lateMs] of [700, 700, 2_000, 2_000].slice(0, scaled(4)).entries()) {
      const problems = problemsOf({ seed, nodes, delayMs: 5 }, (sim, stopped) => {
        restartEach(sim, stopped, lateMs);
      });
      assert.deepEqual(problems, [], `seed ${seed}`);
    }
  });
}

test("leader changes: adding and removing nodes fails no call", () => {
  for (let seed = 1; seed <= scaled(2); seed++) {
    assert.deepEqual(problemsOf({ seed, nodes: 5, members: 3, delayMs: 5 }, growAndShrink), []);
  }
});

for (const regionDelayMs of [40, 100]) {
  const regions = `regions that are ${2 * regionDelayMs} ms apart`;

  test(`leader changes: a rolling restart of ${regions} fails no call`, () => {
    for (let seed = 0; seed < scaled(4); seed++) {
      const setup = { seed, nodes: seed % 2 === 0 ? 3 : 6, delayMs: 2, regionDelayMs };
      assert.deepEqual(problemsOf(setup, restartEach), [], `seed ${seed}`);
    }
  });

  test(`leader changes: a layout change in ${regions} fails no call`, () => {
    for (let seed = 0; seed < scaled(4); seed++) {
      const setup = { seed, nodes: 5, members: 3, delayMs: 2, regionDelayMs };
      assert.deepEqual(problemsOf(setup, growAndShrink), [], `seed ${seed}`);
    }
  });
}

test("leader changes: after three nodes have grown to four, one paused node makes no put fail", () => {
  for (const paused of ["n1", "n2", "n3", "n4"]) {
    const sim = new Simulation({ seed: 1, nodes: 4, members: 3, replicas: 3 });
    sim.runFor(2_000);
    sim.changeMembers(sim.nodes, "n1", () => {});
    assert.ok(sim.runUntil(() => sim.members.length === 4 && sim.isRebalanced, { within: 60_000 }));
    // No request uses a log between the layout change and the pause.
    sim.runFor(5_000);
    sim.node(paused).pause();
    const client = new CommandClient(sim, "linearizable", true);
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
