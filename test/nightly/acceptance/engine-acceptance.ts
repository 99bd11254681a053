/**
 * Guarantees that hold on every storage engine, tested through the public client against three real
 * processes. Each engine has its own test file so that the engines run in parallel.
 *
 *     n0  n1  n2      N = 3, R = W = 2; the tests share the cluster and run in order,
 *             ✝       and the last ones kill nodes
 */
import assert from "node:assert/strict";
import { appendFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  type DynamoBucket,
  GrammeError,
  json,
  type Store,
  text,
  type Context,
} from "gramme/client";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { withRetries } from "../../support/clusters/durable-load.ts";
import { until } from "../../support/clusters/local-cluster.ts";

export type EngineName = "memory" | "log" | "lmdb" | "rocksdb";

const LEVELS = ["one", "quorum", "all"] as const;
/** Writing to all replicas ensures that the next coordinator has seen the write. */
const NEWEST = { conflicts: "newest" } as const;
const ALL = { w: "all" } as const;
const KEYS = 60;
/** The fastest attempt counts: a busy machine delays some attempts, but a timeout delays all. */
const TRIES = 10;
/** Half of the request timeout. */
const QUICK_MS = 500;

export function acceptEngine(engine: EngineName): void {
  const fixture = new EngineFixture(engine);
  before(() => fixture.start());
  after(() => fixture.end());
  testMissingKey(engine, fixture);
  testContexts(engine, fixture);
  testEmptyAndDeleted(engine, fixture);
  testIndex(engine, fixture);
  if (engine !== "memory") testKilled(engine, fixture);
  if (engine === "log") testTornTail(engine, fixture);
  testOneDown(engine, fixture);
  testDistinct(engine, fixture);
}

class EngineFixture {
  readonly #engine: EngineName;
  #cluster: DurableCluster | undefined;
  #store: Store | undefined;

  constructor(engine: EngineName) {
    this.#engine = engine;
  }

  get cluster(): DurableCluster {
    return this.#cluster!;
  }

  get store(): Store {
    return this.#store!;
  }

  async start(): Promise<void> {
    const engine = this.#engine;
    const durable = engine === "log" ? SMALL_RESERVE : [];
    this.#cluster = await DurableCluster.start(
      engine === "memory"
        ? { dirOf: () => undefined }
        : { args: ["--engine", engine, "--sync", "always", ...durable] },
    );
    this.#store = await this.cluster.connect();
  }

  /** Returns one client per node, each with that node as its seed. */
  async through(): Promise<readonly Store[]> {
    return Promise.all(this.cluster.indices.map((index) => this.cluster.connect([index])));
  }

  /** Kills all nodes at once and restarts them. */
  async killAll(): Promise<void> {
    await this.cluster.kill(...this.cluster.indices);
    await this.cluster.startAll();
  }

  async end(): Promise<void> {
    await this.#store?.close();
    await this.#cluster?.end();
  }
}

function testMissingKey(engine: EngineName, fixture: EngineFixture): void {
  void test(`engine ${engine}: a read of a missing key returns immediately`, async () => {
    let quickestMs = Infinity;
    for (let i = 0; i < TRIES; i++) {
      const began = performance.now();
      assert.equal(await fixture.store.get(`never written ${i}`, { retries: 0 }), undefined);
      quickestMs = Math.min(quickestMs, performance.now() - began);
    }
    assert.ok(quickestMs < QUICK_MS, `${quickestMs} ms`);
  });
}

function testContexts(engine: EngineName, fixture: EngineFixture): void {
  void test(`engine ${engine}: blind overwrites leave only the latest values`, async () => {
    const stores = await fixture.through();
    const buckets = stores.map((store) => store.bucket("blind", text, NEWEST));
    for (let i = 0; i < KEYS; i++) await buckets[i % 3]!.put("in turn", `value ${i}`, ALL);
    const inTurn = await buckets[0]!.getSiblings("in turn", { r: "all" });
    assert.deepEqual(inTurn.values, [`value ${KEYS - 1}`]);

    for (let i = 0; i < KEYS; i++) {
      await Promise.all(buckets.map((bucket, at) => bucket.put("at once", `${i} by ${at}`, ALL)));
      const { values } = await buckets[0]!.getSiblings("at once", { r: "all" });
      // Concurrent writes may remain as siblings, but no earlier value may.
      assert.ok(values.length >= 1 && values.length <= 3, values.join());
      for (const value of values) assert.ok(value.startsWith(`${i} by `), values.join());
    }
    await buckets[1]!.put("at once", "the last one", ALL);
    const atOnce = await buckets[2]!.getSiblings("at once", { r: "all" });
    assert.deepEqual(atOnce.values, ["the last one"]);
    await Promise.all(stores.map((store) => store.close()));
  });
}

