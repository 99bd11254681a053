/** A layout change of real nodes whose links have a round trip of 30 ms. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { GrowingCluster } from "../../support/clusters/growing-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";
import { TcpProxy } from "../../support/faults/tcp-proxy.ts";

const VALUE = "v".repeat(200);

test("slow link: a node of a Redis database is replaced while 400 keys per second are added", async (t) => {
  const [redisPort, ...listenPorts] = await freePorts(5);
  const cluster = await GrowingCluster.start(0, 4);
  t.after(() => cluster.end());
  const { addresses } = cluster;
  const peers = addresses.slice(0, 3).map((address, index) => `n${index}=${address}`);
  for (const [index, address] of addresses.entries()) {
    const proxy = await TcpProxy.start(Number(address.split(":")[1]), listenPorts[index]!);
    proxy.delayMs = 15;
    t.after(() => proxy.close());
  }
  cluster.argsOf = (index) => {
    const storage = ["--data-dir", cluster.directory(index), ...SMALL_RESERVE];
    const network = ["--listen", at(listenPorts[index]!), "--advertise", addresses[index]!];
    const members = index < 3 ? ["--peers", peers.join(",")] : ["--join", addresses[0]!];
    const gateway = index === 0 ? ["--redis", at(redisPort!)] : [];
    return ["start", "--id", `n${index}`, ...storage, ...network, ...members, ...gateway];
  };
  await Promise.all([0, 1, 2].map((index) => cluster.start(index)));
  cluster.launch(3);
  const redis = new Redis(redisPort!, "127.0.0.1");
  t.after(() => redis.disconnect());
  const keys: string[] = [];
  const insert = async (count: number): Promise<void> => {
    const added = Array.from({ length: count }, (_, index) => `key:${keys.length + index}`);
    // A busy machine may time a request out.
    await eventually("the keys are stored", () =>
      redis.mset(new Map(added.map((key) => [key, VALUE]))),
    );
    keys.push(...added);
  };
  while (keys.length < 5_000) await insert(100);

  const change = new AbortController();
  const write = async (): Promise<void> => {
    while (!change.signal.aborted) await Promise.all([insert(80), sleep(200)]);
  };
  const replaced = cluster.apply(["--replace", `n2=n3=${addresses[3]}`]);
  await Promise.all([replaced.finally(() => change.abort()), write()]);

  // The remaining quorum needs the new node.
  await cluster.running(1).stop("SIGTERM");
  for (let from = 0; from < keys.length; from += 200) {
    const values = await eventually("the keys are read", () =>
      redis.mget(keys.slice(from, from + 200)),
    );
    assert.deepEqual(new Set(values), new Set([VALUE]));
  }
});
