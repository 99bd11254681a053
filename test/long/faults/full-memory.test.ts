/** Tests real nodes on the log engine whose keys fill their memory. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { LogEngine } from "#src/core/storage/log-engine/log-engine.ts";
import { Term } from "#src/core/commit-log/term.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Subsystems } from "#src/core/node/subsystems.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { bytes, connect, JobError, type Store, text } from "#src/index.ts";
import { resolveSettings } from "#src/server/config/node-settings.ts";
import { eventually } from "../../support/eventually.ts";
import {
  done as outcomeOf,
  LocalCluster,
  put,
  until,
} from "../../support/clusters/local-cluster.ts";

const MIB = 1024 * 1024;
/** Long keys fill the memory with few writes. */
const FILLER = "k".repeat(4_000);
const CLIENT = { requestTimeoutMs: 10_000 };

/** Nodes on the log engine, with one replica of each key. */
class LogCluster {
  readonly cluster: LocalCluster;
  readonly #dir: string;
  #keys = 0;

  private constructor(cluster: LocalCluster, dir: string) {
    this.cluster = cluster;
    this.#dir = dir;
  }

  static async start(t: TestContext, count: number): Promise<LogCluster> {
    const dir = mkdtempSync(join(tmpdir(), "gramme-full-memory-"));
    const cluster = await LocalCluster.start({ count, settings: { replicas: 1, partitions: 16 } });
    t.after(async () => {
      await cluster.stop();
      rmSync(dir, { recursive: true });
    });
    await cluster.stop();
    for (let index = 0; index < count; index++) {
      await cluster.startNode(index, { dataDir: join(dir, `${index}`) });
    }
    await cluster.connected();
    for (const node of cluster.nodes) assert.ok(await node.readiness.wait(20_000));
    return new LogCluster(cluster, dir);
  }

  /** Returns `count` new keys of a bucket, of which the first node has the replica. */
  keysOfFirst(bucket: string, count: number, prefix = ""): string[] {
    const { host } = this.cluster.nodes[0]!;
    const layout = host.layout();
    const keys: string[] = [];
    while (keys.length < count) {
      const key = `${prefix}${this.#keys++}`;
      if (layout.isHolder(host.id, layout.partitioner.of(keyOf(bucket, key)))) keys.push(key);
    }
    return keys;
  }

  /** Stores keys on the first node until they take this much of its memory. */
  async fill(rowBytes: number): Promise<void> {
    const node = this.cluster.nodes[0]!;
    while (node.status().memory.rowBytes < rowBytes) {
      const keys = this.keysOfFirst("test", 50, FILLER);
      await Promise.all(keys.map((key) => put(node.host, key, Uint8Array.of(1))));
    }
  }

