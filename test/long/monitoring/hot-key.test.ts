/** What real nodes report of transactions and updates that contend for one key. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { RequestsStatus } from "#src/core/node/reports/status.ts";
import type { TopReport } from "#src/core/node/reports/top-report.ts";
import { connect, json, type Store } from "#src/index.ts";
import { startCluster } from "../../support/clusters/api-cluster.ts";
import { gramme, grammeJson, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const CALLBACK_MS = 10;

/** Increments the keys, and returns how often the callback has run again. */
async function increment(db: Store, keys: readonly string[]): Promise<number> {
  let runs = 0;
  await db.bucket("stock", json<number>()).transaction(async (tx) => {
    runs++;
    for (const key of keys) tx.put(key, ((await tx.get(key)) ?? 0) + 1);
    await sleep(CALLBACK_MS);
  });
  return runs - 1;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0);
}

test("hot key: top, the log and the metrics show whole transactions, and no failures", async (t) => {
  const [port = 0, http = 0] = await freePorts(2);
  const flags = ["--listen", at(port), "--http", at(http), "--log-slow", "300ms", ...SMALL_RING];
  const node = await RunningProcess.start(["start", ...flags]);
  t.after(() => node.stop("SIGKILL"));
  await using db = await connect([at(port)], { requestTimeoutMs: 20_000 });
  await db.bucket("stock").put("hot", 0);

  const calls: { readonly reruns: number; readonly ms: number }[] = [];
  let isDone = false;
  const load = async (): Promise<void> => {
    while (!isDone) {
      const startedAt = performance.now();
      calls.push({ reruns: await increment(db, ["hot"]), ms: performance.now() - startedAt });
    }
  };
  // The turns run one at a time, so a transaction waits for at least 50 callbacks.
  const loading = Promise.all(Array.from({ length: 60 }, load));
  const top = ["top", "--node", at(port), "--count", "1", "--interval", "2s"];
  const [report, { stdout }] = await Promise.all([grammeJson(top), gramme(top)]).finally(() => {
    isDone = true;
    return loading;
  });

  type Top = TopReport & { readonly nodes: readonly [{ activity: Record<string, number> }] };
  const { nodes, slowRequests } = report as unknown as Top;
  const [{ activity }] = nodes;
  assert.equal(activity["failedPerSecond"], 0);
  assert.ok(activity["transactionsPerSecond"]! > 0 && activity["rerunsPerSecond"]! > 0);
  assert.ok(activity["transactionP99Ms"]! >= 512);
  const slow = slowRequests.find(({ operation }) => operation === "transaction")!;
  assert.deepEqual([slow.key, slow.spent[0]!.cause], ["hot", "contention"]);
  assert.ok(slow.spent.find(({ cause }) => cause === "callback")!.ms >= CALLBACK_MS - 1);
  assert.ok(Math.abs(sum(slow.spent.map(({ ms }) => ms)) - slow.elapsedMs) < 1);
  assert.match(stdout, / TX\/S +RERUNS\/S +TX P99 [^]*\ntransaction hot with \d+ reruns? +stock /);

  const metrics = await (await fetch(`http://${at(http)}/metrics`)).text();
  const valueOf = (name: string): number =>
    Number(
      new RegExp(`^gramme_transaction_${name}\\{bucket="stock"\\} (.*)`, "m").exec(metrics)![1],
    );
  assert.equal(valueOf("duration_seconds_count"), calls.length);
  assert.equal(valueOf("reruns_total"), sum(calls.map(({ reruns }) => reruns)));
  const share = (1_000 * valueOf("duration_seconds_sum")) / sum(calls.map(({ ms }) => ms));
  assert.ok(share > 0.8 && share < 1.01, `the node reports ${share} of the client's time`);
  assert.match(metrics, /^gramme_requests_total\{.*outcome="retried".*\} [1-9]/m);
  assert.doesNotMatch(metrics, /^gramme_requests_total\{.*outcome="CONFLICT"/m);

  // The log has only the first slow request of each bucket.
  await db.bucket("carts").transaction(async (tx) => tx.put("ada", await sleep(400, 1)));
  const line = /a transaction in bucket carts, which took \d+ ms \(.*\d+ ms callback/;
  await eventually("the log has it", async () => assert.match(node.stderr, line));
});

test("hot key: a call counts once in a cluster, and fails only without a retry", async (t) => {
  const cluster = await startCluster({ partitions: 16 });
  t.after(() => cluster.close());
  const { stores, addresses } = cluster;
  const totals = async (): Promise<number[]> => {
    const status = await grammeJson(["status", "--node", addresses[0]!]);
    const all = (status["nodes"] as { requests: RequestsStatus }[]).map((each) => each.requests);
    return [
      sum(all.flatMap(({ transactionDurations }) => transactionDurations)),
      sum(all.map(({ reruns }) => reruns)),
      sum(all.map(({ failed }) => failed)),
    ];
  };
  const stocks = stores.map((db) => db.bucket("stock", json<number>()));
  for (const stock of stocks) for (const key of ["hot", "other"]) await stock.put(key, 0);
  const before = await totals();

  // Two of the three nodes forward the requests of their stores.
  let updateRuns = 0;
  const calls = stores.flatMap((db, index) => [
    increment(db, ["hot"]),
    increment(db, ["hot", "other"]),
    stocks[index]!.update("hot", (count = 0) => (updateRuns++, count + 1)).then(() => 0),
  ]);
  const reruns = sum(await Promise.all(calls)) + updateRuns - stores.length;
  assert.ok(reruns > 0);
  const lost = stocks[0]!.transaction(
    async (tx) => {
      await tx.get("hot");
      await tx.outside(() => stocks[1]!.put("hot", 0));
      tx.put("hot", 1);
    },
    { retries: 0 },
  );
  await assert.rejects(lost, { code: "CONFLICT" });
  const growth = (await totals()).map((total, index) => total - before[index]!);
  assert.deepEqual(growth, [calls.length + 1, reruns, 1]);
});
