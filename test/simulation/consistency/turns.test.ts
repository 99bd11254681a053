/** The transactions of the client library among other writes, with default settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualTime } from "#src/app-sim/virtual-time.ts";
import { Store } from "#src/client/api/store.ts";
import { sleep } from "#src/client/request/clock.ts";
import { Random } from "#src/core/base/random.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { encodeScript } from "#src/sim/cluster/script.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import type { Transaction } from "#src/index.ts";
import { BulkService } from "../../support/simulator/queues/bulk-service.ts";
import { ClientProcess } from "../../support/simulator/queues/client-process.ts";
import { ProcessBackend } from "../../support/simulator/queues/process-backend.ts";

const NAMES = Array.from({ length: 20 }, (_, at) => `k${at}`);
const never = (): Promise<never> => new Promise(() => {});

type Bucket = ReturnType<typeof open>;
type Write = (bucket: Bucket, count: number) => Promise<unknown>;
type Body = (tx: Transaction<number>) => Promise<unknown>;

function storeOf(backend: ProcessBackend) {
  return new Store({ backend, rows: backend, status: async () => [] });
}

function open(store: Store) {
  return store.bucket<number>("stats");
}

async function start(nodes = 3, indexes = {}) {
  const sim = new Simulation({ seed: 1, nodes, buckets: { stats: { group: "main", indexes } } });
  const random = new Random(1);
  const [time, bulk] = [new VirtualTime(sim, random), new BulkService(sim)];
  const newStore = () =>
    storeOf(new ProcessBackend(sim, bulk, new ClientProcess(sim, time, random), random));
  const connect = () => open(newStore());
  const pause = (ms: number) => sleep(ms, time);
  const writes = { count: 0, longestMs: 0 };
  /** A call that fails is an unhandled rejection, which fails the test. */
  const repeat = (call: (count: number) => Promise<unknown>): void => {
    void (async () => {
      for (let count = 0; ; count++) await call(count);
    })();
  };
  const keepWriting = (write: Write, pauseMs = 0, bucket = connect()): void => {
    repeat(async (count) => {
      const calledAt = sim.now;
      await write(bucket, count);
      writes.count++;
      writes.longestMs = Math.max(writes.longestMs, sim.now - calledAt);
      if (pauseMs > 0) await pause(pauseMs);
    });
  };
  const writesIn = async (ms: number): Promise<number> => {
    const before = writes.count;
    await time.run(ms);
    return writes.count - before;
  };
  /** Returns the number of runs that the transaction has needed. */
  const runsOf = async (bucket: Bucket, body: Body): Promise<number> => {
    let runs = 0;
    await bucket.transaction((tx) => (runs++, body(tx)));
    return runs;
  };
  const finish = async <Result>(call: Promise<Result>): Promise<Result> => {
    let isSettled = false;
    void call.catch(() => {}).then(() => (isSettled = true));
    await time.run(10_000, () => isSettled);
    assert.ok(isSettled, "the call has not ended within 10 s");
    return call;
  };
  await time.run(1_000);
  await finish(connect().put("first", 0));
  return {
    sim,
    time,
    newStore,
    connect,
    pause,
    repeat,
    keepWriting,
    writes,
    writesIn,
    runsOf,
    finish,
  };
}

const nameOf = (count: number): string => NAMES[(7 * count) % NAMES.length]!;
const add: Write = (bucket, count) => bucket.counter(nameOf(count)).add(1);
const put: Write = (bucket, count) => bucket.put(nameOf(count), count);
const getAll: Body = (tx) => tx.getMany(NAMES);
const readCounters: Body = async (tx) => {
  for (const name of NAMES) await tx.counter(name).value();
};
const readRange: Body = async (tx) => {
  for await (const _ of tx.range({ prefix: ["log"] }));
};

for (const [subject, readers] of [
  ["a reader", 1],
  ["each of three readers", 3],
] as const) {
  test(`turns: ${subject} of 20 counters needs at most three runs, and half of the writes remain`, async () => {
    const { connect, repeat, keepWriting, writesIn, runsOf } = await start();
    for (const pauseMs of [2, 20]) keepWriting(add, pauseMs);
    const alone = await writesIn(500);
    const runs: number[][] = Array.from({ length: readers }, () => []);
    for (const own of runs) {
      const bucket = connect();
      repeat(async () => own.push(await runsOf(bucket, readCounters)));
    }
    const beside = (await writesIn(1_000)) / 2;
    assert.ok(
      runs.every((own) => own.length >= 3 && Math.max(...own) <= 3),
      JSON.stringify(runs),
    );
    assert.ok(beside >= alone / 2, `${beside} writes instead of ${alone}`);
  });
}