  limitFirst(maxMemory: number): void {
    const settings = { ...this.cluster.settings(0), dataDir: join(this.#dir, "0"), maxMemory };
    this.cluster.nodes[0]!.reload(resolveSettings(settings));
  }
}

for (const [through, count] of [
  ["alone", 1],
  ["through a node without a replica", 2],
] as const) {
  test(`full memory: a node accepts overwrites but no new keys, ${through}`, async (t) => {
    const nodes = await LogCluster.start(t, count);
    const entry = nodes.cluster.nodes.at(-1)!;
    await using store = await connect([entry.address], CLIENT);
    const [plain, lock] = [nodes.keysOfFirst("default", 2), nodes.keysOfFirst("locks", 2)];
    const cases = [
      [store, plain],
      [store.bucket("locks", text), lock],
    ] as const;
    for (const [bucket, [key]] of cases) await bucket.put(key!, "1");
    const [locks, accounts] = [cases[1][0], nodes.keysOfFirst("locks", 3)];
    for (const key of accounts) await locks.put(key, "1");
    // This also exceeds the higher limit, which applies to the writes of other nodes.
    await nodes.fill(8.5 * MIB);
    nodes.limitFirst(16 * MIB);
    await until("the first node is known to be full", () =>
      entry.host.health.assess().problems.some(({ code }) => code === "memory-full"),
    );
    for (const [bucket, [key, newKey]] of cases) {
      for (const value of ["2", "3".repeat(10_000)]) {
        await bucket.put(key!, value);
        assert.equal(await bucket.get(key!), value);
      }
      const error = { code: "OUT_OF_MEMORY", message: /gramme convert --engine rocksdb/ };
      await assert.rejects(bucket.put(newKey!, "1"), error);
      assert.equal(await bucket.get(newKey!), undefined);
    }
    // The intents and the decision of a transaction across partitions are new rows too.
    const { logs } = nodes.cluster.nodes[0]!.host.subsystems;
    const ended = t.mock.method(Term.prototype, "end");
    const putAll = (keys: readonly string[]): Promise<void> =>
      store.transaction(async (tx) => keys.forEach((key) => tx.in(locks).put(key, "2")));
    await putAll(accounts);
    await assert.rejects(putAll([...accounts, lock[1]!]), { code: "OUT_OF_MEMORY" });
    for (const key of accounts) assert.equal(await locks.get(key), "2");
    await until("no scope is held", () => logs.heldScopes().length === 0);
    assert.equal(ended.mock.callCount(), 0, "no term has ended");
  });
}

test("full memory: a full node that has not met every replica fails no write", async (t) => {
  const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  const [distant, entry, full] = cluster.nodes.map(({ host }) => host);
  const { peers } = full!.subsystems as Subsystems;
  t.mock.getter(full!.space, "shortage", () => "memory");
  // A node that has just started is connected to one peer before the other.
  t.mock.method(peers, "isConnected", (id: NodeId) => id !== distant!.id);
  const generationOf = peers.generationOf.bind(peers);
  t.mock.method(peers, "generationOf", (id: NodeId) => (id === distant!.id ? 0 : generationOf(id)));
  const outcomes = new Set<string>();
  for (let at = 0; at < 30; at++) {
    const key = keyOf("load", `${at}`);
    const outcome = await outcomeOf(entry!, { operation: "put", key, value: Uint8Array.of(1) });
    outcomes.add(outcome.kind === "failed" ? outcome.code : outcome.kind);
  }
  assert.deepEqual([...outcomes], ["stored"]);
  // This client sends a third of its writes directly to the full node.
  await using db = await connect(cluster.addresses, CLIENT);
  for (const bucket of [db, db.bucket("direct", text)]) {
    for (let at = 0; at < 30; at++) await bucket.put(`${at}`, "1");
  }
});

/** Lets rows take 43 % of the memory of each node, which is above the limit for clients. */
async function fillAll(cluster: LocalCluster, db: Store): Promise<void> {
  const filler = db.bucket("filler", bytes);
  for (let at = 0; at < 200; at++) await filler.put(`${at}`, new Uint8Array(50_000));
  for (const [index, node] of cluster.nodes.entries()) {
    const maxMemory = Math.floor(node.status().memory.rowBytes / 0.43);
    node.reload(resolveSettings({ ...cluster.settings(index), maxMemory }));
  }
  await until("the nodes are known to be full", () =>
    cluster.nodes.every(
      ({ host }) =>
        host.space.check(clientRequest({ operation: "put", key: keyOf("filler", "new") })) !==
        undefined,
    ),
  );
}

test("full memory: the writes of workers stop at the higher limit", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { replicas: 1, partitions: 16 } });
  const db = await connect(cluster.addresses, CLIENT);
  t.after(() => db.close().then(() => cluster.stop()));
  await db.queue("jobs").stats();
  await fillAll(cluster, db);
  const [letters, value] = [db.bucket("jobs", bytes), new Uint8Array(50_000)];
  let count = 0;
  await assert.rejects(async () => {
    for (; count < 200; count++) {
      await letters.put([count, "~gramme", "dead"], value, { retries: 0 });
    }
  });
  const { rowBytes, limitBytes } = cluster.nodes[0]!.status().memory;
  assert.ok(count > 0 && rowBytes < 0.51 * limitBytes, `${count} writes`);
  await eventually("a delete", () => letters.delete([0, "~gramme", "dead"]));
});

