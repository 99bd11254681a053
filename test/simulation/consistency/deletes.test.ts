/** Deletes in the bucket `default` on five nodes, with the default settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { Scenario } from "../../support/scenarios/scenario.ts";

const FAULTS = ["crash", "pause", "cut"] as const;
const KEYS_PER_ROUND = 25;
const DELETES = scaled(2_500, 500);

test(`deletes: ${DELETES} deletes remove the earlier puts, while two nodes at a time fail`, () => {
  const scenario = new Scenario({ nodes: 5, replicas: 3 });
  const { sim } = scenario;
  const random = new Random("deletes");
  const client = sim.client("application");
  const deleted: string[] = [];
  let stored: string[] = [];
  /** The failed nodes, oldest first, each with the end of its fault. */
  const failed = new Map<string, () => void>();
  const healthy = (): string[] => sim.nodes.filter((id) => !failed.has(id));
  const fail = (id: string): void => {
    const node = sim.node(id);
    const fault = random.pick(FAULTS);
    if (fault === "cut") {
      const partition = sim.network.partition([id]);
      return void failed.set(id, () => partition.heal());
    }
    if (fault === "crash") node.crash();
    else node.pause();
    failed.set(id, () => (fault === "crash" ? node.restart() : node.resume()));
  };

  for (let round = 0; deleted.length < DELETES; round++) {
    assert.ok(round < 200, `only ${deleted.length} deletes were acknowledged`);
    // The next faults follow at once, so the hints of the last round are not delivered yet.
    for (const end of failed.values()) end();
    failed.clear();
    sim.runFor(300);
    while (failed.size < 2) fail(random.pick(healthy()));
    sim.runFor(1_500);
    const keys = Array.from({ length: KEYS_PER_ROUND }, (_, at) => `${round}-${at}`);
    const puts = keys.map((key) => client.put(key, key, { node: random.pick(healthy()) }));
    const deletes = stored.map((key) => client.delete(key, { node: random.pick(healthy()) }));
    sim.runUntil(() => [...puts, ...deletes].every(({ isDone }) => isDone), { within: 10_000 });
    deleted.push(...stored.filter((_, at) => deletes[at]!.entry.status === "ok"));
    stored = keys.filter((_, at) => puts[at]!.entry.status === "ok");
  }
  for (const end of failed.values()) end();
  assert.ok(sim.runUntil(() => sim.hints.length === 0 && sim.converged, { within: 120_000 }));

  const reads = deleted.map((key) => {
    sim.runFor(1);
    return client.get(key, { r: "all" });
  });
  sim.runFor(1_000);
  const remaining = deleted.filter((_, at) => reads[at]!.entry.returned?.length !== 0);
  assert.deepEqual(remaining, []);
  scenario.finish();
});

test("deletes: a put survives an earlier delete on other nodes, whose clocks are ahead", () => {
  const scenario = new Scenario({ nodes: 5, replicas: 3 });
  const { sim } = scenario;
  const [a, b] = sim.replicas(keyIn("default", "key"));
  const y = sim.nodes.find((id) => !sim.replicas(keyIn("default", "key")).includes(id))!;
  scenario.put(a!, "first");
  sim.runFor(100);
  sim.network.partition([b!, y]);
  for (const node of [sim.node(b!), sim.node(y)]) {
    node.crash();
    node.jumpClock(7_200_000);
    node.restart();
  }
  sim.runFor(15_000);
  scenario.delete(b!);
  scenario.put(a!, "later");
  scenario.connectAll();
  sim.runFor(5_000);
  assert.deepEqual(scenario.finish(), ["later"]);
});
