/** Tests hot keys, large keys and slow requests on real nodes, over every port that shows them. */
import { createClient } from "@connectrpc/connect";
import { createConnectTransport, createGrpcTransport } from "@connectrpc/connect-node";
import { Redis } from "ioredis";
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { SlowRequest, TopReport } from "#src/core/node/reports/top-report.ts";
import { KV } from "#src/gateway/grpc/generated/gramme/v1/kv_pb.ts";
import { connect, open, type Store } from "#src/index.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { gramme, grammeJson, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freeBasePort, freePorts } from "../../support/ports.ts";
import { zipfRanks } from "../../support/zipf.ts";

const GRANTS = { root: ["read *", "write *", "admin"], viewer: ["read *", "monitor"] };
const TOKENS = { root: generateToken("root"), viewer: generateToken("viewer") };
const ENV = { GRAMME_SECRET: "the shared secret of the nodes of this test" };
const PATIENT = { requestTimeoutMs: 20_000, connectTimeoutMs: 20_000 };
const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2;

const dir = mkdtempSync(join(tmpdir(), "gramme-top-"));
const [http = 0, grpc = 0, redisPort = 0, ...ports] = await freePorts(6);
const nodes: RunningProcess[] = [];
let db: Store;
let redis: Redis;

before(async () => {
  const file = join(dir, "tokens");
  const names = ["root", "viewer"] as const;
  writeTokens(
    file,
    names.map((name) => {
      const grants = GRANTS[name].map((line) => parseGrant(line) as Grant);
      return { name, hash: hashToken(TOKENS[name]), grants, expiresMs: undefined };
    }),
  );
  const peers = ports.map((port, index) => `n${index}=${at(port)}`).join();
  const shared = ["--peers", peers, "--tokens", file, "--log-slow", "0ms", ...SMALL_RING];
  shared.push("--set", "request.timeoutMs=20000");
  const gateways = ["--http", at(http), "--grpc", at(grpc), "--redis", at(redisPort)];
  const starting = ports.map((port, index) => {
    const own = ["--id", `n${index}`, "--listen", at(port), ...(index === 0 ? gateways : [])];
    return RunningProcess.start(["start", ...own, ...shared], ENV);
  });
  nodes.push(...(await Promise.all(starting)));
  db = await connect(ports.map(at), { token: TOKENS.root, ...PATIENT });
  redis = new Redis(redisPort, { password: TOKENS.root, connectionName: "worker-1" });
});

after(async () => {
  redis.disconnect();
  await db.close();
  await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
  rmSync(dir, { recursive: true, force: true });
});

function headersOf(token: string): { readonly headers: Record<string, string> } {
  return { headers: { authorization: `Bearer ${token}` } };
}

function request(path: string, token = TOKENS.root): Promise<Response> {
  return fetch(`http://${at(http)}/v1/${path}`, headersOf(token));
}

function top(query = "limit=128"): Promise<TopReport> {
  return eventually("all nodes report", async () => {
    const report = (await (await request(`top?${query}`)).json()) as TopReport;
    assert.deepEqual(report.unreachable, []);
    return report;
  });
}

async function cli(token: string, ...flags: readonly string[]): Promise<string> {
  const args = ["top", "--node", at(ports[1]!), "--count", "1", "--interval", "100ms", ...flags];
  const { code, stdout, stderr } = await gramme([...args, "--timeout", "20000"], {
    env: { GRAMME_TOKEN: token },
  });
  assert.equal(code, 0, stderr);
  return stdout;
}

async function slowRequestsOf(key: string): Promise<readonly SlowRequest[]> {
  return (await top()).slowRequests.filter((each) => each.key === key);
}

