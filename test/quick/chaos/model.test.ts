import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CounterModel,
  type Found,
  LATE_MS,
  Model,
  type Write,
} from "../../support/chaos/soak/model.ts";

/** A history of one group, in which every step takes a millisecond. */
class History {
  time = 0;
  readonly violations: string[] = [];
  readonly model = new Model(
    () => ++this.time,
    ({ kind }) => this.violations.push(kind),
  );

  begin(value: string | undefined, name = "key"): Write {
    return this.model.begin({ group: "group", name, value });
  }

  write(value: string | undefined, name = "key"): Write {
    const write = this.begin(value, name);
    this.model.acknowledge(write);
    return write;
  }

  /** Returns the violations of a read with this result. `during` runs while it is in progress. */
  async read(result: Record<string, string>, during?: () => unknown): Promise<readonly string[]> {
    await this.model.read("group", async () => {
      await during?.();
      return foundOf(result);
    });
    return this.violations.splice(0);
  }
}

function foundOf(result: Record<string, string>): Found {
  return new Map(Object.entries(result));
}

test("soak model: reports a missing or outdated value as lost, once", async () => {
  const history = new History();
  history.write("a");
  assert.deepEqual(await history.read({ key: "a" }), []);
  history.write("b");
  assert.deepEqual(await history.read({ key: "a" }), ["lost"]);
  assert.deepEqual(await history.read({ key: "a" }), []);
  history.write("c");
  history.write("d", "member");
  assert.deepEqual(await history.read({ key: "c" }), ["lost"]);
});

test("soak model: reports a deleted value as resurrected, even after it has forgotten the key", async () => {
  const history = new History();
  history.write("a");
  history.write(undefined);
  assert.deepEqual(await history.read({}), []);
  assert.equal(history.model.size, 0);
  assert.deepEqual(await history.read({ key: "a" }), ["resurrected"]);
});

test("soak model: reports the value of a write that failed without an effect", async () => {
  const history = new History();
  history.model.reject(history.begin("a"));
  assert.deepEqual(await history.read({ key: "a" }), ["resurrected"]);
});

test("soak model: allows either of two concurrent writes, until a later one replaces both", async () => {
  const history = new History();
  for (const write of [history.begin("a"), history.begin("b")]) history.model.acknowledge(write);
  assert.deepEqual(await history.read({ key: "a" }), []);
  assert.deepEqual(await history.read({ key: "b" }), []);
  history.write("c");
  assert.deepEqual(await history.read({ key: "b" }), ["lost"]);
});

test("soak model: allows a slow read the value from its start", async () => {
  const history = new History();
  history.write("a");
  const during = async (): Promise<void> => {
    history.write(undefined);
    assert.deepEqual(await history.read({}), []);
  };
  assert.deepEqual(await history.read({ key: "a" }, during), []);
});

test("soak model: allows a put with an unknown outcome until a linearizable read has seen it", async () => {
  const history = new History();
  history.model.abandon(history.begin("a"));
  history.write("b");
  assert.deepEqual(await history.read({ key: "a" }), []);
  history.model.confirm("group", foundOf({ key: "a" }), true);
  history.write("c");
  assert.deepEqual(await history.read({ key: "a" }), ["lost"]);
});

test("soak model: a delete with an unknown outcome does not explain a much later loss", async () => {
  const history = new History();
  history.model.abandon(history.begin(undefined));
  history.write("a");
  assert.deepEqual(await history.read({}), []);
  history.time += LATE_MS;
  history.write("b");
  assert.deepEqual(await history.read({}), ["lost"]);
});

test("soak model: reports a value that expires early or late", async () => {
  for (const [time, result, expected] of [
    [50, {}, ["lost"]],
    [150, {}, []],
    [150, { key: "a" }, []],
    [250, { key: "a" }, ["resurrected"]],
  ] as const) {
    const history = new History();
    history.model.expire(history.write("a"), 100, 200);
    history.time = time;
    assert.deepEqual(await history.read(result), expected);
  }
});

test("soak model: a query must return the values that it selects", async () => {
  const { model, violations } = new History();
  model.acknowledge(model.begin({ group: "group", name: "key", value: "red" }));
  for (const color of ["blue", "red"]) {
    const selects = (value: string): boolean => value === color;
    await model.read("group", () => Promise.resolve(foundOf({})), selects);
    assert.deepEqual(violations, color === "red" ? ["lost"] : []);
  }
});

test("soak model: does not grow with the number of operations", async () => {
  const history = new History();
  for (let step = 0; step < 1_000; step++) {
    history.write(`${step}`);
    history.write("member", `m${step}`);
    history.write(undefined, `m${step}`);
    assert.deepEqual(await history.read({ key: `${step}` }), []);
  }
  assert.equal(history.model.size, 1);
});

test("soak model: reports a lost or repeated increment", async () => {
  const violations: string[] = [];
  const counter = new CounterModel("counter", ({ kind }) => violations.push(kind));
  for (let step = 0; step < 3; step++) counter.begin();
  counter.acknowledge();
  counter.reject();
  for (const total of [1, 2]) await counter.read(() => Promise.resolve(total));
  assert.deepEqual(violations, []);
  for (const total of [0, 3]) await counter.read(() => Promise.resolve(total));
  assert.deepEqual(violations, ["lost", "resurrected"]);
});
