/** Transactions and conditional writes, through three nodes in this process and a remote client. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import * as v from "valibot";
import { type GrammeError, json, type LinearizableBucket, type Transaction } from "gramme";
import { connect } from "gramme/client";
import { Random } from "#src/core/base/random.ts";
import { startCluster } from "../../support/clusters/api-cluster.ts";

const cluster = await startCluster({ request: { timeoutMs: 10_000 } });
const remote = await connect(cluster.addresses, { requestTimeoutMs: 10_000 });
after(async () => {
  await remote.close();
  await cluster.close();
});
const stores = [...cluster.stores, remote];

/** Returns a bucket as each of the four clients has it. */
function bucketsOf<V>(
  name: string,
  group?: string,
): [LinearizableBucket<V>, LinearizableBucket<V>, LinearizableBucket<V>, LinearizableBucket<V>] {
  return stores.map((store) =>
    (group ? store.group(group) : store).bucket(name, json<V>()),
  ) as never;
}

function times<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

type Step = readonly [
  kind: "get" | "put" | "delete" | "add" | "range",
  key: number,
  number: number,
];
const STEP_KINDS = ["get", "get", "put", "put", "delete", "add", "range"] as const;

/** Each value that a transaction writes depends on everything that it has read before. */
function runOnMap(map: Map<number, number>, steps: readonly Step[]): unknown[] {
  const seen: unknown[] = [];
  for (const [kind, key, number] of steps) {
    if (kind === "get") seen.push(map.get(key));
    else if (kind === "put") map.set(key, number + JSON.stringify(seen).length);
    else if (kind === "delete") map.delete(key);
    else if (kind === "add") map.set(key, (map.get(key) ?? 0) + number);
    else {
      const entries = [...map]
        .filter(([each]) => each >= key)
        .sort(([one], [other]) => one - other);
      seen.push((number % 2 === 0 ? entries : entries.reverse()).slice(0, 1 + (number % 5)));
    }
  }
  return seen;
}

async function runInTransaction(
  tx: Transaction<number>,
  steps: readonly Step[],
): Promise<unknown[]> {
  const seen: unknown[] = [];
  for (const [kind, key, number] of steps) {
    const at = ["m", key];
    if (kind === "get") seen.push(await tx.get(at));
    else if (kind === "put") tx.put(at, number + JSON.stringify(seen).length);
    else if (kind === "delete") tx.delete(at);
    else if (kind === "add") tx.counter(at).add(number);
    else {
      const range = tx.range({ start: at, reverse: number % 2 === 1, limit: 1 + (number % 5) });
      seen.push((await range.toArray()).map((entry) => [entry.key[1], entry.value]));
    }
  }
  return seen;
}

test("transaction: of a concurrent ship and cancel, exactly one succeeds, for 20 orders", async () => {
  const clients = bucketsOf<{ status: string }>("orders");
  for (let id = 0; id < 20; id++) {
    await clients[0].put(["ada", id], { status: "open" });
    await clients[1].put(["ada", "open", id], { status: "open" });
  }
  const close = (client: number, id: number, status: string): Promise<string> =>
    clients[client % 4]!.transaction(async (tx) => {
      const order = await tx.get(["ada", id]);
      if (order?.status !== "open") throw new Error("not open");
      tx.put(["ada", id], { ...order, status });
      tx.delete(["ada", "open", id]);
      tx.put(["ada", status, id], { status });
      return status;
    });
  const races = times(20, (id) => {
    return Promise.allSettled([close(id, id, "shipped"), close(id + 1, id, "canceled")]);
  });
  for (const [id, race] of (await Promise.all(races)).entries()) {
    const results = race.map((each) =>
      each.status === "fulfilled" ? each.value : String(each.reason),
    );
    const status = results.find((result) => result !== "Error: not open")!;
    assert.deepEqual(results.toSorted(), ["Error: not open", status]);
    const keys = [
      ["ada", id],
      ["ada", status, id],
      ["ada", "open", id],
    ] as const;
    assert.deepEqual(await clients[2].getMany(keys), [{ status }, { status }, undefined]);
  }
  const all = await clients[3].range({ prefix: ["ada"] }).toArray();
  assert.equal(all.length, 40);
});

test("transaction: concurrent inserts never exceed a limit that a range read checks", async () => {
  const clients = bucketsOf<number>("seats");
  const booked = await Promise.all(
    times(16, (guest) =>
      clients[guest % 4]!.transaction(async (tx) => {
        const seats = await tx.range({ prefix: ["table"] }).toArray();
        if (seats.length < 5) tx.put(["table", guest], guest);
        return seats.length < 5;
      }),
    ),
  );
  assert.equal(booked.filter(Boolean).length, 5);
  assert.equal((await clients[0].range({ prefix: ["table"] }).toArray()).length, 5);
});

