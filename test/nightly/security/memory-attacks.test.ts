/** Attacks a node process on every port, and checks its memory. */
import { fromBinary } from "@bufbuild/protobuf";
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { connect } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { GetResponseSchema } from "#src/gateway/grpc/generated/gramme/v1/kv_pb.ts";
import {
  type AttackedCluster,
  startAttackedCluster,
} from "../../support/clusters/attacked-cluster.ts";
import { ATTACKS, type AttackTarget } from "../../support/faults/attacks.ts";
import { eventually } from "../../support/eventually.ts";
import { RawConnection } from "../../support/raw-connection.ts";

const SCALE = 0.25;
const IDLE_BYTES_MAX = 64 * 1024;
const WAIT_MS = 60_000;
/** The time in which an attack can fill the node's memory before it is measured. */
const UNREAD_MS = 1_500;
/** These tests check memory and not latency, so no request may fail because the CPU is busy. */
const LONG_TIMEOUT = ["--set", "request.timeoutMs=60s"];

/** Makes a request on a new connection to each port. */
async function assertServing({ ports, token }: AttackTarget): Promise<void> {
  const authorization = `Bearer ${token}`;
  const redis = connect(ports.redis, "127.0.0.1");
  redis.end(`AUTH ${token}\r\nSET small 1\r\n`);
  assert.equal((await redis.toArray()).join(""), "+OK\r\n+OK\r\n");

  const url = `http://127.0.0.1:${ports.http}/v1/kv/db0/small`;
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

/** A value of this size is passed on by reference, and its HTTP body is assembled in place. */
async function assertLargeValueIsIntact({ ports, token }: AttackTarget): Promise<void> {
  const authorization = `Bearer ${token}`;
  const body = randomBytes(2 * 1024 * 1024);
  const url = `http://127.0.0.1:${ports.http}/v1/kv/default/noise`;
  assert.equal((await fetch(url, { method: "PUT", headers: { authorization }, body })).status, 204);
  const session = connectHttp2(`http://127.0.0.1:${ports.grpc}`);
  const headers = { ":method": "POST", "content-type": "application/grpc", authorization };
  const call = session.request({ ...headers, ":path": "/gramme.v1.KV/Get" });
  call.end(Buffer.from("\0\0\0\0\x07\x12\x05noise", "latin1"));
  const frame = Buffer.concat(await call.toArray());
  session.destroy();
  assert.equal(frame.readUInt32BE(1), frame.length - 5);
  assert.ok(body.equals(fromBinary(GetResponseSchema, frame.subarray(5)).values[0]!));
}

function untilReleased(cluster: AttackedCluster, cause: string): Promise<void> {
  return eventually(
    `the memory of ${cause} is released`,
    async () => {
      assert.ok((await cluster.status()).memory.bufferBytes <= IDLE_BYTES_MAX);
    },
    WAIT_MS,
  );
}

test("memory: a node survives each attack within its budget and serves new clients", async () => {
  await using cluster = await startAttackedCluster("512MiB", LONG_TIMEOUT);
  for (const [name, attack] of Object.entries(ATTACKS)) {
    const connections = await attack(cluster, SCALE);
    try {
      if (name.startsWith("unread")) {
        await eventually(
          `${name} holds memory`,
          async () => {
            assert.ok((await cluster.status()).memory.bufferBytes > IDLE_BYTES_MAX);
          },
          WAIT_MS,
        );
      }
      await sleep(name.startsWith("unread") ? UNREAD_MS : 100);
      await assertServing(cluster);
      const { memory, residentBytes } = await cluster.status();
      assert.equal(memory.limitBytes, 512 * 1024 * 1024);
      assert.ok(memory.bufferBytes <= memory.bufferBytesMax, name);
      assert.ok(residentBytes < memory.limitBytes, `${name}: ${residentBytes} bytes are resident`);
    } finally {
      for (const connection of connections) connection.destroy();
    }
    await untilReleased(cluster, name);
  }
  await assertLargeValueIsIntact(cluster);
  await untilReleased(cluster, "a large value");
});
