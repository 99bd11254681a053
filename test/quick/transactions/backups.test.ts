/** Every moment of a backup has all or none of a transaction across partitions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesToBinary } from "#src/core/base/utf8.ts";
import type { LogAccept } from "#src/core/commit-log/messages.ts";
import { decodeEntries } from "#src/core/journal/entry.ts";
import { WATCH_LEASE_MS } from "#src/core/journal/reads.ts";
import { bucketOf, type Key } from "#src/core/model/keys/key.ts";
import { write } from "#src/core/protocol/messages.ts";
import { intentKeyOf } from "#src/core/protocol/transaction-rows.ts";
import { recordBytesOf } from "#src/core/storage/row.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { BACKUP_LEASE_MS, SimulatedBackup } from "../../support/scenarios/simulated-backup.ts";
import {
  ASKED_MS,
  BUCKET,
  COMMIT_MS,
  put,
  type TestScope,
  type TransactionCluster,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";

const SMALL = { partitions: 16 };

/** Returns the distinct states that the keys pass through. A key without a value is a dash. */
async function statesOf(backup: SimulatedBackup, ...keys: Key[]): Promise<readonly string[]> {
  const moments = await backup.moments();
  const states = moments.map((values) => keys.map((key) => values.get(key) ?? "-").join(""));
  return states.filter((state, at) => state !== states[at - 1]);
}

/** Holds the entries without rows, so that only the leader journals the entry before them. */
function holdEmptyEntries({ hold }: TransactionCluster, { partition }: TestScope) {
  return hold({
    kind: "log-accept",
    where: (message) => {
      const { entry, partition: own } = message as LogAccept;
      return own === partition && entry.rows.length === 0;
    },
  });
}

function readJournal({ sim }: TransactionCluster, node: string, journal: string, leaseMs: number) {
  const query = { author: "", after: 1, bytesMax: 1e6, prefix: "", consumer: "" } as const;
  const result = sim.node(node).readJournal({ ...query, journal, leaseMs, consumerTime: 0 })!;
  return decodeEntries(result.entries)!.flatMap(({ rows }) => rows.map(({ key }) => key));
}

/** Returns whether a transaction can end without an entry after its participant's prepare. */
function endsWithoutEntry(cluster: TransactionCluster): boolean {
  const { low, high, commit, sim } = cluster;
  commit([put(low.key, "0")], { forMs: 3_000 });
  const entries = holdEmptyEntries(cluster, low);
  const { result } = commit([put(low.key, "1"), put(high.key, "1")]);
  entries.release();
  sim.runFor(1_000);
  return result === "result";
}

test("rule X13: a backup without the participant's leader has the intent before the decision", async () => {
  const { sim, low, high, commit, settle } = transactionCluster(SMALL);
  const backup = new SimulatedBackup(sim);
  assert.equal(commit([put(low.key, "1"), put(high.key, "2")]).result, "result");
  backup.catchUp(low.leader);
  assert.deepEqual(await statesOf(backup, low.key, high.key), ["--", "12"]);
  settle();
});

test("rule X13: a backup without the home's leader has the decision before a finish", async () => {
  const { sim, low, high, commit, settle } = transactionCluster(SMALL);
  const backup = new SimulatedBackup(sim);
  assert.equal(commit([put(low.key, "1"), put(high.key, "2")]).result, "result");
  backup.catchUp(high.leader);
  assert.deepEqual(await statesOf(backup, low.key, high.key), ["--", "12"]);
  settle();
});

test("rule X13: a participant that asks learns a decision only once it is journaled", async () => {
  const cluster = transactionCluster(SMALL);
  const { sim, low, high, commit, holdsOf, settle } = cluster;
  const backup = new SimulatedBackup(sim);
  // This term of the home then has a free decision row.
  commit([put(low.key, "0"), put(high.key, "0")], { forMs: 1_000 });
  const entries = holdEmptyEntries(cluster, high);
  assert.equal(commit([put(low.key, "1"), put(high.key, "2")]).result, "result");
  sim.runFor(ASKED_MS);
  assert.equal(holdsOf(low).length, 1);
  entries.release();
  backup.catchUp(high.leader);
  assert.deepEqual(await statesOf(backup, low.key, high.key), ["--", "00", "12"]);
  settle();
});

test("rule X13: a backup has a finish before the next use of its decision row", async () => {
  const { sim, low, middle, high, commit, decisionOf, settle } = transactionCluster(SMALL);
  const backup = new SimulatedBackup(sim);
  commit([put(middle.key, "0"), put(high.key, "0")]);
  commit([put(low.key, "1"), put(high.key, "1")], { forMs: COMMIT_MS / 2 });
  assert.equal(commit([put(middle.key, "2"), put(high.key, "2")]).result, "result");
  assert.deepEqual(decisionOf(high)?.scopes, [middle.scope]);
  backup.catchUp(low.leader);
  const states = await statesOf(backup, low.key, middle.key, high.key);
  assert.deepEqual(states, ["---", "-00", "101", "122"]);
  settle();
});

