import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../core/base/random.ts";
import type { ClientOperation } from "./client-operation.ts";
import type { OperationOptions } from "./clients.ts";
import { Simulation } from "./simulation.ts";
import { Update } from "./update.ts";

const KEY = "cart";
const LINEARIZABLE = { bucket: "linearizable" } as const;

function cluster(): Simulation {
  const sim = new Simulation({ seed: 1, nodes: 3 });
  sim.runFor(100);
  return sim;
}

function update(
  sim: Simulation,
  options: OperationOptions,
  change: (round: number) => string | undefined,
): ClientOperation | undefined {
  let ended: ClientOperation | undefined;
  const onDone = (last: ClientOperation): void => void (ended = last);
  const client = sim.client("c1", LINEARIZABLE);
  new Update({
    client,
    key: KEY,
    options,
    change,
    random: new Random(1),
    clock: sim,
    onDone,
  }).start();
  sim.runFor(100);
  return ended;
}

function values(sim: Simulation): readonly string[] | undefined {
  const get = sim.client("reader").get(KEY, LINEARIZABLE);
  sim.runFor(100);
  return get.entry.returned;
}

test("update: an undefined value deletes an existing key and skips a missing one", () => {
  const sim = cluster();
  const options = { node: "n1" };
  assert.equal(update(sim, options, () => undefined)?.entry.operation, "get");
  assert.equal(update(sim, options, () => "one")?.entry.operation, "put");
  assert.equal(update(sim, options, () => undefined)?.entry.operation, "delete");
  assert.deepEqual(values(sim), []);
});

test("update: starts over after concurrent writes, up to the retry limit", () => {
  for (const retries of [0, 1]) {
    const sim = cluster();
    const options = { node: "n1", retries };
    const last = update(sim, options, (round) => {
      if (round === 1) sim.client("c2", LINEARIZABLE).put(KEY, "other", options);
      return `round ${round}`;
    });
    assert.equal(last?.entry.code, retries === 0 ? "CONFLICT" : undefined);
    assert.deepEqual(values(sim), [retries === 0 ? "other" : "round 2"]);
  }
});

test("update: concurrent increments through all nodes are all counted", () => {
  const sim = new Simulation({ seed: 2, nodes: 5 });
  sim.runFor(100);
  const random = new Random(2);
  for (let index = 0; index < 20; index++) {
    const client = sim.client(`c${index}`, LINEARIZABLE);
    const options = { node: sim.nodes[index % 5]!, retries: 100 };
    const change = (_round: number, [count = "0"]: readonly string[]): string =>
      `${Number(count) + 1}`;
    new Update({ client, key: KEY, options, change, random, clock: sim, onDone: () => {} }).start();
  }
  sim.runFor(5_000);
  assert.deepEqual(values(sim), ["20"]);
});

test("update: never revives a key that a concurrent delete removes, through any nodes", () => {
  const sim = cluster();
  const random = new Random(3);
  for (let race = 0; race < 200; race++) {
    sim.client("c1", LINEARIZABLE).put(KEY, `session ${race}`);
    sim.runFor(100);
    const options = { node: random.pick(sim.nodes), retries: 100 };
    const change = (round: number, siblings: readonly string[]): string | undefined =>
      siblings.length === 0 ? undefined : `refreshed ${race}.${round}`;
    const client = sim.client("c1", LINEARIZABLE);
    new Update({ client, key: KEY, options, change, random, clock: sim, onDone: () => {} }).start();
    sim.after(random.fraction() * 8, () => sim.client("c2", LINEARIZABLE).delete(KEY));
    sim.runFor(200);
    assert.deepEqual(values(sim), [], `race ${race}`);
  }
});