test("full memory: a schedule that is refused holds up no job of its partition", async (t) => {
  const cluster = await LocalCluster.start({ count: 1, settings: { replicas: 1, partitions: 16 } });
  const db = await connect(cluster.addresses, CLIENT);
  t.after(() => db.close().then(() => cluster.stop()));
  const queue = db.group("main").queue<number>("jobs");
  await queue.schedule("tick", "* * * * * *", -1);
  await Promise.all(Array.from({ length: 100 }, (_, at) => queue.enqueue(`${at}`, at)));
  await fillAll(cluster, db);
  const [stop, refused, seen] = [new AbortController(), Promise.withResolvers(), [] as number[]];
  const done = queue.work(({ value }) => refused.promise.then(() => seen.push(value)), {
    concurrency: 1,
    onError: refused.resolve,
    signal: stop.signal,
  });
  await eventually("the jobs have run", async () => assert.equal(seen.length, 100)).finally(() =>
    stop.abort(),
  );
  await done;
  assert.ok(!seen.includes(-1));
});

for (const [kind, options] of [
  ["a plain", {}],
  ["a limited", { tenantLimit: 2 }],
  ["an ordered", { ordered: true }],
] as const) {
  test(`full memory: ${kind} queue refuses enqueues, and drains`, async (t) => {
    const cluster = await LocalCluster.start({ settings: { partitions: 16 } });
    const db = await connect(cluster.addresses, CLIENT);
    t.after(() => db.close().then(() => cluster.stop()));
    const queue = db.queue<string>("jobs", undefined, options);
    for (const value of ["ends", "retries", "fails", "renews"]) {
      await Promise.all([queue.enqueue(value, value), queue.enqueue(["ada", value], value)]);
    }
    await fillAll(cluster, db);
    const refusal = { code: "OUT_OF_MEMORY" };
    await assert.rejects(queue.enqueue(["ada", "new"], "new"), refusal);
    await assert.rejects(queue.schedule("daily", "0 0 * * *", "new"), refusal);

    const [stop, failures] = [new AbortController(), [] as string[]];
    const done = queue.work(
      async ({ key, value, attempt }) => {
        if (value === "fails") throw new JobError("it fails", { permanent: true });
        if (value === "retries" && attempt === 1) throw new Error("it fails once");
        if (value !== "renews") return;
        const { at } = (await queue.get(key))!;
        await eventually("a renewal", async () => assert.ok((await queue.get(key))!.at > at));
      },
      {
        backoffMs: 1,
        leaseMs: 3_000,
        onError: ({ type }) => failures.push(type),
        signal: stop.signal,
      },
    );
    await eventually("the queue has drained", async () => {
      const left = Object.entries((await queue.stats()).counts).filter(([, count]) => count > 0);
      assert.deepEqual(left, [["dead", 2]]);
    }).finally(() => stop.abort());
    await done;
    assert.deepEqual(failures.sort(), ["dead-letter", "dead-letter", "retry", "retry"]);
    await assert.rejects(queue.enqueue("new", "new"), refusal);
  });
}

test("full memory: a node reports low memory once, with the next step", async (t) => {
  const nodes = await LogCluster.start(t, 1);
  const { cluster } = nodes;
  nodes.limitFirst(16 * MIB);
  const { rowBytesMax } = cluster.nodes[0]!.status().memory;
  await nodes.fill(0.82 * rowBytesMax);
  await until("the problem is logged", () => cluster.eventsOf(0, "problem-started").length > 0);
  const codes = (): unknown => cluster.nodes[0]!.host.health.assess().problems.map((p) => p.code);
  nodes.limitFirst(18 * MIB);
  assert.deepEqual(codes(), ["memory-low"]);
  nodes.limitFirst(32 * MIB);
  assert.deepEqual(codes(), []);
  const [started, ...others] = cluster.eventsOf(0, "problem-started");
  assert.deepEqual([started!.code, started!.severity, others], ["memory-low", "notice", []]);
  assert.match(started!.nextStep, /--max-memory.*gramme convert --engine rocksdb/);
});

test("many keys: a node whose start would be slow advises RocksDB", async (t) => {
  const { cluster } = await LogCluster.start(t, 1);
  let rebuildMs = 0;
  // It would take over ten million keys.
  t.mock.getter(LogEngine.prototype, "rebuildMs", () => rebuildMs);
  const steps = [29_000, 30_000, 29_000, 20_000].map((ms) => {
    rebuildMs = ms;
    const { problems } = cluster.nodes[0]!.host.health.assess();
    return problems.map(({ code, nextStep }) => `${code}: ${nextStep}`).join();
  });
  assert.deepEqual(steps, ["", steps[1], steps[1], ""]);
  assert.match(steps[1]!, /^start-slow: .*gramme convert --engine rocksdb/);
});
