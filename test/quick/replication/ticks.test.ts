/** Counts the frames, database writes and journal rows of the requests of one tick. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { open, text } from "gramme";
import { temporaryDirectory } from "#src/conformance/engine-on-disk.ts";
import type { BucketKind } from "#src/core/model/buckets/catalogue.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { PARTITION_COUNT_MAX } from "#src/core/model/ring/slot.ts";
import { JOURNAL_PARTITION, LOG_PARTITION } from "#src/core/storage/engine.ts";
import { parseKey } from "#src/server/disk/engines/database-keys.ts";
import { modifiedEngine } from "../../long/conformance/broken-engines.ts";
import { SmallCluster } from "../../support/scenarios/small-cluster.ts";

/** The host passes so many requests to the core in several inputs. */
const NAMES = Array.from({ length: 150 }, (_, at) => `key ${at}`);
const VALUE = "a value that is counted";
const LEASE = {
  journal: "default",
  author: "" as const,
  after: 0,
  bytesMax: 0,
  prefix: "",
  leaseMs: 60_000,
  consumer: "",
  consumerTime: 0,
};

for (const [operation, request, response, peers] of [
  ["put", "log-accept", "log-accepted", ["b", "c"]],
  ["get", "log-confirm", "log-confirmed", ["b"]],
] as const) {
  test(`ticks: the linearizable ${operation}s of all partitions share one frame per peer`, () => {
    const cluster = new SmallCluster();
    for (const { node } of cluster.members.values()) node.start(cluster.now);
    cluster.runFor(1_000);
    const all = NAMES.map((name) => ({ key: keyOf("b", name) }));
    for (const each of all) assert.equal(cluster.put("a", "old", each).kind, "stored");
    const framesOf = (from: string) => {
      cluster.at(from).complete();
      cluster.at(from).node.endTick(cluster.now);
      return cluster.waiting({ from }).map(({ to, message }) => {
        return [to, message.kind === "commit-log" && message.messages.map(({ kind }) => kind)];
      });
    };
    const { partitionCount } = cluster.at("a").node.layout;
    const perPartition = (kind: string) => new Array<string>(partitionCount).fill(kind);
    const ids = all.map((each) => cluster.submit("a", { operation, ...each }));
    assert.deepEqual(
      framesOf("a"),
      peers.map((to) => [to, perPartition(request)]),
    );
    cluster.deliver();
    assert.deepEqual(framesOf("b"), [["a", perPartition(response)]]);
    cluster.run();
    for (const id of ids) assert.notEqual(cluster.reply(id).kind, "failed");
  });
}

test("ticks: a timer that fires within a tick does not split its journal row", () => {
  const cluster = new SmallCluster({ combinesWrites: true });
  for (const { node } of cluster.members.values()) node.start(cluster.now);
  const member = cluster.at("a");
  cluster.runFor(1_000);
  member.node.readJournal(cluster.now, cluster.now, LEASE);
  cluster.run();
  const put = (name: string) =>
    cluster.submit("a", { operation: "put", key: keyOf("default", name), w: 1 });
  put("before");
  member.node.advance((cluster.now += 1_000), cluster.now);
  put("after");
  member.node.endTick(cluster.now);
  const hasRow = (at: number) =>
    member.row(JOURNAL_PARTITION, `@default/${at}` as Key) !== undefined;
  assert.deepEqual([hasRow(0), hasRow(1)], [true, false]);
});

/** Puts all keys in one tick. Returns the partitions of the rows with the value, for each write. */
async function databaseWrites(kind: BucketKind): Promise<number[][]> {
  const writes: number[][] = [];
  const engine = modifiedEngine((database) => ({
    write: (changes) => {
      const partitions = changes
        .filter((change) => change.type === "put" && Buffer.from(change.value).includes(VALUE))
        .map(({ key }) => parseKey(Buffer.from(key).toString("latin1")).partition);
      if (partitions.length > 0) writes.push(partitions);
      return database.write(changes);
    },
  }));
  await using db = await open({ dataDir: temporaryDirectory(), engine });
  const bucket =
    kind === "dynamo" ? db.bucket("b", text, { conflicts: "newest" }) : db.bucket("b", text);
  await bucket.configure({ journal: { retentionMs: 600_000 } });
  await Promise.all(NAMES.map((name) => bucket.get(name)));
  await Promise.all(NAMES.map((name) => bucket.put(name, VALUE)));
  return writes;
}

function countsOf(partitions: readonly number[]) {
  return {
    rows: partitions.filter((each) => each < PARTITION_COUNT_MAX).length,
    journalRows: partitions.filter((each) => each === JOURNAL_PARTITION).length,
    hasLogEntries: partitions.includes(LOG_PARTITION),
  };
}

const APPLIED = { rows: NAMES.length, journalRows: 1, hasLogEntries: false };

test("ticks: the puts of a tick share one database write and one journal row", async () => {
  assert.deepEqual((await databaseWrites("dynamo")).map(countsOf), [APPLIED]);
});

test("ticks: the log entries of all partitions share one write, and so do their rows", async () => {
  assert.deepEqual((await databaseWrites("linearizable")).map(countsOf), [
    { rows: 0, journalRows: 0, hasLogEntries: true },
    APPLIED,
  ]);
});
