/** Tests blocking reads, long streams, and streams outside of their own commands, on one node. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { connect as connectStore, text } from "gramme/client";
import { Redis } from "ioredis";
import { callOf } from "#src/core/commands/command.ts";
import { STORE_PARTS } from "#src/core/commands/parts.ts";
import { encodeId, ENTRIES } from "#src/core/model/crdt/stream-entries.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { redisNode } from "../../support/redis/raw-redis-client.ts";
import { eventually } from "../../support/eventually.ts";

const node = await redisNode();
const clients: Redis[] = [];
const redis = connect();
after(async () => {
  for (const client of clients) client.disconnect();
  await node[Symbol.asyncDispose]();
});

function connect(): Redis {
  clients.push(new Redis(node.port));
  return clients.at(-1)!;
}

function call(line: string, client: Redis = redis): Promise<unknown> {
  const [name, ...args] = line.split(" ");
  return client.call(name!, args);
}

/** Starts a command on its own connection, and waits until it is blocked. */
async function blocked(line: string): Promise<{ reply: Promise<unknown> }> {
  const count = async () => Number(/blocked_clients:(\d+)/.exec(await redis.info("clients"))![1]);
  const before = await count();
  const reply = call(line, connect()).catch((error: Error) => error.message);
  await eventually(
    "the client blocks",
    async () => assert.equal(await count(), before + 1),
    20_000,
    5,
  );
  return { reply };
}

function fill(key: string, count: number, value = "v"): Promise<unknown> {
  return Promise.all(Array.from({ length: count }, () => redis.xadd(key, "1-*", "f", value)));
}

test("streams: an entry wakes every reader, and the first consumer of each group", async () => {
  await call("XADD news 1-0 f old");
  for (const group of ["a", "b"]) await call(`XGROUP CREATE news ${group} $`);
  await call("XGROUP CREATE other a $ MKSTREAM");
  const waiting = [
    await blocked("XREAD BLOCK 0 STREAMS missing news $ $"),
    await blocked("XREAD BLOCK 0 STREAMS news 1"),
    await blocked("XREADGROUP GROUP a first BLOCK 0 STREAMS other news > >"),
  ];
  const second = await blocked("XREADGROUP GROUP a second BLOCK 0 STREAMS news >");
  waiting.push(await blocked("XREADGROUP GROUP b first BLOCK 0 STREAMS news >"));
  await call("XADD news 2-0 f new");
  for (const { reply } of waiting) {
    assert.deepEqual(await reply, [["news", [["2-0", ["f", "new"]]]]]);
  }
  await call("XADD news 3-0 f newer");
  assert.deepEqual(await second.reply, [["news", [["3-0", ["f", "newer"]]]]]);
});

test("streams: a wait ends at its timeout or with its group, and never starts in MULTI", async () => {
  await call("XGROUP CREATE idle g $ MKSTREAM");
  assert.equal(await call("XREAD BLOCK 10 STREAMS idle $"), null);
  assert.equal(await call("XREADGROUP GROUP g c BLOCK 10 STREAMS idle >"), null);
  const multi = redis.multi().xread("BLOCK", 0, "STREAMS", "idle", "$");
  multi.xreadgroup("GROUP", "g", "c", "BLOCK", 0, "STREAMS", "idle", ">");
  assert.deepEqual((await multi.exec())!.flat(), [null, null, null, null]);
  const line = "XREADGROUP GROUP g c BLOCK 0 STREAMS idle >";
  const waiting = [await blocked(line), await blocked(line)];
  await call("XGROUP DESTROY idle g");
  for (const { reply } of waiting) assert.match(String(await reply), /^NOGROUP/);
});

test("streams: generated IDs increase, and start with the time", async () => {
  const before = Date.now();
  const ids = await Promise.all(Array.from({ length: 50 }, () => call("XADD ids * f v")));
  assert.deepEqual(
    (await redis.xrange("ids", "-", "+")).map(([id]) => id),
    ids,
  );
  assert.ok(parseInt(String(ids[0])) >= before && parseInt(String(ids[49])) <= Date.now());
  await call("XADD ids 99999999999999-5 f v");
  assert.equal(await call("XADD ids * f v"), "99999999999999-6");
});