const CASES: Record<string, readonly [Write, Body]> = {
  puts: [put, getAll],
  "puts of the keys that it writes": [
    put,
    async (tx) => tx.put("k0", (await tx.getMany(NAMES)).length),
  ],
  "puts and deletes of absent keys": [
    (bucket, count) => (count % 3 ? bucket.delete(nameOf(count)) : put(bucket, count)),
    getAll,
  ],
  "changes of a collection": [
    (bucket, count) => bucket.memberSet("set").add(`${count}`),
    (tx) => tx.memberSet("set").size(),
  ],
  "atomic batches": [
    (bucket, value) => bucket.atomicBatch([{ type: "put", key: nameOf(value), value }]),
    getAll,
  ],
  "the later commands of runs": [
    (bucket, count) => Promise.all(["a", "b", "k1", "c"].map((key) => bucket.put(key, count))),
    getAll,
  ],
  updates: [(bucket) => bucket.update("k0", (count = 0) => count + 1), getAll],
  "puts into its range": [(bucket, count) => bucket.put(["log", count % 50], count), readRange],
};

for (const [name, [write, read]] of Object.entries(CASES)) {
  for (const nodes of [1, 3]) {
    test(`turns: a transaction needs two runs beside ${name}, with N = ${nodes}`, async () => {
      const { connect, pause, keepWriting, runsOf, finish } = await start(nodes);
      for (let writer = 0; writer < 2; writer++) keepWriting(write, 1);
      const bucket = connect();
      const runs: number[] = [];
      for (let call = 0; call < 2; call++) {
        runs.push(await finish(runsOf(bucket, (tx) => read(tx).then(() => pause(25)))));
      }
      assert.deepEqual(runs, [2, 2]);
    });
  }
}

for (const nodes of [1, 3]) {
  test(`turns: an index query needs at most three runs beside its writers, with N = ${nodes}`, async () => {
    const cluster = await start(nodes, { byRank: { paths: ["rank"] } });
    const { newStore, pause, keepWriting, writesIn, repeat, runsOf } = cluster;
    const connect = () => newStore().bucket<{ rank: number }>("stats");
    const [mover, adder, reader] = [connect(), connect(), newStore()];
    keepWriting((_, rank) => mover.put(nameOf(rank), { rank }), 2);
    keepWriting((_, rank) => adder.put(["new", rank], { rank }), 20);
    const alone = await writesIn(500);
    const index = reader.bucket<{ rank: number }>("stats").index("byRank");
    const runs: number[] = [];
    const body: Body = (tx) =>
      tx
        .in(index)
        .range()
        .toArray()
        .then(() => pause(25));
    repeat(async () => runs.push(await runsOf(open(reader), body)));
    const beside = (await writesIn(1_000)) / 2;
    assert.ok(runs.length >= 3 && [2, 3].includes(Math.max(...runs)), runs.join());
    assert.ok(beside >= alone / 2, `${beside} writes instead of ${alone}`);
  });
}

test("turns: a transaction needs two runs beside scripts", async () => {
  const { sim, connect, pause, repeat, runsOf, finish } = await start();
  const [client, key] = [sim.client("commands", { bypassThrottle: true }), keyOf("stats", "k0")];
  const value = encodeScript(
    [clientRequest({ operation: "put", key, value: Uint8Array.of(49) })],
    true,
  );
  repeat(() => {
    client.send(clientRequest({ operation: "transaction", key, value }), sim.replicas(key)[0]!, 0);
    return pause(5);
  });
  assert.equal(await finish(runsOf(connect(), (tx) => getAll(tx).then(() => pause(25)))), 2);
});

test("turns: a partition has at most 256 turns of readers at a time", async () => {
  const { time, connect, pause, finish } = await start();
  const bucket = connect();
  let reruns = 0;
  for (let call = 0; call < 260; call++) {
    void bucket.transaction(async (tx) => {
      await ((await tx.get("k")) === undefined ? pause(200) : (reruns++, never()));
    });
  }
  await finish(pause(100).then(() => bucket.put("k", 1)));
  await time.run(300);
  assert.equal(reruns, 256);
  await time.run(500);
  assert.equal(reruns, 260);
});