test("top: a request of any port is listed once, with its key and its client", async () => {
  // A slow put with a call ID would be resent, which is a second request.
  await db.put("secret-native", "v", { w: "one" });
  await request("kv/default/secret-http");
  const baseUrl = `http://${at(grpc)}`;
  const transports = {
    "secret-grpc": createGrpcTransport({ baseUrl }),
    "secret-connect": createConnectTransport({ baseUrl, httpVersion: "1.1" }),
  };
  for (const [key, transport] of Object.entries(transports)) {
    await createClient(KV, transport).get({ key: Buffer.from(key) }, headersOf(TOKENS.root));
  }
  // The databases have different coordinators, so n0 forwards some of these.
  for (let database = 3; database >= 0; database--) {
    await redis.select(database);
    await redis.incr(`secret-redis-${database}`);
  }
  const { slowRequests } = await top();
  assert.deepEqual(
    slowRequests.map(({ key, client }) => [key, client.protocol, client.command].join(" ")).sort(),
    [
      "secret-connect grpc ",
      "secret-grpc grpc ",
      "secret-http http ",
      "secret-native native ",
      ...[0, 1, 2, 3].map((database) => `secret-redis-${database} redis incr`),
    ],
  );
  for (const { client, spent, elapsedMs } of slowRequests) {
    assert.match(`${client.address} ${client.token}`, /^127\.0\.0\.1:\d+ root$/);
    const total = spent.reduce((sum, { ms }) => sum + ms, 0);
    assert.ok(Math.abs(total - elapsedMs) < 0.5, `${JSON.stringify(spent)} is not ${elapsedMs}`);
  }
  assert.ok(slowRequests.some(({ spent }) => spent.some(({ cause }) => cause === "forward")));
});