test("rule X13: a sole voter responds to a prepare only once its journal entry is durable", async () => {
  const cluster = transactionCluster({ ...SMALL, replicas: 1 });
  const { sim, low, high, commit, holdResponses, settle } = cluster;
  const backup = new SimulatedBackup(sim);
  commit([put(low.key, "0"), put(high.key, "0")], { forMs: 1_000 });
  backup.poll();
  sim.node(low.leader).slowDisk(50);
  const responses = holdResponses("prepare");
  const open = commit([put(low.key, "1"), put(high.key, "2")], { forMs: 0 });
  assert.ok(sim.runUntil(() => responses.messages.length > 0, { within: 1_000 }));
  // A read returns only durable entries. A crash would date any other one after the decision.
  const keys = readJournal(cluster, low.leader, "*", BACKUP_LEASE_MS);
  assert.equal(keys.at(-1), intentKeyOf(sim.layout.partitioner, low.scope));
  assert.equal(keys.filter((key) => key === keys.at(-1)).length, 3, "an intent, its end, and this");
  responses.release();
  assert.equal(open.result, "result");
  sim.node(low.leader).crash({ crashScope: "machine" });
  sim.node(low.leader).restart();
  sim.runFor(5_000);
  backup.catchUp();
  assert.deepEqual(await statesOf(backup, low.key, high.key), ["--", "00", "12"]);
  settle();
});

test("rule X13: a step waits for the journals if a backup reads only its followers", () => {
  const cluster = transactionCluster(SMALL);
  for (const node of cluster.sim.members.filter((id) => id !== cluster.low.leader)) {
    readJournal(cluster, node, `*${BUCKET}`, BACKUP_LEASE_MS);
  }
  assert.equal(endsWithoutEntry(cluster), false);
});

test("backups: a repair does not put a part of a later commit into an earlier one", async () => {
  const { sim, low, commit, hold, read, stored, settle } = transactionCluster(SMALL);
  const backup = new SimulatedBackup(sim);
  const [first, second] = [low.key, low.keyOf("b")];
  const behind = sim.replicas(first)[2]!;
  const entries = hold({ kind: "log-accept", to: behind });
  for (const value of ["1", "2"]) commit([put(first, value), put(second, value)], { forMs: 30 });
  const record = recordBytesOf(sim.row(low.leader, first) as Uint8Array);
  const repair = write(1, sim.layout.epochOf(low.partition), 0, 1e15, first, record);
  sim.network.send(sim.nodes.indexOf(low.leader), sim.nodes.indexOf(behind), repair);
  sim.runFor(10);
  assert.deepEqual([stored(first, behind), stored(second, behind)], ["2", undefined]);
  sim.node(low.leader).crash();
  entries.stop();
  assert.equal(read(second), "2");
  backup.catchUp();
  assert.deepEqual(await statesOf(backup, first, second), ["11", "22"]);
  settle();
});

test("backups: the steps wait after a restart too, and no longer once the lease has ended", () => {
  const cluster = transactionCluster(SMALL);
  const { sim } = cluster;
  for (const node of sim.members) readJournal(cluster, node, "*", 15_000);
  sim.runFor(100);
  for (const node of sim.members) sim.node(node).crash();
  for (const node of sim.members) sim.node(node).restart();
  sim.runFor(4_000);
  assert.equal(endsWithoutEntry(cluster), false);
  sim.runFor(12_000);
  assert.equal(endsWithoutEntry(cluster), true);
});

test("backups: a change feed delays no step, and has no intents or decisions", () => {
  const cluster = transactionCluster(SMALL);
  const { sim, low, high } = cluster;
  const read = (journal: string): readonly Key[] =>
    sim.members.flatMap((node) => readJournal(cluster, node, journal, WATCH_LEASE_MS));
  for (const journal of [BUCKET, "_transactions"]) read(journal);
  assert.equal(endsWithoutEntry(cluster), true);
  read("*");
  assert.equal(endsWithoutEntry(cluster), false);
  read(BUCKET);
  sim.runFor(100);
  assert.deepEqual(new Set(read(BUCKET)), new Set([low.key, high.key]));
  assert.deepEqual(read("_transactions"), []);
});

