/** Counts what Redis commands write to the engines of three nodes, including their commit logs. */
import assert from "node:assert/strict";
import { after, test, type TestContext } from "node:test";
import { Redis } from "ioredis";
import { kindOf } from "#src/core/model/keys/key.ts";
import type { RowWrite } from "#src/core/storage/engine.ts";
import { MemoryEngine } from "#src/core/storage/memory-engine.ts";
import { isDeadRow } from "#src/core/storage/row.ts";
import { RespServer } from "#src/gateway/redis/resp-server.ts";
import { eventually } from "../../support/eventually.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";

const NODES = 3;
const FIELDS = Array.from({ length: 100 }, (_, index) => `member:${index}`);

const cluster = await LocalCluster.start();
const server = await RespServer.start(cluster.nodes[0]!, { listen: "127.0.0.1:0" });
await server.catalogue.change("db1", { kind: "dynamo" });
const linearizable = new Redis(server.port);
const dynamo = new Redis(server.port, { db: 1 });
after(async () => {
  for (const redis of [linearizable, dynamo]) redis.disconnect();
  await server.close();
  await cluster.stop();
});

/** Returns a function that lists the engine writes since this call. */
function recordWrites(t: TestContext): () => readonly (readonly RowWrite[])[] {
  const { mock } = t.mock.method(MemoryEngine.prototype, "write");
  return () => mock.calls.map((call) => call.arguments[0]);
}

function chunksIn(writes: readonly RowWrite[]): number {
  return writes.filter(({ key }) => kindOf(key) === "chunk").length;
}

for (const [hash, redis, fieldsPerWrite] of [
  ["a hash that was written at once", linearizable, 100],
  ["a hash that has grown field by field", linearizable, 1],
  ["a hash of a Dynamo bucket that was written at once", dynamo, 100],
] as const) {
  test(`stored bytes: an HSET on ${hash} stores under 2,500 bytes`, async (t) => {
    const key = `hash:${fieldsPerWrite}`;
    for (let from = 0; from < FIELDS.length; from += fieldsPerWrite) {
      const fields = FIELDS.slice(from, from + fieldsPerWrite);
      await redis.hset(key, ...fields.flatMap((field) => [field, "a".repeat(16)]));
    }
    const writes = recordWrites(t);
    for (const field of FIELDS) assert.equal(await redis.hset(key, field, "b".repeat(16)), 0);
    await eventually("all nodes have stored the writes", async () => {
      assert.ok(chunksIn(writes().flat()) >= NODES * FIELDS.length);
    });
    let bytes = 0;
    for (const write of writes().flat()) bytes += write.key.length + (write.row?.length ?? 0);
    const summary = `an HSET stores ${bytes / FIELDS.length} bytes`;
    t.diagnostic(summary);
    assert.ok(bytes / FIELDS.length < 2_500, summary);
  });
}

test("stored bytes: values, counters and the TTL survive the move of parts to chunks", async () => {
  const expected: Record<string, string> = { count: "7", sum: "1.5", both: "12" };
  await linearizable.hincrby("moved", "count", 7);
  await linearizable.hincrbyfloat("moved", "sum", 1.5);
  await linearizable.hset("moved", "both", 10);
  await linearizable.hincrby("moved", "both", 2);
  await linearizable.expireat("moved", 4e9);
  for (const field of FIELDS.slice(0, 40)) {
    await linearizable.hset("moved", field, (expected[field] = field));
  }
  assert.deepEqual(await linearizable.hgetall("moved"), expected);
  assert.equal(await linearizable.hincrby("moved", "count", 1), 8);
  assert.equal(await linearizable.expiretime("moved"), 4e9);
});

test("stored bytes: a Dynamo database deletes 1,280 members with one write", async (t) => {
  await dynamo.sadd("set", ...Array.from({ length: 1_280 }, (_, index) => index));
  const writes = recordWrites(t);
  assert.equal(await dynamo.del("set"), 1);
  assert.ok(
    writes().some((rows) => chunksIn(rows.filter(({ row }) => row && isDeadRow(row, 0))) >= 160),
  );
});
