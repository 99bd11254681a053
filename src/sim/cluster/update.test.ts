import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../core/base/random.ts";
import type { ClientOperation } from "./client-operation.ts";
import type { OperationOptions } from "./clients.ts";
import { Simulation } from "./simulation.ts";
import { Update } from "./update.ts";

const KEY = "cart";

function cluster(): Simulation {
  const sim = new Simulation({ seed: 1, nodes: 3, config: { siblingsMax: 2 } });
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
  const client = sim.client("c1");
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

function values(sim: Simulation, options: OperationOptions): readonly string[] | undefined {
  const get = sim.client("reader").get(KEY, { ...options, r: "all" });
  sim.runFor(100);
  return get.entry.returned;
}

test("update: replaces all values that its read returned", () => {
  const sim = cluster();
  const options = { bucket: "siblings", node: "n1", w: "all" } as const;
  for (const value of ["one", "two"]) sim.client("c2").put(KEY, value, options);
  sim.runFor(100);
  assert.equal(update(sim, options, () => "three")?.entry.status, "ok");
  assert.deepEqual(values(sim, options), ["three"]);
});

test("update: an undefined value deletes an existing key and skips a missing one", () => {
  const sim = cluster();
  const options = { node: "n1", w: "all" } as const;
  assert.equal(update(sim, options, () => undefined)?.entry.operation, "get");
  assert.equal(update(sim, options, () => "one")?.entry.operation, "put");
  assert.equal(update(sim, options, () => undefined)?.entry.operation, "delete");
  assert.deepEqual(values(sim, options), []);
});

test("update: starts over after concurrent writes, up to the retry limit", () => {
  for (const retries of [0, 1]) {
    const sim = cluster();
    const options = { bucket: "siblings", node: "n1", w: "all", retries } as const;
    const last = update(sim, options, (round) => {
      if (round === 1) for (const value of ["a", "b"]) sim.client("c2").put(KEY, value, options);
      return `round ${round}`;
    });
    assert.equal(last?.entry.code, retries === 0 ? "CONFLICT" : undefined);
    assert.deepEqual(values(sim, options)?.toSorted(), retries === 0 ? ["a", "b"] : ["round 2"]);
  }
});

test("update: concurrent increments through all nodes are all counted", () => {
  const sim = new Simulation({ seed: 2, nodes: 5 });
  sim.runFor(100);
  const random = new Random(2);
  for (let index = 0; index < 20; index++) {
    const client = sim.client(`c${index}`);
    const options = { node: sim.nodes[index % 5]!, retries: 100 };
    const change = (_round: number, [count = "0"]: readonly string[]): string =>
      `${Number(count) + 1}`;
    new Update({ client, key: KEY, options, change, random, clock: sim, onDone: () => {} }).start();
  }
  sim.runFor(5_000);
  assert.deepEqual(values(sim, {}), ["20"]);
});

test("update: never revives a key that a concurrent delete removes, through any nodes", () => {
  const sim = cluster();
  const random = new Random(3);
  for (let race = 0; race < 200; race++) {
    sim.client("c1").put(KEY, `session ${race}`, { w: "all" });
    sim.runFor(100);
    const options = { node: random.pick(sim.nodes), retries: 100 };
    const change = (round: number, siblings: readonly string[]): string | undefined =>
      siblings.length === 0 ? undefined : `refreshed ${race}.${round}`;
    const client = sim.client("c1");
    new Update({ client, key: KEY, options, change, random, clock: sim, onDone: () => {} }).start();
    sim.after(random.fraction() * 8, () => sim.client("c2").delete(KEY));
    sim.runFor(200);
    assert.deepEqual(values(sim, {}), [], `race ${race}`);
  }
});
