/** Runs two unmodified socket.io servers with the Redis adapter, on different nodes of three. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";
import { createAdapter } from "@socket.io/redis-adapter";
import { Server } from "socket.io";
import { io, type Socket } from "socket.io-client";
import { eventually } from "../../support/eventually.ts";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";

interface Site {
  readonly server: Server;
  readonly client: Socket;
  readonly received: string[];
}

/** Starts a server on a node, with one client that is in the room `room<node>`. */
async function startSite(t: TestContext, cluster: RedisCluster, node: number): Promise<Site> {
  const subscriber = cluster.connect(node);
  const http = createServer().listen(0, "127.0.0.1");
  await once(http, "listening");
  const server = new Server(http, { adapter: createAdapter(cluster.connect(node), subscriber) });
  server.on("connection", (socket) => void socket.join(`room${node}`));
  // The reply follows those of the adapter's subscriptions.
  await subscriber.subscribe("ready");
  const client = io(`ws://127.0.0.1:${(http.address() as AddressInfo).port}`, {
    transports: ["websocket"],
  });
  t.after(() => {
    client.close();
    server.engine.close();
    http.close();
  });
  const received: string[] = [];
  client.on("news", (text: string) => received.push(text));
  await new Promise<void>((resolve) => client.once("connect", resolve));
  return { server, client, received };
}

async function exchange(sites: readonly Site[]): Promise<void> {
  const ids = sites.map(({ client }) => client.id!);
  for (const [at, { server }] of sites.entries()) {
    const other = 1 - at;
    const all = await server.fetchSockets();
    assert.deepEqual(new Set(all.map(({ id }) => id)), new Set(ids));
    const inRoom = await server.in(`room${other}`).fetchSockets();
    assert.deepEqual(
      inRoom.map(({ id }) => id),
      [ids[other]],
    );
    server.to(`room${other}`).emit("news", "room");
    server.emit("news", "all");
    await eventually("the messages arrive", async () => {
      assert.deepEqual([sites[at]!.received, sites[other]!.received], [["all"], ["room", "all"]]);
    });
    for (const { received } of sites) received.length = 0;
  }
}

test("socket.io: broadcasts, rooms and fetchSockets span nodes, also after one is killed", async (t) => {
  await using cluster = await RedisCluster.start();
  const sites = [await startSite(t, cluster, 0), await startSite(t, cluster, 1)];
  await exchange(sites);
  // The servers would wait for the response of this subscriber as long as it is counted.
  const requests = "socket.io-request#/#";
  await cluster.connect(2).subscribe(requests);
  assert.deepEqual(await cluster.clients[0].pubsub("NUMSUB", requests), [requests, 3]);
  await cluster.kill(2);
  await eventually(
    "the dead node's subscriber is dropped",
    async () => {
      for (const client of cluster.clients.slice(0, 2)) {
        assert.deepEqual(await client.pubsub("NUMSUB", requests), [requests, 2]);
      }
    },
    5_000,
  );
  await exchange(sites);
});