test("turns: a turn begins after the pending writes of its range", async () => {
  const { connect, keepWriting, runsOf, finish } = await start();
  for (let writer = 0; writer < 4; writer++) keepWriting((own, n) => own.put(["log", writer], n));
  const bucket = connect();
  for (let call = 0; call < 30; call++) assert.ok((await finish(runsOf(bucket, readRange))) <= 2);
});

test("turns: an update needs at most two runs beside puts of its key", async () => {
  const { connect, keepWriting, finish } = await start();
  for (let writer = 0; writer < 4; writer++) keepWriting((bucket, count) => bucket.put("k", count));
  const bucket = connect();
  const runs = [0, 0, 0, 0, 0];
  for (const at of runs.keys()) await finish(bucket.update("k", () => runs[at]!++));
  assert.equal(Math.max(...runs), 2);
});

test("turns: the reads of a transaction do not wait behind the writes of its own store", async () => {
  const { connect, pause, keepWriting, runsOf, finish } = await start();
  const bucket = connect();
  keepWriting((own, count) => Promise.all(NAMES.map((name) => own.put(name, count))), 0, bucket);
  const body: Body = (tx) => pause(20).then(() => getAll(tx).then(() => pause(20)));
  const others = NAMES.map((name) => `other ${name}`);
  keepWriting((own) => Promise.all(others.map((name) => own.delete(name))), 0, bucket);
  assert.equal(await finish(runsOf(bucket, (tx) => body(tx).then(() => tx.getMany(others)))), 2);
});

test("turns: a turn delays neither reads nor the writes of other keys", async () => {
  const { time, connect, pause, keepWriting, writes, runsOf, finish } = await start();
  const [reader, other] = [connect(), connect()];
  keepWriting((bucket, count) => Promise.all([bucket.put("free", count), bucket.get("k0")]), 5);
  keepWriting(
    (bucket) => bucket.transaction(async (tx) => tx.put("copy", (await tx.get("k1")) ?? 0)),
    5,
  );
  const runs = runsOf(reader, (tx) => getAll(tx).then(() => pause(200)));
  await time.run(100);
  await finish(other.put("k0", 1));
  assert.equal(await finish(runs), 2);
  assert.ok(writes.longestMs < 100, `${writes.longestMs} ms`);
});

test("turns: a write with a short timeout ends a turn instead of failing", async () => {
  const { time, connect, pause, keepWriting, writes, runsOf } = await start();
  keepWriting((bucket, count) => bucket.put("k0", count, { timeoutMs: 100, retries: 0 }), 5);
  void runsOf(connect(), (tx) => getAll(tx).then(() => pause(200)));
  await time.run(1_000);
  assert.ok(writes.longestMs >= 50 && writes.longestMs < 100, `${writes.longestMs} ms`);
});

test("turns: readers that go on to write do not wait for each other", async () => {
  const { sim, connect, pause, runsOf, finish } = await start();
  const calledAt = sim.now;
  const calls = [connect(), connect(), connect()].map((bucket) =>
    runsOf(bucket, async (tx) => {
      const count = await tx.get("k");
      await pause(count === undefined ? 200 : 10);
      if (count !== undefined) tx.put("k", count + 1);
    }),
  );
  await finish(pause(100).then(() => connect().put("k", 0)));
  await finish(Promise.all(calls));
  assert.ok(sim.now - calledAt < 450, `${sim.now - calledAt} ms`);
  assert.equal(await finish(connect().get("k")), 3);
});

for (const kind of ["slow", "abandoned"] as const) {
  for (const keys of ["the same", "different"] as const) {
    test(`turns: ${kind} readers of ${keys} keys delay no write by a second`, async () => {
      const { connect, pause, repeat, keepWriting, writes, writesIn } = await start();
      keepWriting(put, 20);
      keepWriting((bucket, count) => Promise.all(NAMES.map((name) => bucket.put(name, count))), 80);
      keepWriting((bucket, count) => bucket.update(nameOf(count), (old = 0) => old + 1), 40);
      const alone = await writesIn(1_000);
      repeat(async (count) => {
        let runs = 0;
        const body: Body = async (tx) => {
          await (keys === "different" ? tx.get(nameOf(count)) : tx.getMany(NAMES.slice(0, 5)));
          await (kind === "abandoned" && ++runs > 1 ? never() : pause(600));
        };
        void connect().transaction(body);
        await pause(130);
      });
      const beside = (await writesIn(5_000)) / 5;
      assert.ok(writes.longestMs > 300 && writes.longestMs < 700, `${writes.longestMs} ms`);
      assert.ok(beside >= alone / 2, `${beside} writes instead of ${alone}`);
    });
  }
}