test("streams: trims a long stream and destroys a large group in steps", async () => {
  await call("XGROUP CREATE long g 0 MKSTREAM");
  await call("XGROUP CREATE long h 0");
  await fill("long", 2600);
  assert.equal(await call("XTRIM long MAXLEN ~ 2550"), 0);
  await call("XADD long MAXLEN ~ 2450 1-* f v");
  assert.equal(await call("XLEN long"), 2501);
  assert.equal(await call("XGROUP DESTROY long h"), 1);
  const [[, entries]] = (await call("XREADGROUP GROUP g c STREAMS long >")) as [
    [string, unknown[]],
  ];
  assert.equal(entries.length, 1000);
  assert.equal(await call("XTRIM long MAXLEN ~ 0 LIMIT 1100"), 1100);
  assert.equal(await call("XTRIM long MINID 1-2598"), 1398);
  const rest = (await call("XREADGROUP GROUP g c STREAMS long >")) as [[string, [string][]]];
  assert.deepEqual(
    rest[0][1].map(([id]) => id),
    ["1-2598", "1-2599", "1-2600"],
  );
  assert.equal(await call("XGROUP DELCONSUMER long g c"), 1003);
});

test("streams: a group's lag follows reads and trims, and is unknown behind a deletion", async () => {
  await fill("lagging", 6);
  await call("XGROUP CREATE lagging g 0");
  const read = "XREADGROUP GROUP g c COUNT 1 STREAMS lagging >";
  for (const [line, entriesRead, lag] of [
    [read, 1, 5],
    ["XTRIM lagging MAXLEN 4", 1, 4],
    [read, 3, 3],
    ["XDEL lagging 1-4", 3, null],
    [read, null, null],
    [read, 6, 0],
  ] as const) {
    await call(line);
    const [group] = (await call("XINFO GROUPS lagging")) as unknown[][];
    assert.deepEqual(group!.slice(-4), ["entries-read", entriesRead, "lag", lag], line);
  }
});

test("streams: a delivery of large entries stops before it exceeds its size", async () => {
  await call("XGROUP CREATE large g 0 MKSTREAM");
  for (const size of [10, 3_000_000, 10]) await fill("large", 1, "v".repeat(size));
  const idsOf = async (line: string) => String(await call(line)).match(/1-\d/g);
  for (const id of ["1-0", "1-1", "1-2"]) {
    assert.deepEqual(await idsOf("XREADGROUP GROUP g c STREAMS large >"), [id]);
  }
  assert.deepEqual(await idsOf("XREADGROUP GROUP g c STREAMS large 0"), ["1-0"]);
  assert.deepEqual(await idsOf("XAUTOCLAIM large g d 0 1-1"), ["1-2", "1-1"]);
});

test("streams: key commands keep the entries, groups and pending entries", async () => {
  await fill("source", 300);
  await call("XGROUP CREATE source g 0");
  await call("XREADGROUP GROUP g c COUNT 3 STREAMS source >");
  const full = await call("XINFO STREAM source FULL COUNT 0");
  await call("COPY source copy");
  await call("RENAME copy renamed");
  assert.deepEqual(await call("XINFO STREAM renamed FULL COUNT 0"), full);
  assert.deepEqual(
    [await call("TYPE renamed"), await call("OBJECT ENCODING renamed")],
    ["stream", "stream"],
  );
  assert.ok(Number(await call("MEMORY USAGE renamed")) > 300 * 20);
  assert.deepEqual(await call("SCAN 0 COUNT 1000 MATCH ren* TYPE stream"), ["0", ["renamed"]]);
  await assert.rejects(call("DUMP renamed"), /DUMP is not supported/);
  await assert.rejects(call("LPUSH renamed a"), /WRONGTYPE/);
  await call("PEXPIRE renamed 1");
  await eventually("the key expires", async () => assert.equal(await call("EXISTS renamed"), 0));
  assert.equal(await call("DEL source"), 1);
  for (const key of ["source", "renamed"]) {
    await call(`XADD ${key} 1-0 f v`);
    assert.deepEqual([await call(`XLEN ${key}`), await call(`XINFO GROUPS ${key}`)], [1, []]);
  }
});