test("backups: that of one bucket has whole transactions, and nothing of other buckets", async () => {
  const { sim, low, middle, high, commit, settle } = transactionCluster(SMALL);
  const backup = new SimulatedBackup(sim, BUCKET);
  const others = [low, middle, high].map(({ keyOf }) => put(keyOf("secret", "other"), "secret"));
  assert.equal(commit([put(low.key, "1"), put(middle.key, "2"), ...others]).result, "result");
  assert.equal(commit(others).result, "result");
  backup.catchUp();
  assert.deepEqual(await statesOf(backup, low.key, middle.key), ["--", "12"]);
  const rows = [...backup.rows.values()];
  assert.deepEqual(
    new Set(rows.map(({ key }) => bucketOf(key))),
    new Set(["_transactions", BUCKET]),
  );
  assert.ok(rows.every(({ record }) => !/secret|other/.test(bytesToBinary(record))));
  settle();
});

/** Returns a cluster in which a backup reads every node, and all logs have a leader. */
function backedUpCluster(options: Partial<SimulationOptions> = {}): TransactionCluster {
  const cluster = transactionCluster({ ...SMALL, ...options });
  const { sim, low, middle, high, commit } = cluster;
  for (const node of sim.members) readJournal(cluster, node, `*${BUCKET}`, BACKUP_LEASE_MS);
  const items = [low, middle, high].map(({ key }) => put(key, "0"));
  assert.equal(commit(items, { forMs: 1_000 }).result, "result");
  return cluster;
}

test("rule X13: a prepare does not succeed if its term ends before it is journaled", () => {
  const cluster = backedUpCluster();
  const { low, high, commit, stepsOf, endTerm, read, settle } = cluster;
  const entries = holdEmptyEntries(cluster, low);
  const open = commit([put(low.key, "1"), put(high.key, "1")]);
  entries.stop();
  endTerm(low);
  assert.equal(stepsOf("prepare").at(-1)!.result, "OUTCOME_UNKNOWN");
  assert.deepEqual([open.result, read(low.key)], ["QUORUM_NOT_MET", "0"]);
  settle();
});

test("backups: a prepare can time out while it waits for the journals", () => {
  const cluster = backedUpCluster();
  const { low, high, commit, read, settle } = cluster;
  const entries = holdEmptyEntries(cluster, low);
  const open = commit([put(low.key, "1"), put(high.key, "1")], { timeoutMs: 80, forMs: 100 });
  entries.release();
  assert.deepEqual([open.result, read(low.key)], ["QUORUM_NOT_MET", "0"]);
  settle();
});

test("rule X13: a home sends no finish if its term ends before its decision is journaled", () => {
  const cluster = backedUpCluster();
  const { low, high, commit, stepsOf, endTerm, read, settle } = cluster;
  const [entries, sent] = [holdEmptyEntries(cluster, high), stepsOf("apply").length];
  assert.equal(commit([put(low.key, "1"), put(high.key, "1")]).result, "result");
  entries.stop();
  endTerm(high);
  assert.deepEqual([stepsOf("apply").length, read(low.key)], [sent, "1"]);
  settle();
});

test("rule X13: a step waits for the journals if a backup reads only its leader", () => {
  const cluster = transactionCluster(SMALL);
  readJournal(cluster, cluster.low.leader, `*${BUCKET}`, BACKUP_LEASE_MS);
  assert.equal(endsWithoutEntry(cluster), false);
});

test("rule X7: a row stays in use if its home has given up the wait for the journals", () => {
  const cluster = backedUpCluster({ collections: { sliceRows: 1 } });
  const { sim, low, middle, high, commit, holdLog, holdResponses, holdSteps, read } = cluster;
  const [prepared, asks] = [holdResponses("prepare"), holdSteps("ask")];
  const open = commit([put(low.key, "1"), put(high.key, "1")]);
  const votes = holdLog(high, "log-accepted");
  prepared.release();
  // This batch fills the entry after the decision, which then gets no votes for a long time.
  commit(Array.from({ length: 20 }, (_, at) => put(high.keyOf(`${at}`), "1")));
  votes.deliver();
  assert.equal(open.result, "result");
  sim.runFor(7_000);
  votes.release();
  assert.equal(cluster.resultOf(commit([put(middle.key, "2"), put(high.key, "2")])), "result");
  asks.release();
  cluster.settle();
  assert.equal(read(low.key), "1");
});

test("rule X13: a prepare does not succeed if the merge of its entry ends the term", () => {
  const { sim, low, high, commit, holdLog, stepsOf, settle } = backedUpCluster();
  const [votes, sent] = [holdLog(low, "log-accepted"), stepsOf("prepare").length];
  commit([put(low.key, "1"), put(high.key, "1")]);
  assert.ok(sim.node(low.leader).damage(intentKeyOf(sim.layout.partitioner, low.scope)));
  votes.release();
  assert.equal(stepsOf("prepare")[sent]!.result, "OUTCOME_UNKNOWN");
  settle();
});