function testEmptyAndDeleted(engine: EngineName, fixture: EngineFixture): void {
  void test(`engine ${engine}: an empty value is distinct from a deleted key`, async () => {
    const bucket = fixture.store.bucket("empty", text, NEWEST);
    for (const w of LEVELS) {
      await bucket.put(`empty ${w}`, "", { w });
      await bucket.put(`deleted ${w}`, "something", { w: "all" });
      assert.equal(await bucket.delete(`deleted ${w}`, { w, r: "quorum" }), true);
      await bucket.put(`empty, then deleted ${w}`, "", { w: "all" });
      assert.equal(await bucket.delete(`empty, then deleted ${w}`, { w }), true);
    }
    for (const w of LEVELS) {
      for (const r of LEVELS) {
        // If R + W <= N, the replica that is read may receive the write after the response.
        const isSure = w === "all" || r === "all" || (w === "quorum" && r === "quorum");
        const check = async (key: string, expected: string[]): Promise<void> => {
          const { values } = await bucket.getSiblings(`${key} ${w}`, { r });
          assert.deepEqual(values, expected, `${key}, W = ${w}, R = ${r}`);
        };
        const verify = isSure ? check : eventually(check);
        await verify("empty", [""]);
        await verify("deleted", []);
        await verify("empty, then deleted", []);
      }
    }
  });
}

function testIndex(engine: EngineName, fixture: EngineFixture): void {
  void test(`engine ${engine}: a secondary index has older and newer rows`, async () => {
    const bucket = fixture.store.bucket("indexed", json<{ n: number }>(), NEWEST);
    await Promise.all(Array.from({ length: KEYS }, (_, n) => bucket.put(`k${n}`, { n })));
    const { byN } = await bucket.configureIndexes({ byN: { paths: ["n"] } });
    await Promise.all([bucket.put("k0", { n: KEYS }), bucket.delete(`k${KEYS - 1}`)]);
    const highest = await byN.range({ reverse: true, limit: 2 }).toArray();
    assert.deepEqual(
      highest.map(({ key }) => key),
      ["k0", `k${KEYS - 2}`],
    );
    assert.equal(await byN.count(), KEYS - 1);
  });
}

function testKilled(engine: EngineName, fixture: EngineFixture): void {
  void test(`engine ${engine}: acknowledged writes survive kill -9 of all nodes`, async () => {
    const bucket = fixture.store.bucket("killed", text, NEWEST);
    const acknowledged = new Map<string, string>();
    let isDone = false;
    const writers = Array.from({ length: 4 }, async (_, writer) => {
      for (let i = 0; !isDone; i++) {
        const [key, value] = [`${writer} ${i % 50}`, `${i}`];
        // A failed write may still have been applied, so its key is no longer checked.
        acknowledged.delete(key);
        await bucket.put(key, value, { retries: 0 }).then(
          () => acknowledged.set(key, value),
          () => (isDone = true),
        );
      }
    });
    await until("enough keys are written", () => acknowledged.size > KEYS);
    await fixture.cluster.kill(...fixture.cluster.indices);
    isDone = true;
    await Promise.all(writers);
    await fixture.cluster.startAll();
    assert.ok(acknowledged.size > 0);
    await assertStored(bucket, acknowledged);
  });

  void test(`engine ${engine}: siblings survive a restart, replaced values do not`, async () => {
    const siblings = fixture.store.bucket("siblings", text, { conflicts: "siblings" });
    // Right after a restart the nodes may not all be connected, and the put then writes nothing.
    const put = (key: string, value: string, context?: Context): Promise<unknown> =>
      withRetries(() => siblings.put(key, value, { w: "all", context }));
    await put("both", "one");
    const first = await siblings.getSiblings("both");
    await put("both", "two");
    await put("merged", "old");
    const { context } = await siblings.getSiblings("merged");
    await put("merged", "new", context);
    await fixture.killAll();
    const both = await withRetries(() => siblings.getSiblings("both", { r: "all" }));
    assert.deepEqual([...both.values].sort(), ["one", "two"]);
    assert.deepEqual((await siblings.getSiblings("merged", { r: "all" })).values, ["new"]);
    // A context from before the restart still covers exactly the values that it saw.
    await put("both", "three", first.context);
    await fixture.killAll();
    const again = await withRetries(() => siblings.getSiblings("both", { r: "all" }));
    assert.deepEqual([...again.values].sort(), ["three", "two"]);
  });
}

function testTornTail(engine: EngineName, fixture: EngineFixture): void {
  void test(`engine ${engine}: a torn tail is truncated before new writes`, async () => {
    const bucket = fixture.store.bucket("torn", text, NEWEST);
    const { cluster } = fixture;
    const expected = new Map<string, string>();
    for (let boot = 0; boot < 3; boot++) {
      for (let i = 0; i < KEYS; i++) {
        const [key, value] = [`${boot} ${i}`, `${boot} and ${i}`];
        await withRetries(() => bucket.put(key, value, { w: "all" }));
        expected.set(key, value);
      }
      await cluster.kill(...cluster.indices);
      for (const index of cluster.indices) tear(cluster.directory(index));
      await cluster.startAll();
      await assertStored(bucket, expected);
    }
  });
}

