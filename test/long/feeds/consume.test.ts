/** Tests `consume`: what it enqueues, and how its jobs reach the handler. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import {
  type ChangeJob,
  connect,
  type ConsumeOptions,
  type HandledChange,
  json,
  type LinearizableBucket,
  open,
  text,
} from "gramme";
import * as v from "valibot";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { Lease } from "#src/client/api/handlers/consumer-lease.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

type Handler = (change: HandledChange<number>, job: ChangeJob) => unknown;

const JOURNAL = { journal: { retentionMs: 600_000 } };

const db = await open({ memory: true });
after(() => db.close());
const records = db.bucket("_consumers", json());

/** A sharded bucket with the consumer "worker", and a bucket in a group for its handler. */
class Fixture {
  readonly source: LinearizableBucket<number> = db.bucket(randomUUID(), json(v.number()));
  readonly target: LinearizableBucket<number> = db
    .group("out")
    .bucket(randomUUID(), json(v.number()));
  readonly queueKeys: LinearizableBucket<unknown> = db.bucket(`_${this.source.name}.worker`);
  readonly failures: string[] = [];
  readonly #key: string = `${this.source.name}/worker/state/{${this.source.name}/worker}`;
  #firstState: unknown;

  static async create(snapshot = false): Promise<Fixture> {
    const fixture = new Fixture();
    await fixture.source.configure(JOURNAL);
    using feed = fixture.source.changes({ consumer: "worker", snapshot });
    await feed.start();
    fixture.#firstState = await records.get(fixture.#key);
    return fixture;
  }

  /** Each run writes a new key. */
  readonly copy: Handler = ({ value = 0 }, job) =>
    job.complete((tx) => tx.in(this.target).put(randomUUID(), value));

  run(handler: Handler = this.copy, options: ConsumeOptions = {}): Promise<void> {
    return this.source.consume("worker", handler, {
      untilCaughtUp: true,
      group: "out",
      backoffMs: 1,
      undecodableMs: 0,
      onError: ({ type }) => this.failures.push(type),
      ...options,
    });
  }

