/** Tests a node as a system process: logging, systemd notification, shutdown and monitoring. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { connect } from "gramme";
import { KV } from "#src/gateway/grpc/generated/gramme/v1/kv_pb.ts";
import { gramme, grammeJson, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { until } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { eventually } from "../../support/eventually.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";

const dir = mkdtempSync(join(tmpdir(), "gramme-process-"));
const [port = 0, http = 0, grpc = 0, redis = 0] = await freePorts(4);
const GATEWAYS = { http, grpc, redis };
const started: RunningProcess[] = [];
after(() => {
  for (const node of started) node.kill("SIGKILL");
  rmSync(dir, { recursive: true });
});

async function start(
  args: readonly string[],
  env: Record<string, string> = {},
): Promise<RunningProcess> {
  const listeners = Object.entries(GATEWAYS).flatMap(([gateway, place]) => [
    `--${gateway}`,
    at(place),
  ]);
  const all = ["start", "--id", "n0", "--listen", at(port), ...SMALL_RING, ...listeners, ...args];
  started.push(await RunningProcess.start(all, env));
  return started.at(-1)!;
}

test("log: slow requests on every gateway are logged with their trace, rate-limited, without keys", async () => {
  const node = await start(["--log", "warn", "--log-slow", "0ms"]);
  const traces = ["a", "b", "c"].map((digit) => `00-${digit.repeat(32)}-${"1".repeat(16)}-01`);
  const [first = "", second = "", third] = traces;
  const url = `http://${at(http)}/v1/kv/carts/secret`;
  await fetch(url, { method: "PUT", body: "secret", headers: { traceparent: first } });
  const kv = createClient(KV, createGrpcTransport({ baseUrl: `http://${at(grpc)}` }));
  await kv.get({ key: Buffer.from("secret") }, { headers: { traceparent: second } });
  using payload = new RawRedisClient(redis);
  await payload.send(
    `GRAMME.OPTIONS traceparent ${third}`,
    ...Array<string>(2_000).fill("GET secret"),
  );
  assert.equal(await node.stop(), 0);
  const lines = node.entries.filter(({ kind }) => kind !== "ready");
  assert.match(node.stderr, /"count":\d+/);
  const slow = lines.filter(({ kind }) => kind === "slow-request");
  assert.deepEqual(
    slow.slice(0, 3).map(({ traceparent }) => traceparent),
    traces,
  );
  const { node: id, operation, bucket, outcome } = slow[0]!;
  assert.deepEqual([id, operation, bucket, outcome], ["n0", "put", "carts", "stored"]);
  assert.ok(lines.length < 10 && lines.every(({ level }) => level === "warn"));
  assert.doesNotMatch(node.stderr, /secret/);
});

test("stop: notifies systemd, and exits with an error after the shutdown timeout", async () => {
  const result = join(dir, "told");
  writeFileSync(join(dir, "systemd-notify"), `#!/bin/sh\necho "$1" >> "$NOTIFY_SOCKET"\n`, {
    mode: 0o755,
  });
  const args = ["--shutdown-delay", "60s", "--shutdown-timeout", "200ms", "--log", "info"];
  const node = await start(args, { PATH: dir, NOTIFY_SOCKET: result });
  const hasPrinted = (text: string) => () =>
    existsSync(result) && readFileSync(result, "utf8") === text;
  await until("the node is ready", hasPrinted("READY=1\n"));
  assert.equal(await node.stop(), 3);
  assert.match(node.stderr, /"kind":"listening"[^]*"error".*did not shut down within 200 ms/);
  await until("the node is stopping", hasPrinted("READY=1\nSTOPPING=1\n"));
});

test("start: listening on all interfaces without TLS requires --allow-insecure", async () => {
  const args = ["--listen", `0.0.0.0:${port}`, "--advertise", at(port)];
  await assert.rejects(start(args), /exited with 2/);
  await (await start([...args, "--allow-insecure"])).stop();
});

test("bench: loads every gateway at a fixed rate, and top shows the load", async () => {
  const node = await start([]);
  const top = RunningProcess.watch(["top", "--node", at(port), "--interval", "0.2s", "--json"]);
  started.push(top);
  await until("top has its first reading", () => top.stdout !== "", 30_000);
  await grammeJson([
    "bench",
    "--bucket",
    "default",
    "--node",
    at(port),
    "--keys",
    "20",
    "--duration",
    "0.1s",
    "--warm-up",
    "0s",
  ]);
  const load = "--rate 200 --duration 0.5s --warm-up 0s --keys 20 --connections 2".split(" ");
  for (const [gateway, place] of Object.entries(GATEWAYS)) {
    const args = ["bench", "--protocol", gateway, "--node", at(place), ...load];
    // Each key has one replica, so writes with w=2 are rejected.
    const result = await grammeJson([...args, "-b", "default", "-r", "all", "-w", "2"]);
    const { latency, failures } = result as { latency: { count: number }; failures: object };
    assert.ok(latency.count >= 25 && latency.count <= 50, `${gateway}: ${latency.count}`);
    assert.match(Object.keys(failures).join(), /^(?:HTTP 400|gRPC 3|ERR)$/);
  }
  await top.stop();
  const { nodes } = await grammeJson(["status", "--node", at(port)]);
  const [{ listeners }] = nodes as [{ readonly listeners: object }];
  assert.deepEqual(listeners, {
    http: at(GATEWAYS.http),
    grpc: at(GATEWAYS.grpc),
    redis: at(GATEWAYS.redis),
  });
  assert.match(top.stdout, /"writesPerSecond":[1-9]\d*,"failedPerSecond":[1-9]/);
  const once = await gramme(["top", "--node", at(port), "--timeout", "5000", "--count", "1"]);
  assert.match(
    once.stdout,
    /^NODE +READS.*\nn0 +0 +0 +0 +- +- +0 +0 +- +0 +\d+ % +[\d.]+ MiB +20 +0\n\n/,
  );
  await node.stop();
});

test("stop: a node delivers its hints before it exits", async () => {
  const peers = ["--peers", `n0=${at(port)},n1=${at(http)}`, "--r", "1", "--w", "1", ...SMALL_RING];
  const member = async (id: string, place: number, ...more: string[]): Promise<RunningProcess> => {
    const args = ["start", "--id", id, "--listen", at(place), ...peers, ...more];
    const node = await RunningProcess.start(args);
    started.push(node);
    return node;
  };
  // n1 has a data directory, so that it receives the keys as hints and not by a refill.
  const durable = ["--data-dir", join(dir, "hint-target"), ...SMALL_RESERVE];
  // On a busy machine, delivery can take longer than the default limit.
  const [keeper, target] = await Promise.all([
    member("n0", port, "--set", "limits.drainMs=12s"),
    member("n1", http, ...durable),
  ]);
  assert.equal(await target.stop(), 0);
  await using db = await connect([at(port)]);
  await db.batch(Array.from({ length: 800 }, (_, i) => ({ type: "put", key: `${i}`, value: i })));
  await member("n1", http, ...durable);
  assert.equal(await keeper.stop(), 0);
  await using other = await connect([at(http)]);
  assert.deepEqual(
    (await other.status()).map(({ keys }) => keys),
    [800],
    keeper.stderr,
  );
});

test("metrics: a node with a data directory reports the metrics of the log engine", async () => {
  for (const node of started) await node.stop();
  await start([
    "--data-dir",
    join(dir, "n0"),
    "--set",
    "storage.segmentBytes=1048576",
    ...SMALL_RESERVE,
  ]);
  await using db = await connect([at(port)]);
  for (let i = 0; i < 40; i++) await db.put("k", "x".repeat(100_000));
  await eventually("a segment is compacted", async () => {
    const page = await (await fetch(`http://${at(http)}/metrics`)).text();
    for (const name of ["log_memory_reads", "log_compactions"]) {
      assert.match(page, new RegExp(`^gramme_${name}(_total)? [1-9]`, "m"));
    }
  });
});