test("transaction: a range with a limit conflicts only with changes in the part that it has read", async () => {
  const [one, other] = bucketsOf<number>("queue");
  for (const id of [10, 20, 30, 40]) await one.put(["q", id], id);
  const runsWith = async (id: number, reverse: boolean): Promise<number> => {
    let runs = 0;
    await one.transaction(async (tx) => {
      await tx.range({ prefix: ["q"], limit: 2, reverse }).toArray();
      if (++runs === 1) await tx.outside(() => other.put(["q", id], id));
    });
    await other.delete(["q", id]);
    return runs;
  };
  assert.deepEqual([await runsWith(15, false), await runsWith(25, false)], [2, 1]);
  assert.deepEqual([await runsWith(35, true), await runsWith(25, true)], [2, 1]);
});

test("transaction: neither a result nor an error comes from an inconsistent snapshot", async () => {
  const [one, other] = bucketsOf<number>("accounts");
  for (const throws of [false, true]) {
    await one.put("{bank}a", 10);
    await one.put("{bank}b", 0);
    const seen: number[] = [];
    const total = await one.transaction(async (tx) => {
      const first = (await tx.get("{bank}a"))!;
      if (seen.length === 0) {
        await tx.outside(() =>
          other.transaction((move) => {
            move.put("{bank}a", 7);
            move.put("{bank}b", 3);
          }),
        );
      }
      seen.push(first + (await tx.get("{bank}b"))!);
      if (throws && seen.at(-1) !== 10) throw new Error("money has appeared");
      return seen.at(-1);
    });
    assert.deepEqual([total, seen], [10, [13, 10]]);
  }
});

test("transaction: a callback that throws writes nothing", async () => {
  const [bucket] = bucketsOf<number>("thrown");
  const failing = bucket.transaction(async (tx) => {
    tx.put("k", ((await tx.get("k")) ?? 0) + 1);
    throw new RangeError("no");
  });
  await assert.rejects(failing, RangeError);
  assert.equal(await bucket.has("k"), false);
});

test("transaction: additions that read nothing never run again", async () => {
  const clients = bucketsOf<number>("blind");
  let runs = 0;
  await Promise.all(
    times(40, (index) =>
      clients[index % 4]!.transaction((tx) => {
        runs++;
        tx.counter("{s}count").add();
        tx.memberSet("{s}seen").add(`${index}`);
      }),
    ),
  );
  const stored = [
    await clients[0].counter("{s}count").value(),
    await clients[1].memberSet("{s}seen").size(),
  ];
  assert.deepEqual([runs, ...stored], [40, 40, 40]);
});

test("transaction: reads of collections see its own writes, and nobody else does", async () => {
  const [one, other] = bucketsOf<string>("collections");
  await one.valueList("{c}list").pushAll(["a", "b"]);
  await one.memberSet("{c}large").add(times(600, String));
  await one.transaction(async (tx) => {
    tx.valueList("{c}list").push("c");
    const taken = await Promise.all([
      tx.valueList("{c}list").shift(),
      tx.valueList("{c}list").shift(),
    ]);
    assert.deepEqual([taken, await tx.valueList("{c}list").values()], [["a", "b"], ["c"]]);
    tx.memberSet("{c}large").delete(["0", "599"]);
    assert.equal((await tx.memberSet("{c}large").members()).size, 598);
    tx.fieldMap("{c}map").set("name", "Ada");
    assert.equal(await tx.fieldMap("{c}map").get("name"), "Ada");
    tx.sortedSet("{c}scores").add("ada", 2);
    tx.sortedSet("{c}scores").set("bob", 1);
    assert.equal(await tx.sortedSet("{c}scores").rank("ada"), 1);
    assert.deepEqual(
      [await tx.has("{c}map"), await tx.outside(() => other.has("{c}map"))],
      [true, false],
    );
  });
  assert.deepEqual(await other.valueList("{c}list").values(), ["c"]);
  assert.equal(await other.memberSet("{c}large").size(), 598);
});

test("transaction: a failed read or an invalid write fails it, even if the callback goes on", async () => {
  const [bucket] = bucketsOf<number>("failures");
  await bucket.memberSet("{f}set").add("a");
  const bodies: Record<string, (tx: Transaction<number>) => unknown> = {
    WRONG_TYPE: (tx) => tx.get("{f}set").catch(() => undefined),
    INVALID_ARGUMENT: (tx) => tx.sortedSet("{f}scores").set("ada", Number.NaN),
    CROSS_PARTITION: (tx) => {
      for (let slot = 0; slot < 110; slot++) tx.put(`other ${slot}`, 1);
    },
  };
  for (const [code, body] of Object.entries(bodies)) {
    const failing = bucket.transaction(async (tx) => {
      tx.put("{f}written", 1);
      await body(tx);
    });
    await assert.rejects(failing, { code });
  }
  assert.equal(await bucket.has("{f}written"), false);
  const ended = await bucket.transaction((tx) => tx);
  assert.throws(() => ended.put("k", 1), /has already ended/);
  assert.throws(() => ended.counter("k").add(), /has already ended/);
  await assert.rejects(ended.valueList("k").shift(), /has already ended/);
});

test("transaction: it fails with CONFLICT once its retries are used up", async () => {
  const [one, other] = bucketsOf<number>("contended");
  let runs = 0;
  const body = async (tx: Transaction<number>): Promise<void> => {
    await tx.get("k");
    await tx.outside(() => other.put("k", ++runs));
    tx.put("k", 0);
  };
  await assert.rejects(one.transaction(body, { retries: 3 }), {
    code: "CONFLICT",
    retryable: true,
  });
  assert.deepEqual([runs, await one.get("k")], [4, 4]);
});

