/** A node returns with an empty disk, and clients connect as soon as it listens. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { connect } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { text } from "gramme/client";
import { startDurableRedis } from "../../support/clusters/durable-redis.ts";
import { eventually } from "../../support/eventually.ts";

const COUNTERS = ["a", "b", "c", "d", "e", "f"];

function retry<T>(request: () => Promise<T>): Promise<T> {
  return eventually("a reply", request, 60_000);
}

/** Sends the commands as soon as the port accepts them, and returns the lines of the replies. */
async function sendEarly(port: number, commands: readonly string[]): Promise<readonly string[]> {
  for (const endsAt = performance.now() + 60_000; ; await sleep(1)) {
    const socket = connect(port, "127.0.0.1");
    try {
      await once(socket, "connect");
    } catch (error) {
      if (performance.now() > endsAt) throw error;
      continue;
    }
    socket.write([...commands, "QUIT", ""].join("\r\n"));
    return (await socket.toArray()).join("").trimEnd().split("\r\n");
  }
}

test("durable: an empty node serves with the cluster's settings, or not at all", async (t) => {
  const { cluster, ports, connect: connectRedis } = await startDurableRedis(t);
  const store = await cluster.connect([0]);
  await retry(() => store.bucket("db0", text).configure({ ttlMs: 3_600_000 }));
  await store.close();
  const redis = connectRedis(0);
  const counts = new Map<string, number>();
  for (const key of COUNTERS) counts.set(key, await retry(() => redis.incr(key)));
  const eraseNode = async (): Promise<void> => {
    await cluster.kill(2);
    rmSync(cluster.directory(2), { recursive: true });
  };

  for (let round = 0; round < 3; round++) {
    await eraseNode();
    const started = cluster.start(2);
    const clients = COUNTERS.map(async (key) => {
      const [set, incr] = await sendEarly(ports[2]!, [`SET ${key}${round} v`, `INCR ${key}`]);
      await started;
      // A slow machine may refuse the commands.
      if (set === "+OK") {
        assert.ok((await retry(() => redis.pttl(`${key}${round}`))) > 0, "the key has no TTL");
      }
      if (incr?.startsWith(":") !== true) return;
      assert.ok(Number(incr.slice(1)) > counts.get(key)!, `INCR ${key} repeated ${incr}`);
      counts.set(key, Number(incr.slice(1)));
    });
    await Promise.all(clients);
  }
  for (const [key, count] of counts) {
    assert.ok(Number(await retry(() => redis.get(key))) >= count);
  }

  await eraseNode();
  await cluster.kill(0, 1);
  cluster.launch(2);
  const replies = await sendEarly(ports[2]!, ["PING", "SET alone v", "SET later v"]);
  assert.match(replies.join("\n"), /^\+PONG\n-LOADING n2 does not know the cluster's .*$/);
  const lone = await cluster.connect([2]);
  t.after(() => lone.close());
  await assert.rejects(lone.put("alone", "v", { w: 1, retries: 0 }), {
    code: "QUORUM_NOT_MET",
  });
});