  /** Leaves the consumer as if its process had died before it committed a cursor. */
  async rewind(): Promise<void> {
    await records.put(this.#key, this.#firstState);
    await records.clear({ prefix: `${this.source.name}/worker/held/` });
  }

  async copies(): Promise<number[]> {
    return (await this.target.scan().toArray()).map(({ value }) => value).sort((a, b) => a - b);
  }
}

function fail(): never {
  throw new Error("the mail server is down");
}

async function lettersOf<V>(bucket: LinearizableBucket<V>) {
  const letters = [];
  for await (const letter of (await bucket.consumerQueue("worker")).list("dead")) {
    letters.push(letter);
  }
  return letters;
}

test("consume: writes happen once when changes arrive again", async () => {
  const it = await Fixture.create();
  for (const value of [1, 1, 2]) await it.source.put("a", value);
  await it.source.transaction((tx) => {
    for (const part of [1, 2]) tx.put(["a", part], 3);
  });
  await it.run();
  await it.rewind();
  await it.source.put("a", 4);
  await it.run();
  assert.deepEqual([await it.copies(), it.failures], [[1, 1, 2, 3, 3, 4], []]);
});

test("consume: no change repeats after a stop beyond a retention that was then raised", async (t) => {
  await using store = await open({ memory: true });
  const [source, states] = [store.bucket<number>("orders"), store.bucket("_consumers", json())];
  const seen: unknown[] = [];
  const run = () => source.consume("worker", ({ key }) => seen.push(key), { untilCaughtUp: true });
  await source.configure(JOURNAL);
  await run();
  const key = "orders/worker/state/{orders/worker}";
  const uncommitted = await states.get(key);
  // These keys have one slot, and so one marker.
  for (const name of ["{a}1", "{a}2"]) await source.put(name, 1);
  await run();
  await states.put(key, uncommitted);
  await source.configure({ journal: { retentionMs: 86_400_000 } });
  await store.put("clock", 1, { ttlMs: 7_000_000 });
  const { now } = Date;
  t.mock.method(Date, "now", () => now() + 7_200_000);
  await eventually("the node's time", async () => assert.ok(!(await store.has("clock"))));
  await run();
  assert.deepEqual(seen.map(String).sort(), ["{a}1", "{a}2"]);
  assert.equal(await store.bucket("_orders.worker").count(), 1);
});

test("consume: a first consume gets the 20 writes that follow its call", async () => {
  const source = db.bucket<number>(randomUUID());
  await source.configure(JOURNAL);
  const [stop, seen] = [new AbortController(), new Set<unknown>()];
  const consuming = source.consume("worker", ({ key }) => seen.add(key), { signal: stop.signal });
  await Promise.all(Array.from({ length: 20 }, (_, key) => source.put(`${key}`, key)));
  await eventually("all writes", async () => assert.equal(seen.size, 20)).finally(() =>
    stop.abort(),
  );
  await consuming;
});

test("consume: a tenant's failing handler holds up its own changes, and no others", async () => {
  const it = await Fixture.create();
  const numbers = [...Array(150).keys()];
  for (const tenant of ["broken", "healthy"]) {
    await it.source.transaction((tx) => {
      for (const value of numbers) tx.put([tenant, value], value);
    });
  }
  const [stop, seen] = [
    new AbortController(),
    { broken: [] as unknown[], healthy: [] as unknown[] },
  ];
  const handler: Handler = ({ key: [tenant], value }) => {
    seen[tenant as keyof typeof seen].push(value);
    if (tenant === "broken") fail();
    if (value === numbers.at(-1)) stop.abort();
  };
  await it.run(handler, { backoffMs: 600_000, signal: stop.signal });
  assert.deepEqual(seen, { broken: [0], healthy: numbers });
});

test("consume: a handler that reads a busy key runs once", async () => {
  const it = await Fixture.create();
  await it.source.put("a", 1);
  const runs = { handler: 0, transaction: 0 };
  await it.run(async (_, job) => {
    runs.handler++;
    await job.complete(async (tx) => {
      const busy = (await tx.in(it.target).get("busy")) ?? 0;
      if (++runs.transaction === 1) await tx.outside(() => it.target.put("busy", 7));
      tx.in(it.target).put("copy", busy);
    });
  });
  assert.deepEqual([runs, await it.copies()], [{ handler: 1, transaction: 2 }, [7, 7]]);
});

test("consume: the queue is placed like its bucket, and then stays", async () => {
  // The last keys are too long for a job, or have its reserved second part.
  const long = "k".repeat(4_000);
  const keys = ["a", ["b", 1], [7], long, `{a}${long}`, ["c", "k".repeat(1_000)], ["d", "~gramme"]];
  for (const place of [db, db.group("own")]) {
    const source = place.bucket<number>(randomUUID());
    const target = place.bucket<number>(randomUUID());
    await source.configure(JOURNAL);
    const handler: Handler = ({ key }, job) =>
      job.complete((tx) => tx.in(target).counter(key).add());
    for (const group of [undefined, "other"]) {
      for (const key of keys) await source.put(key, 1);
      const options = { snapshot: true, untilCaughtUp: true, group };
      await source.consume("worker", handler, {
        ...options,
        onError: ({ error }) => assert.ifError(error),
      });
    }
    for (const key of keys) assert.equal(await target.counter(key).value(), 2);
    assert.equal(db.bucket(`_${source.name}.worker`).settings()?.group, source.settings()?.group);
  }
});

test("consume: a key that is deleted again counts once", async () => {
  const it = await Fixture.create();
  await it.source.put("a", 1);
  await it.source.delete("a");
  await it.source.delete("a");
  await it.source.transaction((tx) => tx.delete("a"));
  await it.run();
  assert.deepEqual(await it.copies(), [0, 1]);
});

test("consume: a handler gets every kind of change as a feed does", async () => {
  const it = await Fixture.create();
  using feed = it.source.changes({ untilCaughtUp: true });
  await feed.start();
  const key = Uint8Array.of(0xff);
  await it.source.put(key, 1, { ttlMs: 20 });
  await eventually("the expiry", async () => assert.equal(await it.source.get(key), undefined));
  await it.source.put(key, 1);
  await it.source.delete(key);
  await it.source.memberSet(key).add("member");
  // This write has two changes.
  await it.source.transaction((tx) => {
    tx.delete(key);
    tx.fieldMap(key).set("bytes", 1);
  });
  await it.source.fieldMap(key).delete("bytes");
  await it.source.sortedSet(key).set("member", 0.5);
  await it.source.delete(key);
  await it.source.valueList(key).push(1);
  const [expected, seen] = [[] as unknown[], [] as HandledChange<number>[]];
  for await (const change of feed) {
    assert.ok(change.type !== "gap");
    const { cursor: _, endsWrite: __, ...rest } = change;
    expected.push(rest);
  }
  await it.run((change) => seen.push(change));
  assert.deepEqual(seen, expected);
  assert.deepEqual(
    seen.slice(0, 4).map(({ type }) => type),
    ["put", "expire", "put", "delete"],
  );
});

test("consume: two owners that overlap enqueue each change once", async (t) => {
  // Each owner believes that it has the lease, as after a pause between its check and its commit.
  t.mock.getter(Lease.prototype, "isValid", () => true);
  const it = await Fixture.create(true);
  const stop = new AbortController();
  const options = { untilCaughtUp: false, signal: stop.signal };
  const written: number[] = [];
  const write = (): Promise<unknown> =>
    it.source.put(["a", written.length], written.push(written.length) - 1);
  const owners = [];
  for (let owner = 0; owner < 3; owner++) {
    await write();
    await it.rewind();
    owners.push(it.run(it.copy, options));
    for (let count = 0; count < 30; count++) await write();
  }
  await eventually("all copies", async () => assert.deepEqual(await it.copies(), written)).finally(
    () => stop.abort(),
  );
  await Promise.all(owners);
  await it.run();
  assert.deepEqual(await it.copies(), written);
});

test("consume: a failed change is retried, stored as readable JSON, and replayed once", async () => {
  const it = await Fixture.create();
  for (const value of [1, 2]) await it.source.put(["a", value], value);
  await it.run((change, job) => (change.value === 1 ? fail() : it.copy(change, job)));
  assert.equal(it.failures.join(), `${"retry,".repeat(5)}dead-letter`);
  const { key, value: change, error } = (await lettersOf(it.source))[0]!;
  assert.deepEqual(
    [key.slice(0, -1), change.key, change.value, error],
    [["a", 1], ["a", 1], 1, "the mail server is down"],
  );
  const stored = await it.queueKeys.get([...key, "~gramme", "dead"]);
  assert.match(JSON.stringify(stored), /"key":\["a",1\].*"value":1,/);

  const queue = await it.source.consumerQueue("worker");
  await it.rewind();
  assert.equal(await queue.replay(key), true);
  await it.run();
  assert.deepEqual([await it.copies(), await queue.replay(key)], [[1, 2], false]);
});

test("consume: a value that fails the schema becomes a dead letter with a warning", async () => {
  const it = await Fixture.create();
  const unchecked = db.bucket(it.source.name);
  for (const value of ["one", 1]) await unchecked.put("a", value);
  await unchecked.fieldMap("map").set("field", "one");
  const warned = once(process, "warning");
  await it.run(it.copy, { onError: undefined });
  assert.match(String(await warned), /queue list \S+\.worker --state dead.*CODEC_FAILED/);
  const letters = (await lettersOf(unchecked)).map(({ value, failures }) => [value.key, failures]);
  assert.deepEqual([await it.copies(), Object.fromEntries(letters)], [[1], { a: 1, map: 1 }]);
});

for (const valueBytesMax of [2_048, 2 ** 24]) {
  test(`consume: a change that is too large for a job becomes a dead letter, at ${valueBytesMax}`, async () => {
    const listen = at((await freePorts(1))[0]!);
    await using node = await open({ node: { id: "n0", listen, request: { valueBytesMax } } });
    await using store = await connect([listen]);
    const source = store.bucket("jobs", text);
    await source.configure(JOURNAL);
    const sizes = [1_000, Math.min(valueBytesMax, 2 ** 23), 1_000, 1_000];
    for (const [key, size] of sizes.entries()) await source.put(["a", key], "x".repeat(size));
    const [seen, errors] = [[] as unknown[], [] as unknown[]];
    await source.consume("worker", ({ key }) => seen.push(key[1]), {
      snapshot: true,
      untilCaughtUp: true,
      onError: ({ type, error }) => errors.push(type, (error as { code: string }).code),
    });
    assert.deepEqual(
      [seen, errors],
      [
        [0, 2, 3],
        ["dead-letter", "VALUE_TOO_LARGE"],
      ],
    );
    const { key, error } = (await lettersOf(node.bucket("jobs")))[0]!;
    assert.deepEqual(key.slice(0, -1), ["a", 1]);
    assert.match(error!, /the change is too large for a job/);
  });
}

test("consume: JSON that is nested too deeply for a job does not stop the consumer", async () => {
  const it = await Fixture.create();
  await db.bucket(it.source.name, text).put("a", "[".repeat(100_000) + "]".repeat(100_000));
  await it.source.put("a", 1);
  await it.run();
  assert.deepEqual([await it.copies(), it.failures], [[1], ["dead-letter"]]);
});

test("consume: a write counts once around a snapshot, until the consumer is removed", async () => {
  const it = await Fixture.create(true);
  for (const value of [1, 2]) await it.source.put("a", value);
  await it.run();
  await it.rewind();
  for (const value of [3, 4]) await it.source.put("a", value);
  await it.run();
  assert.deepEqual(await it.copies(), [2, 3, 4]);
  const markers = await it.queueKeys.keys().toArray();
  const keyOf = (name: string) => markers.find((key) => key[2] === name)!;
  assert.equal(markers.length, 2);
  assert.equal(Math.ceil((await it.queueKeys.ttl(keyOf("read")))! / 600_000), 7);

  await it.source.removeConsumer("worker");
  assert.equal(await records.count({ prefix: it.source.name }), 0);
  assert.deepEqual(
    [await it.queueKeys.count(), db.declaredBuckets().has(it.queueKeys.name)],
    [0, false],
  );
  await assert.rejects(it.source.consumerQueue("worker"), /there is no queue/);
  await it.run(it.copy, { snapshot: true });
  assert.deepEqual(await it.copies(), [2, 3, 4, 4]);
});

test("consume: a new consumer ignores the markers of one whose cursor a restore has left out", async () => {
  const it = await Fixture.create();
  await it.source.put("a", 1);
  await it.run();
  await records.clear({ prefix: it.source.name });
  await it.source.put("a", 2);
  await it.run(it.copy, { snapshot: true });
  assert.deepEqual(await it.copies(), [1, 2]);
});

test("consume: a snapshot that starts again skips a key that the journal has brought", async () => {
  const it = await Fixture.create(true);
  await it.source.put("a", 1);
  await it.run();
  await it.source.put("b", 2);
  await it.run();
  await it.rewind();
  await it.source.put("c", 3);
  await it.run();
  assert.deepEqual(await it.copies(), [1, 2, 3]);
});

test("consume: each member of a large collection counts once, however its snapshot is cut", async () => {
  const it = await Fixture.create(true);
  const names = Array.from({ length: 2_500 }, (_, index) => `m${1_000 + index}`);
  const set = it.source.memberSet("large");
  await set.add(names);
  const count: Handler = (change, job) => {
    assert.ok(change.type === "collection");
    const amount = change.members.length - change.removed.length;
    return job.complete((tx) => tx.in(it.target).counter("members").add(amount));
  };
  // This leaves what an owner has stored that has died after the first of three pages.
  let pages = 0;
  await it.run((change, job) => pages++ === 0 && count(change, job));
  const [marker] = await it.queueKeys.scan().toArray();
  await it.queueKeys.put(marker!.key, (marker!.value as unknown[]).slice(0, 1));
  await it.rewind();
  await set.add(["m0", "m2500 and more", "z"]);
  await set.delete(["m1001", "m2001"]);
  await it.run(count);
  await set.add(["m1", "m2501 and more"]);
  await it.run(count);
  await it.rewind();
  await set.delete("m3499");
  await it.run(count);
  assert.deepEqual([await it.target.counter("members").value(), it.failures], [2_502, []]);
});

test("consume: a gap becomes a dead letter, and onError can stop the consumer", async () => {
  const it = await Fixture.create();
  await it.source.configure({ journal: null });
  await it.source.put("a", 1);
  await it.source.configure(JOURNAL);
  await it.source.put("a", 2);
  const onError: ConsumeOptions["onError"] = ({ type, key }) => {
    throw new Error(`${type} ${String(key![0])}`);
  };
  await assert.rejects(it.run(it.copy, { onError }), /dead-letter ~gap/);
  await it.run();
  assert.deepEqual(await it.copies(), [2]);
  assert.match((await lettersOf(it.source))[0]!.error!, /lost changes/);
});

test("consume: an application's queue is never that of a consumer", async () => {
  const it = await Fixture.create();
  const own = db.queue(`${it.source.name}.worker`);
  await own.enqueue("job", 7);
  await it.source.put("a", 1);
  await it.run();
  await it.source.removeConsumer("worker");
  assert.deepEqual([await it.copies(), (await own.get("job"))?.value], [[1], 7]);
  assert.throws(() => db.queue(it.queueKeys.name), { code: "INVALID_ARGUMENT" });
});

test("consume: invalid input is refused", async () => {
  const it = await Fixture.create(true);
  // The compiler cannot know the kind of a bucket whose name is computed.
  const dynamo = db.bucket<number>(String("default"));
  await assert.rejects(dynamo.consume("worker", fail), { code: "KIND_MISMATCH" });
  for (const name of ["retries", "backoffMs", "onError", "untilCaughtUp", "group", "cursor"]) {
    await assert.rejects(it.run(it.copy, { [name]: -1 }), { code: "INVALID_ARGUMENT" });
  }
  for (const name of ["a.b", "n".repeat(27)]) {
    await assert.rejects(it.source.consume(name, fail), /without a dot.*at most 64 characters/);
  }
  // @ts-expect-error The second argument of a handler is not a transaction.
  await it.run((_, tx) => tx.in(it.target));
  await db.bucket(`_${it.source.name}.taken`).put("a", 1);
  await assert.rejects(it.source.consume("taken", fail), { code: "KIND_MISMATCH" });
  await it.source.removeConsumer("taken");
  assert.equal(await db.bucket(`_${it.source.name}.taken`).get("a"), 1);
});

test("consume: with the documented grants, it outlasts an outage without a dead letter", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "gramme-consume-"));
  const [tokens, token] = [join(dir, "tokens"), generateToken("worker")];
  const grants = [
    "read orders/*",
    "read totals/*",
    "write totals/*",
    "queue _orders.worker",
    "read _consumers/orders/worker/*",
    "write _consumers/orders/worker/*",
  ].map((line) => parseGrant(line) as Grant);
  writeTokens(tokens, [{ name: "worker", hash: hashToken(token), grants, expiresMs: undefined }]);
  const listen = at((await freePorts(1))[0]!);
  const options = { node: { id: "n0", dataDir: join(dir, "data"), listen, tokens } };
  let node = await open(options);
  t.after(() => node.close().then(() => rmSync(dir, { recursive: true })));
  await node.bucket("orders").configure(JOURNAL);
  await node.bucket("orders").put("a", 1);

  await using client = await connect([listen], { token });
  const [orders, totals] = [client.bucket("orders"), client.bucket("totals")];
  const events = new EventEmitter();
  let stopped: Promise<void> | undefined;
  const consuming = orders.consume(
    "worker",
    async (_, job) => {
      await (stopped ??= node.close());
      await job.complete((tx) => tx.in(totals).put(["a", randomUUID()], 1));
    },
    {
      snapshot: true,
      retries: 0,
      untilCaughtUp: true,
      onError: ({ type }) => events.emit("failure", type),
    },
  );
  assert.deepEqual(await once(events, "failure"), ["outage"]);
  node = await open(options);
  await consuming;
  assert.deepEqual([await node.bucket("totals").count(), await lettersOf(orders)], [1, []]);
});

