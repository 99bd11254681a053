/** One token tries to take all connections of a node process. */
import assert from "node:assert/strict";
import { connect, type Socket } from "node:net";
import { test } from "node:test";
import { connect as connectStore } from "gramme";
import { at } from "../../support/ports.ts";
import { encodeAuth } from "#src/core/wire/auth-codec.ts";
import { LAYOUT_REQUEST } from "#src/core/cluster/rebalance/messages.ts";
import { encodeMessage } from "#src/core/wire/message-codec.ts";
import { encodeHandshake } from "#src/core/wire/handshake.ts";
import { startAttackedCluster } from "../../support/clusters/attacked-cluster.ts";
import { CLIENT, encodeFrame } from "../../support/raw-connection.ts";

/** These tests check memory and not latency, so no request may fail because the CPU is busy. */
const LONG_TIMEOUT = ["--set", "request.timeoutMs=60s"];

test("limits: a token that holds every connection or feed cannot lock out another", async (t) => {
  await using cluster = await startAttackedCluster("512MiB", [
    ...LONG_TIMEOUT,
    "--set",
    "limits.clientConnectionsMax=8",
  ]);
  const sockets: Socket[] = [];
  t.after(() => sockets.forEach((socket) => socket.destroy()));
  /** The last output of each served connection that has failed or closed. */
  const endings: string[] = [];
  /** Opens a connection that stays open. Returns whether `expected` arrives before `refused`. */
  const isServed = (
    port: number,
    request: string | Uint8Array,
    expected: string,
    refused = /^$/,
  ): Promise<boolean> =>
    new Promise((resolve) => {
      const socket = connect(port, "127.0.0.1").on("error", () => {});
      sockets.push(socket);
      let received = "";
      socket.on("close", () => resolve(false)).write(request);
      socket.on("close", () => received.includes(expected) && endings.push(received.slice(-300)));
      socket.on("data", (chunk: Buffer) => {
        received += chunk.toString("latin1");
        if (chunk.includes("event: failure")) endings.push(chunk.toString());
        if (received.includes(expected) || refused.test(received)) {
          resolve(received.includes(expected));
        }
      });
    });
  const { native, redis, http } = cluster.ports;
  const root = await connectStore([at(native)], { token: cluster.rootToken });
  await root.configure({ journal: { retentionMs: 60_000 } });
  await root.close();
  const get = (path: string, token: string): string =>
    `GET ${path} HTTP/1.1\r\nhost: 127.0.0.1\r\nauthorization: Bearer ${token}\r\n\r\n`;
  const requestLayout = (token: string): Uint8Array =>
    encodeFrame((writer) => {
      encodeHandshake(writer, CLIENT);
      encodeAuth(writer, { kind: "token", token });
      encodeMessage(writer, LAYOUT_REQUEST);
    });
  const clients: Record<string, (token: string) => Promise<boolean>> = {
    native: (token) => isServed(native, requestLayout(token), "n2\x0f127.0.0.1"),
    redis: (token) => isServed(redis, `AUTH ${token}\r\nPING\r\n`, "+PONG"),
    feeds: (token) =>
      isServed(http, get("/v1/changes/default", token), "event: ready", /OVERLOADED/),
  };
  for (const [name, open] of Object.entries(clients)) {
    let count = 0;
    while (await open(cluster.token)) {
      assert.ok(++count <= 512, `${name} has no limit, or some have ended: ${endings.join("\n")}`);
    }
    assert.ok(count > 0, name);
    assert.ok(await open(cluster.rootToken), `${name}: the second token is locked out`);
  }
});