test("top: only an admin sees keys, and the log has none", async () => {
  assert.equal((await request("top", TOKENS.viewer)).status, 403);
  assert.match(await cli(TOKENS.viewer), /^NODE .*\nn0 [^]*\n\nHot keys, .* grant admin\.\n\n$/);
  assert.match(await cli(TOKENS.root), /\nINCR secret-redis-0 +db0 .*\(worker-1, token root\)/);
  const viewer = new Redis(redisPort, { password: TOKENS.viewer });
  await assert
    .rejects(viewer.slowlog("GET"), /^ReplyError: NOPERM/)
    .finally(() => viewer.disconnect());
  // The client has sent its first put to whichever node was connected by then.
  const logs = nodes.map(({ stderr }) => stderr).join("");
  assert.match(logs, /"slow-request".*"client":"native 127/);
  assert.doesNotMatch(logs, /secret-/);
});

test("top: SLOWLOG lists and resets the slow requests of all nodes", async () => {
  await eventually("all nodes report", async () => assert.equal(await redis.slowlog("LEN"), 8));
  assert.equal(await redis.slowlog("RESET"), "OK");
  assert.deepEqual((await top()).slowRequests, []);
  await db.get("first");
  await sleep(2);
  await redis.hset("second", "field", "a value");
  type Entry = [number, number, number, string[], string, string];
  const [second, first, ...others] = (await redis.slowlog("GET")) as Entry[];
  assert.deepEqual([second![0], first![0], others], [9, 8, []]);
  assert.match(second![3].join(" "), /^HSET second \(bucket db0, reply: [\d.]+ ms \w+ n\d/);
  assert.match(first![3].join(" "), /^native:get first \(bucket default, not-found: /);
  assert.equal(second![5], "worker-1");
});

test("top: a slow request names the replica or the script that has delayed it", async () => {
  const linearizable = db.bucket("locks");
  await eventually("the paused node is named", async () => {
    nodes[2]!.kill("SIGSTOP");
    await Promise.all([
      request("kv/default/paused?r=all"),
      sleep(400).then(() => nodes[2]!.kill("SIGCONT")),
    ]);
    const [{ node, spent } = assert.fail()] = await slowRequestsOf("paused");
    assert.deepEqual([node, spent[0]!.cause, spent[0]!.nodes], ["n0", "replica", ["n2"]]);
  });

  // The first put of a partition also waits for an election, which no single node may end.
  await linearizable.put("{lock}first", "v");
  await linearizable.put("lock", "v");
  // The client resends a late put, and the resent one may get a stored reply without any wait.
  const waits = (await slowRequestsOf("lock")).flatMap(({ spent }) => spent);
  const isNamed = waits.some(({ cause, nodes: names }) => cause === "replica" && names.length > 0);
  assert.ok(isNamed, JSON.stringify(waits));

  const script = "redis.call('GET', KEYS[1]) for i = 1, 1e6 do end";
  await redis.eval(script, 1, "scripted");
  const runs = await slowRequestsOf("scripted");
  assert.equal(runs[0]!.client.command, "eval");
  assert.ok(runs[0]!.spent.some(({ cause }) => cause === "script"));
});

test("top: batches, scripts and linearizable requests count for each of their keys", async () => {
  const linearizable = db.bucket("locks");
  await eventually("the keys are hot", async () => {
    await linearizable.transaction(async (tx) => {
      await tx.get("{t}read");
      tx.put("{t}written", "v");
    });
    await redis.multi().get("one").set("two", "v").exec();
    await linearizable.get("read-lock");
    const { hotKeys } = await top();
    const kinds = ["{t}read", "{t}written", "one", "two", "read-lock"].map((key) => {
      const { readsPerSecond, writesPerSecond } = hotKeys.find((each) => each.key === key)!;
      return (readsPerSecond > 0 ? "r" : "") + (writesPerSecond > 0 ? "w" : "");
    });
    assert.deepEqual(kinds, ["r", "w", "r", "w", "r"]);
  });
});

test("top: finds large values and collections, and forgets deleted ones", async () => {
  const members = Array.from({ length: 2_000 }, (_, index) => `${index}`.padEnd(100, "m"));
  await redis.sadd("large-set", members);
  await db.put("large-value", "v".repeat(100_000));
  const largest = async (query: string): Promise<string[]> => {
    const { largeKeys } = await top(query);
    return largeKeys.map(
      (each) => `${each.key} ${Math.floor(each.bytes / 1e5)} ${each.nodes.join()}`,
    );
  };
  await eventually("the keys are listed", async () => {
    assert.deepEqual(await largest("limit=2"), ["large-set 2 n0,n1,n2", "large-value 1 n0,n1,n2"]);
  });
  assert.match(await cli(TOKENS.root, "--only", "n2", "--limit", "1"), /\nlarge-set .* KiB +n2\n/);
  await redis.del("large-set");
  await eventually("the set is gone", async () => {
    assert.deepEqual(await largest("limit=1&node=n1"), ["large-value 1 n1"]);
  });
  assert.equal((await request("top?node=n9")).status, 400);
  assert.equal((await request("top?limit=0")).status, 400);
});

test("top: under Zipf load on a million keys, it names the ten hottest across processes", async () => {
  const port = await freeBasePort(2);
  const flags = ["--listen", at(port), "--processes", "2", ...SMALL_RING];
  nodes.push(await RunningProcess.start(["start", ...flags]));
  await using store = await connect([at(port)], PATIENT);
  const rankOf = zipfRanks(1_000_000);
  let [sent, isDone] = [0, false];
  // Every stretch of this sequence has the expected frequencies, however slow the machine is.
  const load = async (): Promise<void> => {
    while (!isDone) await store.get(`user:${rankOf((++sent * GOLDEN_RATIO) % 1)}`);
  };
  const loading = Promise.all(Array.from({ length: 64 }, load));
  try {
    await eventually("the ten hottest keys are listed in order", async () => {
      const report = await grammeJson(["top", "--node", at(port), "--count", "1"]);
      assert.deepEqual(
        (report as unknown as TopReport).hotKeys.map(({ key, nodes: names }) => [key, ...names]),
        Array.from({ length: 10 }, (_, rank) => [`user:${rank}`, "n0"]),
      );
    });
  } finally {
    isDone = true;
    await loading;
    await nodes.pop()!.stop();
  }
});

test("top: an embedded node counts the gets that it answers at once", async () => {
  const [port = 0] = await freePorts(1);
  await using store = await open({ node: { id: "n0", listen: at(port), partitions: 16 } });
  await eventually("the key is hot", async () => {
    for (let count = 0; count < 100; count++) await store.get("local");
    const report = await grammeJson(["top", "--node", at(port), "--count", "1"]);
    assert.ok((report as unknown as TopReport).hotKeys[0]!.readsPerSecond >= 10);
  });
});