test("consume: a standby runs jobs too, and closing the store ends both", async () => {
  await using store = await open({ memory: true });
  const own = store.bucket("jobs");
  await own.configure(JOURNAL);
  for (const key of ["a", "b"]) await own.put(key, 1);
  const started = new Set<string>();
  const consuming = ["first", "second"].map((name) => {
    const handler = (_: unknown, { signal }: ChangeJob) =>
      started.add(name) && once(signal, "abort");
    return own.consume("worker", handler, { snapshot: true, concurrency: 1, onError: fail });
  });
  await eventually("both workers", async () => assert.equal(started.size, 2));
  await store.close();
  await Promise.all(consuming);
});

test("consume: a change that ends the process becomes a dead letter", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "gramme-consume-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  await using store = await open({ dataDir });
  const [jobs, done] = [store.bucket<string>("jobs"), store.bucket<string>("done")];
  await jobs.configure(JOURNAL);
  await jobs.consume("worker", () => {}, { untilCaughtUp: true });
  for (const job of ["first", "fatal", "last"]) await jobs.put("job", job);
  const program = `
    const db = await (await import("gramme")).open({ dataDir: process.argv[1] });
    await db.bucket("jobs").consume("worker", ({ key, value }, job) => {
      if (value === "fatal") process.exit(9);
      return job.complete((tx) => tx.in(db.bucket("done")).valueList(key).push(value));
    }, { untilCaughtUp: true, retries: 1, backoffMs: 1, leaseMs: 2000, onError() {} });`;
  for (const code of [9, 9, 0]) {
    const args = ["--input-type=module", "--eval", program, dataDir];
    const worker = spawn(process.execPath, args, { stdio: ["ignore", "ignore", "inherit"] });
    assert.deepEqual(await once(worker, "exit"), [code, null]);
    // This saves the wait for the expiry of the lease.
    await store.bucket("_consumers", json()).clear({ prefix: "jobs/worker/held/" });
  }
  assert.deepEqual(await done.valueList("job").values(), ["first", "last"]);
  const [letter, ...others] = await lettersOf(jobs);
  assert.deepEqual([letter!.value.value, others], ["fatal", []]);
  assert.match(letter!.error!, /the lease has expired/);
});

