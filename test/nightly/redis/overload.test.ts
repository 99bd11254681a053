/** Tests that a pause or a burst does not make the Redis gateway report overload. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";
import { redisProgram } from "../../support/programs.ts";

const PAUSE_MS = 700;
const KEYS = Array.from({ length: 100 }, (_, index) => `k${index}`);
const benchmark = redisProgram("redis-benchmark");

const cluster = await RedisCluster.start();
after(() => cluster[Symbol.asyncDispose]());
const [client] = cluster.clients;

/** Pauses two nodes while the third has writes in flight, which lowers its adaptive limit. */
async function pauseTwoNodes(): Promise<void> {
  const paused = cluster.nodes.slice(1);
  for (const node of paused) node.kill("SIGSTOP");
  const writes = Promise.allSettled(KEYS.map((key) => client.set(`paused:${key}`, "1")));
  await sleep(PAUSE_MS);
  for (const node of paused) node.kill("SIGCONT");
  await writes;
}

test("overload: MSET and MGET of 100 keys succeed after two nodes have paused", async () => {
  await client.set("warm", "1");
  await pauseTwoNodes();
  assert.equal(await client.mset(KEYS.flatMap((key) => [key, key])), "OK");
  assert.deepEqual(await client.mget(KEYS), KEYS);
});

test(
  "overload: redis-benchmark with 50 clients gets no error after a pause",
  benchmark,
  async () => {
    await pauseTwoNodes();
    for (const pipeline of ["1", "16"]) {
      const args = ["-p", `${cluster.ports[0]}`, "-c", "50", "-P", pipeline, "-n", "1000", "-q"];
      const { stdout, stderr } = await promisify(execFile)(benchmark.path, [
        ...args,
        "-r",
        "10000",
        "-t",
        "set,get",
      ]);
      assert.doesNotMatch(stdout + stderr, /error/i);
      assert.match(stdout, /SET: .* requests per second[^]*GET: .* requests per second/);
    }
  },
);
