/** Tests two regions of real processes, with 80 ms between them, through a cut of their link. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../../support/eventually.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { TwoRegions } from "../../support/clusters/two-regions.ts";

const ROUND_TRIP_MS = 80;
const CUT_MS = 60_000;
const CATCH_UP_MS = 10_000;
/** The pause of each of the six clients between two rounds of three writes. */
const PAUSE_MS = 50;
const COUNTERS = Array.from({ length: 8 }, (_, index) => `count:${index}`);
const SILENT_COORDINATOR = /^-OUTCOME_UNKNOWN .* to replica (\S+), but it has stopped responding/;
/** This is half of the time after which a coordinator is silent. */
const STARVED_MS = 200;

test("two regions: local requests survive a cut link, and the regions catch up", async (t) => {
  using cluster = await TwoRegions.start(ROUND_TRIP_MS);
  const clients = cluster.nodes.map(({ redisPort }) => new RawRedisClient(redisPort));
  t.after(() => clients.forEach((client) => client[Symbol.dispose]()));
  const setLevel = (client: RawRedisClient, level: string): Promise<string> =>
    client.send(`GRAMME.OPTIONS r ${level} w ${level} timeoutMs 5000`);
  const lags = async (): Promise<number[]> =>
    (await cluster.statuses()).map(({ id, regionLag }) => {
      assert.deepEqual(
        regionLag.map(({ region }) => region),
        [id.startsWith("eu") ? "us" : "eu"],
      );
      return regionLag[0]!.lagMs;
    });

  await setLevel(clients[0]!, "each-quorum");
  assert.ok((await medianMs(clients[0]!, "SET probe 1", 5)) >= ROUND_TRIP_MS - 2);
  for (const client of clients) await setLevel(client, "local-quorum");
  assert.equal(await clients[5]!.send("GET probe"), "$1\r\n1\r\n");
  for (const command of ["SET probe 2", "GET probe", "INCR hits", "SADD tags a", "DEL probe"]) {
    for (const client of [clients[0]!, clients[5]!]) {
      // A busy machine can slow one series, but a wait for the other region would slow all.
      await eventually(`${command} within half a round trip`, async () => {
        assert.ok((await medianMs(client, command, 11)) < ROUND_TRIP_MS / 2);
      });
    }
  }

  const members: string[] = [];
  const failures: string[] = [];
  const unknownIncrements: string[] = [];
  let isWriting = true;
  const writers = clients.map(async (client, index) => {
    for (let round = 0; isWriting; round++) {
      const counter = COUNTERS[members.length % COUNTERS.length]!;
      const name = `${index}.${round}`;
      members.push(name);
      const [set, add] = [`SET ${name} v`, `SADD all ${name}`];
      const replies = await write(cluster, client, set, `INCR ${counter}`, add);
      if (!/^(\+OK|starved) (:\d+|starved) (:1|starved)$/.test(replies)) failures.push(replies);
      if (replies.includes(" starved ")) unknownIncrements.push(counter);
      for (let again = replies; again.includes("starved");) {
        again = await write(cluster, client, set, add);
      }
      // Database 0 has one coordinator in each region, but a sharded bucket has them on all nodes.
      const spread = await write(cluster, client, "GRAMME.BUCKET default", set, "SELECT 0");
      if (!/^\+OK (\+OK|starved) \+OK$/.test(spread)) failures.push(spread);
      await sleep(PAUSE_MS);
    }
  });
  await sleep(1_000);
  cluster.cut();
  await sleep(CUT_MS);
  const cutLags = await lags();
  const rejections = await Promise.all(
    cluster.nodes.slice(0, 3).map(async ({ redisPort }) => {
      using strict = new RawRedisClient(redisPort);
      await setLevel(strict, "each-quorum");
      return await strict.send("SET probe 3");
    }),
  );
  using scanner = new RawRedisClient(cluster.nodes[3]!.redisPort);
  await setLevel(scanner, "local-quorum");
  assert.equal(await scanner.send("KEYS tag*"), "*1\r\n$4\r\ntags\r\n");
  assert.equal(await scanner.send(`EVAL "return redis.call('INCR', KEYS[1])" 1 runs`), ":1\r\n");
  const popped = scanner.send("BLPOP jobs 5");
  using producer = new RawRedisClient(cluster.nodes[4]!.redisPort);
  await setLevel(producer, "local-quorum");
  await producer.send("RPUSH jobs first");
  assert.match(await popped, /first/);
  cluster.heal();
  const healedAt = performance.now();
  // The writes continue while the regions reconnect and exchange their suspicions.
  await sleep(3_000);
  isWriting = false;
  await Promise.all(writers);
  assert.deepEqual(failures, []);
  for (const each of rejections) assert.match(each, /^-.*too few nodes are reachable/);
  assert.ok(Math.min(...cutLags) > CUT_MS - 5_000, `lags during the cut: ${cutLags.join()}`);

  const reads = [...COUNTERS.map((counter) => `GET ${counter}`), "SCARD all"];
  // A local read cannot repair its region from the other one.
  await eventually("exact counters and sets in both regions", async () => {
    const replies = await clients[0]!.send(...reads);
    for (const client of clients) assert.equal(await client.send(...reads), replies);
    const counts = replies.match(/(?<=^:?)\d+/gm)!.map(Number);
    assert.equal(counts.pop(), members.length);
    for (const [at, counter] of COUNTERS.entries()) {
      const missing = Math.ceil((members.length - at) / COUNTERS.length) - counts[at]!;
      const unknown = unknownIncrements.filter((each) => each === counter).length;
      assert.ok(missing >= 0 && missing <= unknown, `${counter} lacks ${missing} increments`);
    }
  });
  const elapsedMs = Math.round(performance.now() - healedAt);
  t.diagnostic(`${3 * members.length} writes; exact ${elapsedMs} ms after healing`);
  t.diagnostic(`${unknownIncrements.length} increments had a starved coordinator`);
  assert.ok(elapsedMs < CATCH_UP_MS, `the regions caught up after ${elapsedMs} ms`);
  await eventually("a lag of about zero", async () => {
    assert.ok(Math.max(...(await lags())) < 1_000);
  });
  for (const client of [clients[0]!, clients[5]!]) {
    const stored = (await client.send("SMEMBERS all")).match(/^\d\.\d+/gm);
    assert.deepEqual(stored?.toSorted(), members.toSorted());
    for (let from = 0; from < members.length; from += 500) {
      const keys = members.slice(from, from + 500);
      assert.equal(await client.send(`EXISTS ${keys.join(" ")}`), `:${keys.length}\r\n`);
    }
  }
});

