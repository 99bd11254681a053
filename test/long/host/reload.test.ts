/** Checks that the parts of a running node that derive state from a setting follow its reload. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { connect } from "#src/client/index.ts";
import { RespServer } from "#src/gateway/redis/resp-server.ts";
import { type NodeSettings, resolveSettings } from "#src/server/config/node-settings.ts";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";

const SINGLE: NodeSettings = { id: "n0", listen: "127.0.0.1:0", partitions: 16 };

async function start(t: TestContext, settings: Partial<NodeSettings> = {}): Promise<RunningNode> {
  const node = await startNode({ ...SINGLE, ...settings });
  t.after(() => node.stop());
  return node;
}

function reload(node: RunningNode, settings: Partial<NodeSettings>): void {
  node.reload(resolveSettings({ ...SINGLE, ...settings }));
}

test("reload: the connection limit applies to the native and Redis ports", async (t) => {
  const node = await start(t);
  const server = await RespServer.start(node, { listen: "127.0.0.1:0" });
  t.after(() => server.close());
  await using store = await connect([node.address]);
  using first = new RawRedisClient(server.port);
  await store.put("k", 1);
  await first.send("PING");

  reload(node, { limits: { clientConnectionsMax: 1 } });
  using second = new RawRedisClient(server.port);
  assert.match(await second.readUntilClose("PING"), /max number of clients/);
  await assert.rejects(connect([node.address]), /limit of 1 client connections/);
  assert.equal(await first.send("PING"), "+PONG\r\n");

  reload(node, {});
  await using other = await connect([node.address]);
  assert.equal(await other.get("k"), 1);
});

test("reload: the in-flight limit and the background share follow their settings", async (t) => {
  const node = await start(t);
  for (const [inFlightMax, percentMax] of [
    [8, 10],
    [10_000, 100],
  ] as const) {
    reload(node, { request: { inFlightMax }, background: { percentMax } });
    assert.equal(node.status().load.inFlightLimit, inFlightMax);
    const share = node.host.subsystems.background.share(performance.now(), "anti-entropy");
    assert.equal(share, percentMax / 100);
  }
});

test("reload: a shorter anti-entropy interval does not wait for the previous one", async (t) => {
  const peers = (await freePorts(2)).map((port, index) => ({ id: `n${index}`, address: at(port) }));
  const [node] = await Promise.all(
    peers.map(({ id, address }) => start(t, { id, listen: address, peers })),
  );
  const report = (): ReturnType<RunningNode["host"]["repair"]> =>
    node!.host.repair({ kind: "status", partition: undefined, from: 0 });
  await eventually("every partition was compared", async () => {
    assert.equal(report().verified, 16);
  });
  const reloadedAt = performance.now();
  reload(node!, { antiEntropy: { intervalMs: 1_000 } });
  await eventually("every partition was compared again", async () => {
    assert.ok(report().oldestMs! < performance.now() - reloadedAt);
  });
});

test("reload: a full node accepts writes again once its memory budget is raised", async (t) => {
  const node = await start(t);
  await using store = await connect([node.address], { requestTimeoutMs: 20_000 });
  await store.put("large", "v".repeat(8 * 1024 * 1024));
  reload(node, { maxMemory: 16 * 1024 * 1024 });
  await assert.rejects(store.put("k", 1), { code: "OUT_OF_MEMORY" });
  reload(node, { maxMemory: 64 * 1024 * 1024 });
  await store.put("k", 1);
});
