/** Tests the handlers of named consumers: their retries, dead letters and markers. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import {
  connect,
  type ConsumeOptions,
  type HandledChange,
  json,
  type LinearizableBucket,
  open,
  type Transaction,
} from "gramme";
import * as v from "valibot";
import { type Marker, MarkerConflict, Markers } from "#src/client/api/handlers/markers.ts";
import { PARTITION_COUNT_DEFAULT, Partitioner } from "#src/core/model/ring/slot.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

type Handler = (change: HandledChange<number>, tx: Transaction<number>) => unknown;

const JOURNAL = { journal: { retentionMs: 600_000 } };

const db = await open({ memory: true });
after(() => db.close());
const records = db.bucket("_consumers", json());

/** A bucket with the consumer "worker", and a bucket for the writes of its handler. */
class Fixture {
  readonly source: LinearizableBucket<number> = db.bucket(randomUUID(), json(v.number()));
  readonly target: LinearizableBucket<number> = db.bucket(randomUUID(), json(v.number()));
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

  /** Each run writes a new key, and so nearly always another partition. */
  readonly copy: Handler = ({ value }, tx) => tx.in(this.target).put(randomUUID(), value!);

  run(handler: Handler = this.copy, options: ConsumeOptions = {}): Promise<void> {
    return this.source.consume("worker", handler, {
      untilCaughtUp: true,
      backoffMs: 1,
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

test("consume: a key that is deleted again counts once", async () => {
  const it = await Fixture.create();
  await it.source.put("a", 1);
  await it.source.delete("a");
  await it.source.delete("a");
  await it.source.transaction((tx) => tx.delete("a"));
  await it.run(({ value = 0 }, tx) => tx.in(it.target).put(randomUUID(), value));
  assert.deepEqual(await it.copies(), [0, 1]);
});

test("consume: a write that replaces a set with a map has two changes", async () => {
  const it = await Fixture.create();
  await it.source.memberSet("a").add("member");
  await it.source.transaction((tx) => {
    tx.delete("a");
    tx.fieldMap("a").set("field", 1);
  });
  await it.run((change, tx) => {
    if (change.type === "collection") tx.in(it.target).put(randomUUID(), change.members.length);
  });
  assert.deepEqual(await it.copies(), [0, 1, 1]);
});

test("consume: an expiry that a read has found does not arrive as a delete", async () => {
  const it = await Fixture.create();
  await it.source.put("a", 1, { ttlMs: 20 });
  await eventually("the expiry", async () => assert.equal(await it.source.get("a"), undefined));
  const types: string[] = [];
  await it.run(({ type }) => types.push(type));
  assert.deepEqual(types, ["put", "expire"]);
});

test("consume: an owner that has been replaced commits nothing", async () => {
  const cases = ["same partition", "other partition", "dead letter"].map(async (kind) => {
    const it = await Fixture.create();
    await it.source.put("a", 1);
    const write: Handler =
      kind === "same partition" ? (_, tx) => tx.in(it.target).counter("a").add(1) : it.copy;
    let takeover: Promise<void> | undefined;
    await it.run(async (change, tx) => {
      write(change, tx);
      await (takeover ??= tx.outside(async () => {
        await it.rewind();
        await it.run(kind === "dead letter" ? fail : write);
      }));
    });
    const letters = await it.source.deadLetters("worker").toArray();
    assert.deepEqual(
      [await it.copies(), letters.length],
      kind === "dead letter" ? [[], 1] : [[1], 0],
    );
  });
  await Promise.all(cases);
});

test("consume: a run that stalls before its commit loses to a later run in any partition", async () => {
  const bucket = db.bucket("_consumers", json<Marker>());
  const partitioner = new Partitioner(PARTITION_COUNT_DEFAULT);
  const markers = new Markers(bucket, "stalled/", partitioner);
  for (let index = 0; index < 9; index++) {
    const change = { name: "any", partition: 0, position: [1, index] } as const;
    const stalled = db.transaction(async (tx) => {
      await markers.add(tx, change, index % 3);
      assert.equal(await tx.outside(() => markers.find(change)), undefined);
      await tx.outside(() =>
        db.transaction((later) => markers.add(later, change, Math.floor(index / 3))),
      );
    });
    await assert.rejects(stalled, MarkerConflict);
    assert.ok(await markers.find(change));
  }
});

test("consume: a failed change is retried, stored, and replayed once", async () => {
  const it = await Fixture.create();
  const letters = it.source.deadLetters("worker");
  for (const value of [1, 2]) await it.source.put(["a", value], value);
  await it.run((change, tx) => {
    it.copy(change, tx);
    if (change.value === 1) fail();
  });
  assert.equal(it.failures.join(), `${"retry,".repeat(5)}dead-letter`);
  const { id, key, change, error } = (await letters.toArray())[0]!;
  assert.deepEqual([key, change?.value, error], [["a", 1], 1, "the mail server is down"]);

  await letters.replay(id);
  await it.run(fail, { retries: 1 });
  assert.deepEqual([await it.copies(), (await letters.toArray())[0]!.attempts], [[2], 8]);

  const keys = await records.scan({ prefix: it.source.name }).toArray();
  const stored = keys.find((entry) => String(entry.key).endsWith(`}/${id}`))!;
  for (let round = 0; round < 2; round++) {
    // The second round finds what a crash before the removal of the dead letter would leave.
    await records.put(stored.key, stored.value);
    await it.rewind();
    assert.equal(await letters.replay(id), true);
    await it.run();
    assert.deepEqual([await it.copies(), await letters.toArray()], [[1, 2], []]);
  }
  assert.equal(await letters.replay(id), false);
});

test("consume: a value that fails the schema becomes a dead letter with a warning", async () => {
  const it = await Fixture.create();
  const unchecked = db.bucket(it.source.name);
  for (const value of ["one", 1]) await unchecked.put("a", value);
  const warned = once(process, "warning");
  await it.run(it.copy, { onError: undefined });
  assert.match(String(await warned), /--dead-letters worker.*CODEC_FAILED/);
  const letters = unchecked.deadLetters("worker");
  const { id, change, attempts } = (await letters.toArray())[0]!;
  assert.deepEqual([await it.copies(), change?.value, attempts], [[1], "one", 1]);
  assert.deepEqual([await letters.discard(id), await letters.toArray()], [true, []]);
});

test("consume: a dead letter keeps every kind of change", async () => {
  const it = await Fixture.create();
  await it.source.put(Uint8Array.of(0xff), 1, { ttlMs: 600_000 });
  await it.source.put("value", 1);
  await it.source.delete("value");
  await it.source.fieldMap("map").set("bytes", 1);
  await it.source.fieldMap("map").delete("bytes");
  const seen = new Set<unknown>();
  await it.run((change) => seen.add({ ...change, position: undefined }) && fail(), { retries: 0 });
  const letters = await it.source.deadLetters("worker").toArray();
  assert.equal(letters.length, 5);
  assert.deepEqual(
    new Set(letters.map(({ change }) => ({ ...change, position: undefined }))),
    seen,
  );
});

for (const valueBytesMax of [1_024, 2 ** 20]) {
  test(`consume: a dead letter can exceed a value limit of ${valueBytesMax} bytes`, async () => {
    const listen = at((await freePorts(1))[0]!);
    await using node = await open({ node: { id: "n0", listen, request: { valueBytesMax } } });
    await using store = await connect([listen]);
    const client = store.bucket("jobs");
    await client.configure(JOURNAL);
    const value = "x".repeat(valueBytesMax - 2);
    for (const key of ["a", "b", "c"]) await client.put(key, value);
    const options = { snapshot: true, untilCaughtUp: true, retries: 0, onError: () => {} };
    await client.consume("worker", fail, options);
    const count = (prefix: string): Promise<number> => node.bucket("_consumers").count({ prefix });
    const stored = await count("jobs/worker/{dead-letters}");
    const letters = client.deadLetters("worker");
    const [first, second] = await letters.toArray();
    await letters.replay(first!.id);
    await letters.discard(second!.id);
    const replayed: boolean[] = [];
    await client.consume("worker", (change) => replayed.push(change.value === value), options);
    assert.deepEqual([first!.change!.value === value, replayed], [true, [true]]);
    assert.equal(await count("jobs/worker/{dead-letters}"), stored / 3);
    await client.removeConsumer("worker");
    assert.equal(await count("jobs/"), 0);
    await assert.rejects(letters.toArray(), /has no consumer worker/);
  });
}

test("consume: the retries of processes that stop during the backoff add up", async () => {
  const it = await Fixture.create();
  await it.source.put("a", 1);
  for (const expected of [0, 0, 1]) {
    const stop = new AbortController();
    const onError = (): void => stop.abort();
    await it.run(fail, { retries: 2, backoffMs: 600_000, signal: stop.signal, onError });
    assert.equal((await it.source.deadLetters("worker").toArray()).length, expected);
  }
});

test("consume: a write counts once around a snapshot, until the consumer is removed", async () => {
  const it = await Fixture.create(true);
  for (const value of [1, 2]) await it.source.put("a", value);
  await it.run();
  await it.rewind();
  for (const value of [3, 4]) await it.source.put("a", value);
  await it.run();
  assert.deepEqual(await it.copies(), [2, 3, 4]);

  await it.source.removeConsumer("worker");
  assert.equal(await records.count({ prefix: it.source.name }), 0);
  await it.run(it.copy, { snapshot: true });
  assert.deepEqual(await it.copies(), [2, 3, 4, 4]);
});

test("consume: a snapshot that starts again skips a key that the journal has brought", async () => {
  const it = await Fixture.create(true);
  await it.source.put("a", 1);
  const stop = new AbortController();
  const handler: Handler = async (change, tx) => {
    it.copy(change, tx);
    if (change.key === "a") await tx.outside(() => it.source.put("b", 2));
    else stop.abort();
  };
  await it.run(handler, { untilCaughtUp: false, signal: stop.signal });
  await it.rewind();
  await it.run();
  assert.deepEqual(await it.copies(), [1, 2]);
});

test("consume: a replaced owner commits no key that the next snapshot has lacked", async () => {
  const it = await Fixture.create(true);
  await it.source.put("a", 1);
  const copy: Handler = (change, tx) => change.type === "put" && it.copy(change, tx);
  let takeover: Promise<void> | undefined;
  await it.run(async (change, tx) => {
    copy(change, tx);
    await (takeover ??= tx.outside(async () => {
      await it.source.delete("a");
      await it.rewind();
      await it.run(copy);
    }));
  });
  assert.deepEqual(await it.copies(), [1]);
});

test("consume: each member of a large collection counts once, however its snapshot is cut", async () => {
  const it = await Fixture.create(true);
  const names = Array.from({ length: 2_500 }, (_, index) => `m${1_000 + index}`);
  const set = it.source.memberSet("large");
  await set.add(names);
  const stop = new AbortController();
  const count: Handler = (change, tx) => {
    assert.ok(change.type === "collection");
    const counts = tx.in(it.target).counter("members");
    counts.add(change.members.length - change.removed.length);
  };
  // The members change after the first page, and the handler stops at the second.
  let pages = 0;
  const interrupt: Handler = async (change, tx) => {
    count(change, tx);
    if (++pages === 2) return stop.abort();
    await tx.outside(() => set.add(["m0", "m2500 and more", "z"]));
    await tx.outside(() => set.delete(["m1001", "m2001"]));
  };
  await it.run(interrupt, { signal: stop.signal });
  await set.add(["m1", "m2501 and more"]);
  await it.run(count);
  await it.rewind();
  await set.delete("m3499");
  await it.run(count);
  assert.deepEqual([await it.target.counter("members").value(), it.failures], [2_502, []]);
});

test("consume: the markers of a snapshot stay until an hour after its end", async () => {
  const it = await Fixture.create(true);
  await it.source.put("a", 1);
  for (let run = 0; run < 3; run++) await it.run();
  const keysWith = async (text: string): Promise<string[]> => {
    const keys = await records.keys({ prefix: it.source.name }).toArray();
    return keys.map(String).filter((key) => key.includes(text));
  };
  const [marker] = await keysWith("/snapshot/");
  assert.equal(await records.ttl(marker!), Infinity);
  const state = (await keysWith("/snapshot")).find((key) => key.endsWith("/snapshot"))!;
  const { endedAt } = (await records.get(state)) as { endedAt: number };
  await records.put(state, { endedAt: endedAt - 3_700_000 });
  await it.run();
  assert.deepEqual([await keysWith("/snapshot"), await it.copies()], [[], [1]]);
});

test("consume: a gap becomes a dead letter, unless onError stops the consumer", async () => {
  const it = await Fixture.create();
  await it.source.configure({ journal: null });
  await it.source.put("a", 1);
  await it.source.configure(JOURNAL);
  await it.source.put("a", 2);
  await assert.rejects(it.run(it.copy, { onError: fail }), /mail server/);
  await it.run();
  assert.deepEqual([await it.copies(), it.failures], [[2], ["gap"]]);
  const letters = it.source.deadLetters("worker");
  await assert.rejects(letters.replay((await letters.toArray())[0]!.id), /no change to replay/);
});

test("consume: invalid options and writes that could repeat are refused", async () => {
  const it = await Fixture.create(true);
  await it.source.put("a", 1);
  // The compiler cannot know the kind of a bucket whose name is computed.
  const dynamo = db.bucket<number>(String("default"));
  const toDynamo: Handler = (_, tx) => tx.in(dynamo).put("b", 1);
  await assert.rejects(it.run(toDynamo), { code: "KIND_MISMATCH" });
  await assert.rejects(dynamo.consume("worker", fail), { code: "KIND_MISMATCH" });
  for (const name of ["retries", "backoffMs", "onError", "untilCaughtUp", "cursor"]) {
    await assert.rejects(it.run(it.copy, { [name]: -1 }), { code: "INVALID_ARGUMENT" });
  }
  assert.deepEqual(it.failures, []);
});

test("consume: with the documented grants, it outlasts an outage without a dead letter", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "gramme-consume-"));
  const [tokens, token] = [join(dir, "tokens"), generateToken("worker")];
  const grants = [
    "read orders/*",
    "read totals/*",
    "write totals/*",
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
  const forbidden = orders.consume("worker", (_, tx) => tx.put("a", 2), { snapshot: true });
  await assert.rejects(forbidden, { code: "FORBIDDEN" });

  const events = new EventEmitter();
  let stopped: Promise<void> | undefined;
  const consuming = orders.consume(
    "worker",
    async (_, tx) => {
      await (stopped ??= tx.outside(() => node.close()));
      tx.in(totals).put(randomUUID(), 1);
    },
    { retries: 0, untilCaughtUp: true, onError: ({ type }) => events.emit("failure", type) },
  );
  assert.deepEqual(await once(events, "failure"), ["outage"]);
  node = await open(options);
  await consuming;
  assert.equal(await node.bucket("totals").count(), 1);
  assert.deepEqual(await orders.deadLetters("worker").toArray(), []);
  assert.equal(await orders.removeConsumer("worker"), true);
});

test("consume: a running handler gets a replay, and closing the store ends it", async () => {
  await using store = await open({ memory: true });
  const own = store.bucket("jobs");
  await own.configure(JOURNAL);
  await own.put("a", 1);
  let runs = 0;
  const options = { snapshot: true, retries: 0, onError: () => {} };
  const consuming = own.consume("worker", () => ++runs === 1 && fail(), options);
  const letters = own.deadLetters("worker");
  await eventually("the dead letter", async () => letters.replay((await letters.toArray())[0]!.id));
  await eventually("the replay", async () => assert.deepEqual(await letters.toArray(), []));
  await own.consume("worker", fail, { untilCaughtUp: true, onError: fail });
  await store.close();
  await consuming;
  assert.equal(runs, 2);
});

test("consume: a change that keeps ending the process becomes a dead letter", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "gramme-consume-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  await using store = await open({ dataDir });
  const [jobs, done] = [store.bucket<string>("jobs"), store.bucket<string>("done")];
  for (const bucket of [jobs, done]) await bucket.configure(JOURNAL);
  await jobs.consume("worker", () => {}, { untilCaughtUp: true });
  for (const job of ["first", "fatal", "last"]) await jobs.put("job", job);
  const program = `
    const db = await (await import("gramme")).open({ dataDir: process.argv[1] });
    await db.bucket("jobs").consume("worker", ({ value }, tx) => {
      if (value === "fatal") process.exit(9);
      tx.in(db.bucket("done")).valueList("all").push(value);
    }, { untilCaughtUp: true, retries: 0, onError() {} });`;
  for (const code of [9, 9, 0]) {
    const args = ["--input-type=module", "--eval", program, dataDir];
    const worker = spawn(process.execPath, args, { stdio: ["ignore", "ignore", "inherit"] });
    assert.deepEqual(await once(worker, "exit"), [code, null]);
    // This saves the wait for the expiry of the lease.
    await store.bucket("_consumers", json()).clear({ prefix: "jobs/worker/held/" });
  }
  assert.deepEqual(await done.valueList("all").values(), ["first", "last"]);
  const errors = [];
  for await (const { error } of jobs.deadLetters("worker")) errors.push(error);
  assert.deepEqual(errors, ["the process has ended again and again while it handled this change"]);
});