test("transaction: fifty that conflict take turns, and run about twice each", async () => {
  const clients = bucketsOf<number>("turns");
  const increment = async (tx: Transaction<number>): Promise<void> =>
    tx.put("k", ((await tx.get("k")) ?? 0) + 1);
  const append = async (tx: Transaction<number>): Promise<void> => {
    let count = 0;
    for await (const { value } of tx.range({ prefix: ["log"] })) count += value;
    tx.put(["log", count], 1);
  };
  for (const [body, clientCount] of [
    [increment, 1],
    [increment, 4],
    [append, 4],
  ] as const) {
    let runs = 0;
    const counted = (tx: Transaction<number>): Promise<void> => {
      runs++;
      return body(tx);
    };
    await Promise.all(times(50, (at) => clients[3 - (at % clientCount)]!.transaction(counted)));
    assert.ok(runs <= 150, `${body.name} ran ${runs} times in ${clientCount} clients`);
  }
  assert.deepEqual(await clients[0].getMany(["k", ["log", 49]]), [100, 1]);
});

test("transaction: a callback that waits for another transaction loses its turn", async () => {
  const [one] = bucketsOf<number>("nested");
  let runs = 0;
  await one.transaction(async (tx) => {
    const count = (await tx.get("k")) ?? 0;
    if (++runs <= 2) await tx.outside(() => one.update("k", (inner = 0) => inner + 1));
    tx.put("k", count + 10);
  });
  assert.deepEqual([runs, await one.get("k")], [3, 12]);
});

test("transaction: in a grouped bucket it covers any keys", async () => {
  const clients = bucketsOf<number>("grouped", "main");
  await clients[3].put("alice", 1_000);
  await Promise.all(
    times(40, (index) =>
      clients[index % 4]!.transaction(async (tx) => {
        const [alice = 0, bob = 0] = await tx.getMany(["alice", "bob"]);
        tx.put("alice", alice - 1);
        tx.put("bob", bob + 1);
      }),
    ),
  );
  assert.deepEqual(await clients[0].getMany(["alice", "bob"]), [960, 40]);
});

test("conditional writes: ifAbsent and ifVersion admit one writer, through any node", async () => {
  const clients = bucketsOf<number>("locks");
  const results = await Promise.allSettled(
    clients.map((each, at) => each.put("k", at, { ifAbsent: true })),
  );
  const { value: holder, version } = await clients[0].getVersioned("k");
  for (const [at, result] of results.entries()) {
    assert.equal(result.status, at === holder ? "fulfilled" : "rejected");
    const seen = result.status === "fulfilled" ? result.value : (result.reason as GrammeError);
    assert.equal(seen.version, version);
  }
  assert.equal(await clients[1].delete("k", { ifVersion: version }), true);
  const absent = await clients[2].getVersioned("k");
  const again = await clients[3].put("k", holder!, { ifVersion: absent.version, ttlMs: 60_000 });
  assert.notEqual(again.version, version);
  await assert.rejects(clients[0].delete("k", { ifVersion: version }), { code: "CONFLICT" });
  assert.ok((await clients[0].ttl("k"))! <= 60_000);
  const plain = await clients[1].put("k", 9);
  await clients[2].put("k", 10, { ifVersion: plain.version });
  await assert.rejects(clients[0].put("k", 0, { ifVersion: "17" }), { code: "INVALID_ARGUMENT" });
});

test("transaction: concurrent random transactions see what they would see one at a time on a Map", async (t) => {
  const clients = stores.map((store) => store.bucket("model", json(v.number())));
  const random = new Random(1);
  const drawStep = (): Step => [random.pick(STEP_KINDS), random.integer(12), random.integer(1_000)];
  const programs = times(400, () => times(random.between(1, 6), drawStep));
  const results: unknown[] = [];
  let runs = 0;
  await Promise.all(
    times(8, async (loop) => {
      for (let id = loop; id < programs.length; id += 8) {
        results[id] = await clients[loop % 4]!.transaction(async (tx) => {
          runs++;
          // The push reads nothing, so the list records the order of the commits without
          // conflicts.
          tx.valueList("{m}order").push(id);
          return runInTransaction(tx, programs[id]!);
        });
      }
    }),
  );
  const order = await clients[0]!.valueList("{m}order").values();
  assert.deepEqual(
    order.toSorted((one, other) => one - other),
    times(400, (id) => id),
  );
  const map = new Map<number, number>();
  for (const id of order) {
    assert.deepEqual(results[id], runOnMap(map, programs[id]!), `program ${id}`);
  }
  const stored = await clients[1]!.range({ prefix: ["m"] }).toArray();
  assert.deepEqual(new Map(stored.map(({ key, value }) => [key[1], value])), map);
  assert.ok(runs > programs.length, "no transaction had a conflict");
  t.diagnostic(`${runs} runs for ${programs.length} transactions`);
});
