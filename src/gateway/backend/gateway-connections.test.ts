import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { GatewayBackend } from "./gateway-backend.ts";
import { type GatewayConnection, GatewayConnections } from "./gateway-connections.ts";

test("gateway connections: a token that holds every permit cannot lock out another", async (t) => {
  const server = createServer().listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const connections = new GatewayConnections(server, new GatewayBackend(), 2, 10_000);
  const opened: GatewayConnection[] = [];
  for (const tokenName of ["greedy", "greedy", "greedy", "honest"]) {
    connect((server.address() as AddressInfo).port, "127.0.0.1").on("error", () => {});
    const [socket] = (await once(server, "connection")) as [Socket];
    t.after(() => socket.destroy());
    const connection = connections.find(socket)!;
    connection.authenticate(tokenName);
    opened.push(connection);
  }
  assert.deepEqual(
    opened.map(({ isOpen }) => isOpen),
    [false, true, false, true],
  );
});
