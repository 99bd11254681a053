/**
 * Injects faults into real nodes, and requires that every surface gives the same verdict, and that
 * the verdict and `safe-to-stop` predict what clients get.
 */
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { test } from "node:test";
import { text } from "gramme/client";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import { Admin } from "#src/gateway/grpc/generated/gramme/v1/admin_pb.ts";
import { gramme } from "../../support/clusters/cli.ts";
import { DurableCluster } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { skipReason } from "../../support/faults/small-disks.ts";
import { FRAGILE_KEY, TroubledCluster } from "../../support/clusters/troubled-cluster.ts";

const skip = skipReason();
const EXIT_CODES = { healthy: 0, degraded: 8, unavailable: 3 };

function cli(cluster: TroubledCluster, ...args: string[]): ReturnType<typeof gramme> {
  return gramme([...args, "--node", cluster.nodes.addresses[0]!, "--timeout", "2000"]);
}

async function statusOf(cluster: TroubledCluster, path: string, index = 0): Promise<number> {
  return (await fetch(`http://${cluster.http[index]}/${path}`)).status;
}

/** Omits what changes between two queries, and the notices, which come and go. */
function summaryOf(view: ClusterView): object {
  const { verdict, epoch, quorum, unavailablePartitions, linksDown, regions, change } = view;
  const problems = view.problems.filter(({ level }) => level !== "notice");
  const nodes = view.nodes.map(({ id, address, state }) => [id, address, state]);
  return {
    verdict,
    problems,
    epoch,
    quorum,
    unavailablePartitions,
    linksDown,
    regions,
    change,
    nodes,
  };
}

/** Waits until the CLI, HTTP, gRPC and the metrics all report this level and these problems. */
function expectVerdict(
  cluster: TroubledCluster,
  level: ClusterView["verdict"]["level"],
  ...ids: readonly string[]
): Promise<ClusterView> {
  const admin = createClient(Admin, createGrpcTransport({ baseUrl: `http://${cluster.grpc[0]}` }));
  return eventually(`the verdict ${level}`, async () => {
    const view = await cluster.view();
    assert.equal(view.verdict.level, level, JSON.stringify(view.problems));
    const found = view.problems.map(({ id }) => id);
    for (const id of ids) assert.ok(found.includes(id), `${id} is not in ${found.join()}`);
    const metrics = await (await fetch(`http://${cluster.http[0]}/metrics`)).text();
    assert.ok(metrics.includes(`gramme_health{level="${level}"} 1`));
    for (const id of ids) {
      assert.match(metrics, new RegExp(`gramme_problems{code="${id.split(" ")[0]}"} [1-9]`));
    }
    const described = await admin.describeCluster({});
    assert.equal(described.level, level);
    assert.deepEqual(summaryOf(described.cluster as unknown as ClusterView), summaryOf(view));
    const { code, stdout } = await cli(cluster, "status", "--check", "--json");
    assert.deepEqual(
      summaryOf((JSON.parse(stdout) as { cluster: ClusterView }).cluster),
      summaryOf(view),
    );
    assert.equal(code, EXIT_CODES[level]);
    return view;
  });
}

/** Requires the same answer from the CLI and from HTTP. */
async function isSafeToStop(cluster: TroubledCluster, index: number): Promise<boolean> {
  const { code } = await cli(cluster, "safe-to-stop", `n${index}`);
  assert.equal(await statusOf(cluster, "v1/safe-to-stop", index), code === 0 ? 200 : 503);
  return code === 0;
}

async function expectLogged(cluster: TroubledCluster, kind: string, code: string): Promise<void> {
  const count = (): number =>
    cluster.nodes.running(0).entries.filter((each) => each.kind === kind && each["code"] === code)
      .length;
  await eventually(`${kind} ${code}`, async () => assert.ok(count() > 0));
  assert.equal(count(), 1);
}

test("health: full disks", { skip }, async () => {
  await using cluster = await TroubledCluster.start();
  await expectVerdict(cluster, "healthy");
  assert.ok(await isSafeToStop(cluster, 0));

  cluster.fillDisk(2);
  await expectVerdict(cluster, "degraded", "disk-full n2");
  assert.deepEqual(await cluster.probe(), []);
  assert.deepEqual(
    [await statusOf(cluster, "readyz"), await statusOf(cluster, "readyz", 2)],
    [200, 503],
  );
  assert.deepEqual([await isSafeToStop(cluster, 0), await isSafeToStop(cluster, 2)], [false, true]);
  await expectLogged(cluster, "problem-started", "disk-full");

  for (const index of [0, 1]) cluster.fillDisk(index);
  const { nodes } = await expectVerdict(
    cluster,
    "unavailable",
    "writes-blocked",
    "disk-full n0",
    "disk-full n1",
  );
  assert.deepEqual(
    nodes.map(({ stats }) => stats?.disk?.freeBytes),
    [0, 0, 0],
  );
  assert.deepEqual(await cluster.probe(), ["locks put DISK_FULL", "plain put DISK_FULL"]);
  assert.equal(await isSafeToStop(cluster, 0), false);
  assert.equal(await statusOf(cluster, "readyz"), 200, "a load balancer can still send deletes");
  assert.equal((await cli(cluster, "delete", "-b", "plain", "key 0")).code, 0);
  await expectLogged(cluster, "problem-started", "writes-blocked");

  for (const index of [0, 1, 2]) cluster.freeDisk(index);
  await expectVerdict(cluster, "healthy");
  assert.deepEqual(await cluster.probe(), []);
  await expectLogged(cluster, "problem-ended", "writes-blocked");
});

