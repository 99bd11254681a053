/** Copies HyperLogLogs between a real Redis server and a node. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Redis } from "ioredis";
import { RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";
import { skip, startRedis } from "../../support/redis/redis-reference.ts";

test(
  "hyperloglog: a sketch keeps its count when it is copied to or from Redis",
  { skip },
  async (t) => {
    const [listen, port] = await freePorts(2);
    const flags = ["--listen", at(listen!), "--redis", at(port!), ...SMALL_RING];
    const node = await RunningProcess.start(["start", "--id", "n0", ...flags]);
    const [redis, gramme] = [new Redis(at(await startRedis(t))), new Redis(at(port!))];
    t.after(() => node.stop());
    try {
      // Redis uses its sparse encoding for all but the last size.
      for (const size of [0, 1, 700, 30_000]) {
        const elements = Array.from({ length: size }, (_, n) => `${n}`.padEnd(n % 20, "é"));
        for (const [from, to] of [
          [redis, gramme],
          [gramme, redis],
        ] as const) {
          await from.del("sketch");
          await from.pfadd("sketch", ...elements);
          await to.set("sketch", (await from.getBuffer("sketch"))!);
          assert.equal(await to.pfcount("sketch"), await from.pfcount("sketch"));
          assert.equal(await to.pfadd("sketch", ...elements), 0);
        }
      }
      await gramme.set("cut", Buffer.from("HYLL\x01".padEnd(17, "\0")));
      await assert.rejects(gramme.pfcount("cut"), /INVALIDOBJ/);
    } finally {
      redis.disconnect();
      gramme.disconnect();
    }
  },
);
