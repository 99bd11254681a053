/** Tests that consumer groups deliver every entry across a network partition and a killed node. */
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { Redis } from "ioredis";
import { ConsumerGroup } from "#src/core/commands/streams/consumer-group.ts";
import { RespServer } from "#src/gateway/redis/resp-server.ts";
import { eventually } from "../../support/eventually.ts";
import { LocalCluster, until } from "../../support/clusters/local-cluster.ts";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";

type Entry = [id: string, fields: [string, string]];

function call(client: Redis, line: string): Promise<unknown> {
  const [name, ...args] = line.split(" ");
  return client.call(name!, args);
}

async function read(client: Redis, line: string): Promise<Entry[]> {
  const reply = (await call(client, `XREADGROUP GROUP ${line}`)) as [[string, Entry[]]] | null;
  return reply?.[0][1] ?? [];
}

function valuesOf(entries: unknown): string[] {
  return (entries as Entry[]).map(([, fields]) => fields[1]);
}

/** Reads and acknowledges entries until the group has no more, and returns their values. */
async function drain(client: Redis, key: string, count = 1): Promise<string[]> {
  const values: string[] = [];
  for (;;) {
    const entries = await read(client, `g drainer COUNT ${count} STREAMS ${key} >`);
    if (entries.length === 0) return values.sort();
    values.push(...valuesOf(entries));
    await client.xack(key, "g", ...entries.map(([id]) => id));
  }
}

async function coordinatorOf(client: Redis, key: string): Promise<unknown> {
  await client.xdel(key, "0-1");
  const receipt = (await client.call("GRAMME.RECEIPT")) as unknown[];
  return receipt[receipt.indexOf("coordinator") + 1];
}

describe("streams: after a network partition", async () => {
  const cluster = await LocalCluster.start({ proxied: true, settings: { partitions: 16 } });
  const servers = await Promise.all(
    cluster.nodes.map((node) => RespServer.start(node, { listen: "127.0.0.1:0" })),
  );
  await servers[0]!.catalogue.change("db0", { kind: "dynamo" });
  const [left, right] = servers.slice(0, 2).map(({ port }) => new Redis(port)) as [Redis, Redis];
  after(async () => {
    for (const client of [left, right]) client.disconnect();
    for (const server of servers) await server.close();
    await cluster.stop();
  });
  const onBoth = async (line: string) => Promise.all([call(left, line), call(right, line)]);
  const add = async (client: Redis, key: string, ...entries: readonly string[]) => {
    await Promise.all(
      entries.map((entry) => call(client, `XADD ${key} ${entry.replace("=", " f ")}`)),
    );
  };
  const many = (side: string) => Array.from({ length: 100 }, (_, at) => `${side}${at}`);

  await onBoth("GRAMME.OPTIONS r all w all");
  for (const key of ["behind", "same", "taken", "shared", "busy", "apart", "split"]) {
    await call(left, `XGROUP CREATE ${key} g $ MKSTREAM`);
  }
  await add(left, "shared", "1-0=old");
  for (const proxy of cluster.proxies) proxy.goDead();
  for (const proxy of cluster.proxies) proxy.cut();
  await until("the nodes are isolated", () => {
    return cluster.nodes.every((node) =>
      node.status().peers.every(({ state }) => state !== "connected"),
    );
  });
  await onBoth("GRAMME.OPTIONS r one w one");

  await add(left, "behind", "10-0=left");
  await drain(left, "behind");
  await add(right, "behind", "5-0=early", "20-0=late");
  await add(left, "apart", "2-0=pending", "4-0=pending");
  await read(left, "g c STREAMS apart >");
  await add(right, "apart", "1-0=first", "3-0=second");
  for (const [client, side] of [
    [left, "left"],
    [right, "right"],
  ] as const) {
    await add(client, "same", `1-0=${side}`);
    await add(client, "taken", `1-0=${side}`);
    await read(client, `g ${side} STREAMS taken >`);
    await read(client, `g ${side} STREAMS shared >`);
    await add(client, "split", `${side === "left" ? 1 : 2}-0=${side}`);
    await drain(client, "split");
    await add(client, "created", `${side === "left" ? 9 : 2}-0=${side}`);
    await call(client, "XGROUP CREATE created g 0");
  }
  await drain(left, "created");
  await Promise.all([add(left, "busy", ...many("*=left")), add(right, "busy", ...many("*=right"))]);
  const early = [
    ...(await drain(left, "busy", 30)),
    ...valuesOf(await read(right, "g c NOACK COUNT 10 STREAMS busy >")),
  ];

  for (const proxy of cluster.proxies) proxy.revive();
  await cluster.connected();
  await onBoth("GRAMME.OPTIONS r all w all");
  await eventually("the partition has healed", () => onBoth("XLEN busy"));

  test("a group gets the entries behind its position, and counts them in its lag", async () => {
    assert.deepEqual(valuesOf(await left.xrange("behind", "-", "+")), ["early", "left", "late"]);
    assert.equal(((await call(left, "XINFO GROUPS behind")) as unknown[][])[0]!.at(-1), 2);
    assert.deepEqual(await drain(left, "behind"), ["early", "late"]);
  });

  test("late entries are delivered without reading the pending entries between them", async (t) => {
    const pending = t.mock.method(ConsumerGroup.prototype, "pending");
    assert.deepEqual(valuesOf(await read(left, "g c STREAMS apart >")), ["first", "second"]);
    // Any earlier calls belong to a run whose write was refused.
    const ranges = pending.mock.calls.slice(-2).map(({ arguments: [from, to] }) => [from, to]);
    const singleIds = [1n << 64n, 3n << 64n].map((id) => [id, id]);
    assert.deepEqual(ranges, singleIds);
  });

  test("two entries with one ID are read together, and delivered one after the other", async () => {
    assert.equal((await right.xrange("same", "-", "+", "COUNT", 1)).length, 2);
    const first = valuesOf(await read(left, "g c STREAMS same >"));
    assert.deepEqual([first.length, await read(right, "g d STREAMS same >")], [1, []]);
    await left.xack("same", "g", "1-0");
    assert.deepEqual([...first, ...(await drain(right, "same"))].sort(), ["left", "right"]);
  });

  test("an acknowledgment that names two pending entries loses neither", async () => {
    assert.equal(await left.xack("taken", "g", "1-0"), 1);
    assert.deepEqual(await drain(right, "taken"), ["left", "right"]);
  });

  test("an entry that both sides delivered is pending twice, until it is claimed", async () => {
    assert.deepEqual(await left.xpending("shared", "g"), [
      2,
      "1-0",
      "1-0",
      [
        ["left", "1"],
        ["right", "1"],
      ],
    ]);
    assert.deepEqual(await call(left, "XAUTOCLAIM shared g c 0 - JUSTID"), ["0-0", ["1-0"], []]);
    assert.deepEqual(await right.xpending("shared", "g"), [1, "1-0", "1-0", [["c", "1"]]]);
  });

  test("a group that both sides created gets the earlier entries of both", async () => {
    assert.ok((await drain(left, "created")).includes("right"));
  });

  test("generated IDs differ, and each entry of a long stream is delivered once", async () => {
    assert.equal(new Set((await left.xrange("busy", "-", "+")).map(([id]) => id)).size, 200);
    const delivered = [...early, ...(await drain(right, "busy", 7))];
    assert.deepEqual(delivered.sort(), [...many("left"), ...many("right")].sort());
  });

  test("the lag of a group that both sides have read stays exact", async () => {
    const lag = async () => ((await call(left, "XINFO GROUPS split")) as unknown[][])[0]!.at(-1);
    assert.equal(await lag(), 0);
    await add(left, "split", "5-0=next", "6-0=last");
    await read(left, "g c COUNT 1 STREAMS split >");
    assert.equal(await lag(), 1);
  });
});

