/** Compares the replies of three processes with those of Redis, also during restarts. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { grammeJson } from "../../support/clusters/cli.ts";
import { startDurableRedis } from "../../support/clusters/durable-redis.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";
import { skip } from "../../support/redis/redis-reference.ts";
import { fuzz, SEEDS } from "../../long/redis/differential-fuzzer.ts";

/** Under rolling restarts, a node stops or returns after this many steps. */
const RESTART_STEPS = 30;

for (const kind of ["linearizable", "dynamo"]) {
  test(
    `redis, ${kind}: three nodes reply to random commands as Redis does`,
    { skip },
    async (t) => {
      await using cluster = await RedisCluster.start();
      await cluster.setBucket(`db0 --kind ${kind}`);
      await fuzz(t, cluster.ports[0]!, { protocol: 2, rounds: SEEDS / 50 });
    },
  );

  test(`redis, ${kind}: nodes reply as Redis does during rolling restarts`, { skip }, async (t) => {
    // With late hints, a node that returns coordinates commands while its rows are stale.
    const { cluster, ports } = await startDurableRedis(t, ["--set", "hints.deliveryDelayMs=5000"]);
    await grammeJson(["bucket", "set", "db0", "--kind", kind, "--node", cluster.addresses[0]!]);
    let steps = 0;
    let stopped: Promise<number | null> | undefined;
    await fuzz(t, ports[0]!, { protocol: 2, rounds: SEEDS / 100 }, async (comparison) => {
      if (++steps % RESTART_STEPS !== 0) return;
      const index = Math.floor((steps - 1) / RESTART_STEPS / 2) % ports.length;
      const useNode = (next: number): void => {
        comparison.ours[Symbol.dispose]();
        const client = (comparison.ours = new RawRedisClient(ports[next]!));
        t.after(() => client[Symbol.dispose]());
      };
      if (stopped === undefined) {
        useNode((index + 1) % ports.length);
        // The commands go on while the node stops, because a graceful stop must fail none of them.
        stopped = cluster.stop(index);
      } else {
        assert.equal(await stopped, 0);
        stopped = undefined;
        await cluster.start(index);
        useNode(index);
      }
    });
    await stopped;
  });
}
