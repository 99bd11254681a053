/** Attacks a node process on every port. `npm run bench -- attacks` measures the latencies. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { startAttackedCluster } from "../support/attacked-cluster.ts";
import { ATTACKS, type AttackTarget } from "../support/attacks.ts";
import { RawConnection } from "../support/raw-connection.ts";

const SCALE = 0.25;

/** Makes a request on a new connection to each port. */
async function assertServing({ ports, token }: AttackTarget): Promise<void> {
  const authorization = `Bearer ${token}`;
  const redis = connect(ports.redis, "127.0.0.1");
  redis.end(`AUTH ${token}\r\nSET small 1\r\n`);
  assert.equal((await redis.toArray()).join(""), "+OK\r\n+OK\r\n");

  const url = `http://127.0.0.1:${ports.http}/v1/kv/default/small`;
  const response = await fetch(url, { headers: { authorization, connection: "close" } });
  assert.equal(await response.text(), "1");

  const session = connectHttp2(`http://127.0.0.1:${ports.grpc}`);
  const call = session.request({
    ":method": "POST",
    ":path": "/gramme.v1.KV/Get",
    "content-type": "application/grpc",
    authorization,
  });
  call.resume().end(Buffer.from("\0\0\0\0\x07\x12\x05small", "latin1"));
  const [trailers] = (await once(call, "trailers")) as [Record<string, string>];
  assert.equal(trailers["grpc-status"], "0");
  session.destroy();

  const native = new RawConnection(`127.0.0.1:${ports.native}`);
  native.sendHandshake();
  await once(native.socket, "data");
  native.close();
}

test("memory: a node survives each attack within its budget and serves new clients", async () => {
  await using cluster = await startAttackedCluster("512MiB");
  for (const [name, attack] of Object.entries(ATTACKS)) {
    const connections = await attack(cluster, SCALE);
    try {
      await sleep(name.startsWith("unread") ? 1_500 : 100);
      await assertServing(cluster);
      const { memory, residentBytes } = await cluster.status();
      assert.equal(memory.limitBytes, 512 * 1024 * 1024);
      assert.ok(memory.bufferBytes <= memory.bufferBytesMax, name);
      assert.ok(residentBytes < memory.limitBytes, `${name}: ${residentBytes} bytes are resident`);
      if (name.startsWith("unread")) assert.ok(memory.bufferBytes > 0, `${name} had no effect`);
    } finally {
      for (const connection of connections) connection.destroy();
    }
  }
  for (let tries = 0; (await cluster.status()).memory.bufferBytes > 64 * 1024; tries++) {
    assert.ok(tries < 300, "closed connections still hold memory");
    await sleep(100);
  }
});