/**
 * Sends commands whose replies have one line, and returns those with spaces between them.
 *
 * Six nodes that catch up on two cores can starve each other, and a write whose coordinator is
 * silent has an unknown outcome. Its reply becomes `starved`, but only if the kernel confirms that
 * the coordinator has waited for a core. A node that is silent for another reason fails the test.
 */
async function write(
  cluster: TwoRegions,
  client: RawRedisClient,
  ...commands: readonly string[]
): Promise<string> {
  const before = cluster.coreWaitsMs();
  const replies = (await client.send(...commands)).trimEnd().split("\r\n");
  for (const [at, reply] of replies.entries()) {
    const node = cluster.nodes.find(({ id }) => id === SILENT_COORDINATOR.exec(reply)?.[1]);
    if (node === undefined) continue;
    // The kernel counts a wait only when it has ended.
    using probe = new RawRedisClient(node.redisPort);
    await probe.send("PING");
    const waitMs = cluster.coreWaitsMs().get(node.id)! - before.get(node.id)!;
    if (waitMs >= STARVED_MS) replies[at] = "starved";
  }
  return replies.join(" ");
}

async function medianMs(client: RawRedisClient, command: string, times: number): Promise<number> {
  const samples: number[] = [];
  while (samples.length < times) {
    const startedAt = performance.now();
    assert.doesNotMatch(await client.send(command), /^-/);
    samples.push(performance.now() - startedAt);
  }
  return samples.toSorted((one, other) => one - other)[times >> 1]!;
}