test("streams: the TypeScript API and the Redis commands share entries and groups", async () => {
  await using db = await connectStore([node.address]);
  const stream = db.bucket("db0", text).stream("shared");
  await call("XGROUP CREATE shared g $ MKSTREAM");
  const { reply } = await blocked("XREADGROUP GROUP g c BLOCK 0 STREAMS shared >");
  const first = await stream.append({ from: "api", to: "é" });
  assert.deepEqual(await reply, [["shared", [[first, ["from", "api", "to", "é"]]]]]);
  const second = (await call("XADD shared 9000000000000-5 from redis")) as string;
  assert.equal(await stream.append({ from: "api" }), "9000000000000-6");
  assert.deepEqual(await stream.entries({ after: first, limit: 1 }), [
    { id: second, fields: { from: "redis" } },
  ]);
  assert.deepEqual([await stream.size(), await stream.trim({ maxSize: 1 })], [3, 2]);
  const rest = [["9000000000000-6", ["from", "api"]]];
  assert.deepEqual(await call("XRANGE shared - +"), rest);
  assert.deepEqual(await call("XREADGROUP GROUP g c STREAMS shared >"), [["shared", rest]]);
  await call("XADD shared 18446744073709551615-18446744073709551615 from redis");
  await assert.rejects(stream.append({ from: "api" }), /exhausted the last possible ID/);
});

test("streams: refuses to remove a consumer whose pending entries exceed one commit", async () => {
  const consumer = "c".repeat(900);
  const request = { valueBytesMax: 64 * 1024, recordBytesMax: 256 * 1024 };
  await using small = await redisNode({}, { request });
  const client = new Redis(small.port);
  // A long key leaves room for fewer rows in a write.
  const key = "k".repeat(900);
  try {
    await call(`XGROUP CREATE ${key} g 0 MKSTREAM`, client);
    for (let round = 0; round <= 20; round++) {
      await Promise.all(Array.from({ length: 25 }, () => call(`XADD ${key} * f v`, client)));
      await call(`XREADGROUP GROUP g ${round === 4 ? "other" : consumer} STREAMS ${key} >`, client);
    }
    const remove = () => call(`XGROUP DELCONSUMER ${key} g ${consumer}`, client);
    await assert.rejects(remove(), /remove fewer members at a time/);
    for (let left = 500; left > 10; left -= 10) {
      const pending = (await call(`XPENDING ${key} g - + 10 ${consumer}`, client)) as string[][];
      await call(`XACK ${key} g ${pending.map(([id]) => id).join(" ")}`, client);
    }
    assert.equal(await remove(), 10);
    const [count, , , owners] = (await call(`XPENDING ${key} g`, client)) as unknown[];
    assert.deepEqual([count, owners], [25, [["other", "25"]]]);
    assert.equal(((await call(`XINFO CONSUMERS ${key} g`, client)) as unknown[]).length, 1);
  } finally {
    client.disconnect();
  }
});

test("streams: destroys a group whose undelivered entries exceed one commit", async (t) => {
  const request = { valueBytesMax: 64 * 1024, recordBytesMax: 256 * 1024 };
  await using small = await redisNode({}, { request });
  await small.server.catalogue.change("active", { kind: "dynamo", database: 1 });
  const client = new Redis(small.port);
  t.after(() => client.disconnect());
  const key = "k".repeat(900);
  const add = () => call(`XADD ${key} * f v`, client);
  for (const database of [0, 1]) {
    await client.select(database);
    for (const group of ["behind", "skipped", "kept"]) {
      await call(`XGROUP CREATE ${key} ${group} 0 MKSTREAM`, client);
    }
    await Promise.all(Array.from({ length: 1_000 }, add));
    await call(`XREADGROUP GROUP behind c COUNT 10 STREAMS ${key} >`, client);
    await call(`XGROUP SETID ${key} skipped $`, client);
    assert.equal(await call(`XGROUP DESTROY ${key} behind`, client), 1);
    assert.equal(await call(`XGROUP DESTROY ${key} skipped`, client), 1);
    const groups = (await call(`XINFO GROUPS ${key}`, client)) as unknown[][];
    assert.deepEqual([groups.length, groups[0]![1], groups[0]!.at(-1)], [1, "kept", 1_000]);
    await call(`XGROUP CREATE ${key} behind $`, client);
    assert.deepEqual(await call(`XPENDING ${key} behind - + 10`, client), []);
  }
});

test("streams: a read does not decode an entry with millions of fields", async () => {
  const parts = [[`${ENTRIES}${encodeId(1n)}suffix`, new Uint8Array(2_000_000)]] as const;
  const body = callOf(STORE_PARTS, { dataType: "stream", mode: "put", parts });
  const key = keyOf(node.host.layout().catalogue.databases[0]!, "crafted");
  const request = clientRequest({ operation: "mutate", key, body });
  await new Promise((resolve) => node.host.submit(request, resolve));
  await assert.rejects(call("XRANGE crafted - +"), /VALUE_TOO_LARGE the reply has more than/);
});
