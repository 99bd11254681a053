/** Tests linearizable buckets through an embedded member, a remote client and the CLI. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { GrammeError, json, open } from "gramme";
import type { LinearizableBucket, Store } from "gramme";
import { gramme } from "../../support/clusters/cli.ts";
import type { Cluster } from "../../support/clusters/api-cluster.ts";
import { startCluster } from "../../support/clusters/api-cluster.ts";

interface Job {
  readonly owner: string;
  readonly count: number;
}

let cluster: Cluster;
let client: Store;

before(async () => {
  cluster = await startCluster();
  client = await open({ cluster: cluster.addresses });
});
after(async () => {
  await client.close();
  await cluster.close();
});

function jobsOf(store: Store): LinearizableBucket<Job> {
  return store.bucket("jobs", json<Job>());
}

async function conflictOf(attempt: Promise<unknown>): Promise<GrammeError> {
  const error: unknown = await attempt.then(
    () => assert.fail("expected a conflict"),
    (reason: unknown) => reason,
  );
  assert.ok(GrammeError.is(error, "CONFLICT"), String(error));
  return error;
}

test("linearizable: one concurrent create wins, and a conflict reports the winning version", async () => {
  const stores = [client, ...cluster.stores];
  const puts = stores.map((store, count) =>
    jobsOf(store).put("first", { owner: `s${count}`, count }, { ifAbsent: true }),
  );
  const ended = await Promise.allSettled(puts);
  assert.equal(ended.filter(({ status }) => status === "fulfilled").length, 1);
  const { value, version } = await jobsOf(client).getVersioned("first");
  assert.equal(ended[value!.count]!.status, "fulfilled");
  const late = await conflictOf(jobsOf(client).put("first", value!, { ifAbsent: true }));
  assert.deepEqual([late.version, late.retryable], [version, false]);
});

test("linearizable: a version is valid for only one change", async () => {
  const jobs = jobsOf(client);
  const { version } = await jobs.put("second", { owner: "a", count: 1 });
  const next = await jobs.put("second", { owner: "b", count: 2 }, { ifVersion: version });
  const conflict = await conflictOf(
    jobs.put("second", { owner: "c", count: 3 }, { ifVersion: version }),
  );
  assert.equal(conflict.version, next.version);
  await conflictOf(jobs.delete("second", { ifVersion: version }));
  assert.equal(await jobs.delete("second", { ifVersion: next.version }), true);
  assert.equal(await jobs.get("second"), undefined);
  assert.equal(await jobs.delete("second"), false);
});

test("linearizable: updates from several stores are serialized", async () => {
  const stores = [client, ...cluster.stores];
  const add = (job: Job | undefined): Job => ({ owner: "all", count: (job?.count ?? 0) + 1 });
  const updates = stores.flatMap((store) =>
    [1, 2, 3, 4, 5].map(() => jobsOf(store).update("sum", add)),
  );
  await Promise.all(updates);
  assert.equal((await jobsOf(client).get("sum"))?.count, updates.length);
});

test("linearizable: unsupported options are rejected", async () => {
  const jobs = jobsOf(client);
  const job = { owner: "a", count: 1 };
  await jobs.put("third", job);
  for (const options of [{ w: 1 }, { session: true }]) {
    await assert.rejects(jobs.put("third", job, options as never), { code: "KIND_MISMATCH" });
  }
  await assert.rejects(jobs.put("third", job, { ifVersion: "abc" }), { code: "INVALID_ARGUMENT" });
  const { context } = await jobs.put("third", job);
  await assert.rejects(jobs.put("third", job, { context } as never), { code: "KIND_MISMATCH" });
});

test("linearizable: the CLI supports conditional puts and deletes", async () => {
  const at = ["--node", cluster.addresses[0]!, "-b", "locks"];
  const won = await gramme(["put", "lock", "alice", "--if-absent", ...at]);
  assert.equal(won.code, 0, won.stderr);
  const lost = await gramme(["put", "lock", "bob", "--if-absent", ...at]);
  assert.equal(lost.code, 7, lost.stderr);
  assert.match(lost.stderr, /CONFLICT/);
  const result = await gramme(["get", "lock", "--json", ...at]);
  const { value, version } = JSON.parse(result.stdout) as { value: string; version: string };
  assert.equal(value, "alice");
  assert.equal((await gramme(["put", "lock", "bob", "--if-version", version, ...at])).code, 0);
  assert.equal((await gramme(["delete", "lock", "--if-version", version, ...at])).code, 7);
});

test("linearizable: one of several conditional puts of the CLI wins", async () => {
  const at = [
    "--node",
    cluster.addresses[0]!,
    "--bucket",
    "bookings",
    "--timeout",
    "9000",
    "--json",
  ];
  const compare = async (...args: string[]): Promise<unknown> =>
    (await gramme(["put", "4a", ...args, ...at])).code;
  assert.equal(await compare("0", "--if-absent"), 0);
  const { version } = await client.bucket("bookings").getVersioned("4a");
  const codes = await Promise.all(
    ["1", "2"].map((value) => compare(value, "--if-version", version)),
  );
  assert.deepEqual(new Set(codes), new Set([0, 7]));
  assert.equal(await client.bucket("bookings", json()).get("4a"), codes.indexOf(0) + 1);
  assert.equal(await compare("3", "--if-absent"), 7);
});

test("linearizable: a lease from the CLI expires and has a fencing token", async () => {
  const at = ["-b", "leases", "--json", "--node", cluster.addresses[0]!];
  const tokenOf = async (args: readonly string[]): Promise<number> => {
    const { code, stdout, stderr } = await gramme([...args, ...at]);
    assert.equal(code, 0, stderr);
    return (JSON.parse(stdout) as { fencingToken: number }).fencingToken;
  };
  const first = await tokenOf(["put", "job", "1", "--if-absent", "--ttl", "1ms"]);
  const second = await tokenOf(["put", "job", "2", "--if-absent", "--ttl", "1h"]);
  assert.ok(first > 0 && second > first);
  const read = await tokenOf(["get", "job"]);
  const leases = client.bucket("leases", json<number>());
  const { fencingToken, version } = await leases.getVersioned("job");
  assert.ok(read >= second && fencingToken! >= read);
  assert.ok((await leases.put("job", 3, { ifVersion: version })).fencingToken > fencingToken!);
  assert.equal((await leases.getVersioned("nobody")).fencingToken, undefined);
});

test("linearizable: a node that lost its disk votes again after recovery", async () => {
  const locks = client.bucket("locks", json<string>());
  await locks.put("kept", "a");
  const peers = cluster.addresses.map((address, index) => ({ id: `n${index + 1}`, address }));
  await cluster.stores[2]!.close();
  const listen = cluster.addresses[2]!;
  await using again = await open({ node: { id: "n3", listen, peers }, connectTimeoutMs: 10_000 });
  const hasLearned = async (): Promise<boolean> => {
    const [status] = await again.status();
    return status!.condition.recoveringLogs.length === 0;
  };
  while (!(await hasLearned())) await setTimeout(20);
  // Only two of three nodes remain, so the recovered node must vote.
  await cluster.stores[1]!.close();
  const left = again.bucket("locks", json<string>());
  assert.equal(await left.get("kept"), "a");
  await left.put("kept", "b");
  assert.equal(await left.get("kept"), "b");
});