test("a job from the writing transaction has the old value, and a backfill adds none", async () => {
  type Issue = { readonly status: string; readonly priority?: number };
  const issues = db.bucket<Issue>(randomUUID());
  const webhooks = db.queue(randomUUID(), json(), { ordered: true });
  // This is the example of docs/how-to/follow-changes.md.
  const setStatus = (tenant: string, id: number, status: string) =>
    db.transaction(async (tx) => {
      const before = await tx.in(issues).get([tenant, id]);
      if (before === undefined || before.status === status) return;
      tx.in(issues).put([tenant, id], { ...before, status });
      tx.in(webhooks).enqueue([tenant, randomUUID()], { id, from: before.status, to: status });
    });
  await issues.put(["acme", 1], { status: "open" });
  await Promise.all([setStatus("acme", 1, "closed"), setStatus("acme", 1, "closed")]);
  await issues.update(["acme", 1], (issue) => ({ ...issue!, priority: 0 }));
  await setStatus("acme", 1, "open");
  const [stop, sent] = [new AbortController(), [] as unknown[]];
  await webhooks.work(({ value }) => sent.push(value) === 2 && stop.abort(), {
    signal: stop.signal,
  });
  assert.deepEqual(sent, [
    { id: 1, from: "open", to: "closed" },
    { id: 1, from: "closed", to: "open" },
  ]);
  for await (const { key } of webhooks.list("waiting")) assert.fail(String(key));
});