function testOneDown(engine: EngineName, fixture: EngineFixture): void {
  void test(`engine ${engine}: requests succeed quickly with one of three nodes down`, async () => {
    const bucket = fixture.store.bucket("one-down", text, NEWEST);
    for (let i = 0; i < KEYS; i++) await withRetries(() => bucket.put(`${i}`, "before"));
    await fixture.cluster.kill(2);
    const took: number[] = [];
    for (let i = 0; i < KEYS; i++) {
      const began = performance.now();
      assert.equal(await bucket.get(`${i}`), "before");
      await bucket.put(`${i}`, "after");
      assert.equal(await bucket.get(`${i}`), "after");
      assert.equal(await bucket.get(`never ${i}`), undefined);
      took.push(performance.now() - began);
    }
    const median = took.toSorted((a, b) => a - b)[KEYS / 2]!;
    assert.ok(median < QUICK_MS, `four requests took ${median} ms`);
  });
}

/** Depends on the previous test, which leaves n2 down. */
function testDistinct(engine: EngineName, fixture: EngineFixture): void {
  void test(`engine ${engine}: an acknowledged write is stored on W distinct nodes`, async () => {
    const { cluster } = fixture;
    const rejected = await failureOf(fixture.store.put("k", "v", { w: "all", retries: 0 }));
    assert.deepEqual([rejected.code, rejected.needed, rejected.got], ["QUORUM_NOT_MET", 3, 2]);

    const one = await cluster.connect([0]);
    const bucket = one.bucket("distinct", text, NEWEST);
    for (let i = 0; i < KEYS; i++) {
      const { receipt } = await withRetries(() => bucket.put(`${i}`, `value ${i}`, { w: 2 }));
      // A hint for n2 is stored too, but it does not count as another node.
      assert.deepEqual([receipt.stored, receipt.hinted], [2, 0]);
    }
    await one.close();
    await cluster.kill(0);
    const other = await cluster.connect([1]);
    const here = other.bucket("distinct", text, NEWEST);
    for (let i = 0; i < KEYS; i++) assert.equal(await here.get(`${i}`, { r: 1 }), `value ${i}`);

    const alone = await failureOf(other.put("k", "v", { w: 2, retries: 0 }));
    assert.deepEqual([alone.code, alone.needed, alone.got], ["QUORUM_NOT_MET", 2, 1]);
    await other.close();
  });

  void test(`engine ${engine}: a read without a quorum fails with QUORUM_NOT_MET`, async () => {
    const store = await fixture.cluster.connect([1]);
    let quickestMs = Infinity;
    for (let i = 0; i < TRIES; i++) {
      const began = performance.now();
      const { code, needed, got } = await failureOf(store.get("never written", { retries: 0 }));
      assert.deepEqual([code, needed, got], ["QUORUM_NOT_MET", 2, 1]);
      quickestMs = Math.min(quickestMs, performance.now() - began);
    }
    assert.equal(await store.get("never written", { r: 1 }), undefined);
    assert.ok(quickestMs < QUICK_MS, `${quickestMs} ms`);
    await store.close();
  });
}

async function assertStored(
  bucket: DynamoBucket<string>,
  expected: ReadonlyMap<string, string>,
): Promise<void> {
  for (const [key, value] of expected) {
    const stored = await withRetries(() => bucket.get(key, { r: "all" }));
    assert.equal(stored, value, `${key}: read ${stored}, but ${value} was acknowledged`);
  }
}

/** Wraps an assertion so that it is retried for about two seconds. */
function eventually<Args extends unknown[]>(
  check: (...args: Args) => Promise<void>,
): (...args: Args) => Promise<void> {
  return async (...args) => {
    for (let i = 0; i < 100; i++) {
      const isSatisfied = await check(...args).then(
        () => true,
        () => false,
      );
      if (isSatisfied) return;
      await sleep(20);
    }
    await check(...args);
  };
}

async function failureOf(call: Promise<unknown>): Promise<GrammeError> {
  const failure = await call.then(
    () => assert.fail("expected the call to fail"),
    (error: unknown) => error,
  );
  assert.ok(GrammeError.is(failure), String(failure));
  return failure;
}

/** Appends a partial record, as a crash during a write would. */
function tear(directory: string): void {
  const newest = readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((file) => /segment-\d+\.log$/.test(file))
    .map((file) => join(directory, file))
    .toSorted()
    .at(-1);
  assert.ok(newest !== undefined);
  appendFileSync(
    newest,
    Uint8Array.from({ length: 37 }, (_, index) => (index * 89) % 256),
  );
}