test("streams: a group processes every entry although its coordinator is killed", async () => {
  await using cluster = await RedisCluster.start();
  await call(cluster.clients[0], "XGROUP CREATE jobs g $ MKSTREAM");
  const victim = Number(String(await coordinatorOf(cluster.clients[0], "jobs")).slice(1));
  const [producer, survivor] = [1, 2].map((step) => cluster.connect((victim + step) % 3)) as [
    Redis,
    Redis,
  ];
  const processed = new Set<string>();
  let isDone = false;
  const finish = (client: Redis, entries: readonly Entry[]): unknown => {
    for (const value of valuesOf(entries)) processed.add(value);
    return entries.length > 0 && client.xack("jobs", "g", ...entries.map(([id]) => id));
  };
  const consume = async (node: number): Promise<void> => {
    const client = cluster.connect(node);
    while (!isDone) {
      await finish(client, await read(client, `g c${node} COUNT 3 BLOCK 500 STREAMS jobs >`));
    }
  };

  // This consumer dies with its node, before it has processed its entry.
  await call(producer, "XADD jobs * job abandoned");
  await read(cluster.clients[victim]!, "g doomed STREAMS jobs >");
  const consumers = [1, 2].map((step) => consume((victim + step) % 3));
  const acknowledged = ["abandoned"];
  let killed: Promise<void> | undefined;
  for (let job = 0; acknowledged.length < 120; job++) {
    const added = call(producer, `XADD jobs * job ${job}`);
    if (job === 60) killed = cluster.kill(victim);
    await added;
    acknowledged.push(`${job}`);
  }
  await killed;
  assert.equal(await producer.xlen("jobs"), acknowledged.length);
  await eventually("every entry is processed", async () => {
    const [, claimed] = (await call(survivor, "XAUTOCLAIM jobs g rescuer 200 -")) as [
      string,
      Entry[],
    ];
    await finish(survivor, claimed);
    assert.deepEqual(
      acknowledged.filter((job) => !processed.has(job)),
      [],
    );
    assert.equal((await survivor.xpending("jobs", "g"))[0], 0);
  }).finally(() => (isDone = true));
  await Promise.all(consumers);
});