test("health: a dead node, alone and with a full disk", { skip }, async () => {
  await using cluster = await TroubledCluster.start();
  await cluster.nodes.kill(2);
  assert.deepEqual(await cluster.probe(), []);
  const { repair } = await expectVerdict(cluster, "degraded", "node-down n2", "hints-waiting n2");
  assert.ok(repair.verified <= repair.pairs / 3 && repair.verifiedMs.every((ms) => ms === null));
  assert.equal(await isSafeToStop(cluster, 0), false);
  assert.match(
    (await cli(cluster, "status")).stdout,
    /node-down +n2 is down.*\n.*100 %.*Start the/,
  );
  await cluster.nodes.start(2);
  await expectVerdict(cluster, "healthy");

  await cluster.nodes.kill(2);
  cluster.fillDisk(1);
  await expectVerdict(cluster, "unavailable", "writes-blocked");
  assert.deepEqual(await cluster.probe(), ["locks put DISK_FULL", "plain put DISK_FULL"]);
});

test("health: two lost disks make linearizable keys wait for an operator", { skip }, async () => {
  await using cluster = await TroubledCluster.start();
  await cluster.loseDisks(1, 2);
  const { problems } = await expectVerdict(cluster, "unavailable", "logs-lost");
  assert.match(problems[0]!.nextStep, /gramme log-recovery force/);
  const failures = await cluster.probe();
  assert.ok(
    failures.length > 0 && failures.every((each) => each.startsWith("locks")),
    failures.join(),
  );
  assert.equal(await isSafeToStop(cluster, 0), false);
  assert.equal((await cli(cluster, "log-recovery", "force", "--yes")).code, 0);
  await expectVerdict(cluster, "healthy");
  assert.deepEqual(await cluster.probe(), []);
});

test("health: a key that is damaged on all replicas", { skip }, async () => {
  await using cluster = await TroubledCluster.start();
  await cluster.damageKey();
  await expectVerdict(cluster, "unavailable", "keys-damaged", "rows-damaged n1");
  assert.deepEqual((await cluster.nodes.status(0)).damagedKeys, [`plain/${FRAGILE_KEY}`]);
  const read = await cli(cluster, "get", "-b", "plain", FRAGILE_KEY);
  assert.match(read.stderr, /DAMAGED.*damaged on the disk of .*--discard-damaged/);
  const located = await cli(cluster, "locate", "-b", "plain", FRAGILE_KEY);
  assert.equal(located.stdout.match(/ damaged; /g)?.length, 3, located.stdout);
  const repaired = await cli(cluster, "repair", "--discard-damaged");
  assert.match(repaired.stderr, /discarded 1 key/);
  assert.equal(repaired.code, 0, repaired.stderr);
  const written = await cli(cluster, "put", "-b", "plain", FRAGILE_KEY, "again");
  assert.equal(written.code, 0, written.stderr);
  await expectVerdict(cluster, "healthy");
});

test("health: a node that restarts with too little memory is not ready, and fails no write", async () => {
  const [http = ""] = (await freePorts(1)).map(at);
  const cluster = await DurableCluster.start({
    ownArgs: (index) => (index === 2 ? ["--http", http] : []),
    dirOf: () => undefined,
  });
  try {
    await using store = await cluster.connect();
    const bucket = store.bucket("large", text);
    const value = "x".repeat(500_000);
    for (let key = 0; key < 14; key++) await bucket.put(`${key}`, value, { timeoutMs: 10_000 });
    assert.equal(await cluster.stop(2), 0);
    await cluster.start(2, ["--max-memory", "16MiB"]);
    const ready = await fetch(`http://${http}/readyz`);
    assert.equal(ready.status, 503);
    assert.match(await ready.text(), /--max-memory/);
    await using direct = await cluster.connect([2]);
    for (let key = 0; key < 20; key++) await direct.put(`${key}`, "v", { timeoutMs: 10_000 });
    const { stdout } = await gramme(["safe-to-stop", "n1", "--node", cluster.addresses[0]!]);
    assert.match(stdout, /not safe[^]*n2 is out of memory/);
  } finally {
    await cluster.end();
  }
});
