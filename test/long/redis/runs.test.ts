/** A connection's pipeline is sent in runs, through any of three nodes. */
import assert from "node:assert/strict";
import { after, before, test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Random } from "#src/core/base/random.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { slotOf } from "#src/core/model/ring/slot.ts";
import { homeKeyOf } from "#src/core/protocol/batch-parts.ts";
import { failed } from "#src/core/protocol/outcomes.ts";
import { type ClientRequest, clientRequest, resolvesHold } from "#src/core/protocol/requests.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import { runRedisProgram as runProgram } from "#src/gateway/redis/lazy-program-runner.ts";
import { RespServer } from "#src/gateway/redis/resp-server.ts";
import { sendRequest } from "#src/gateway/redis/session/send-request.ts";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import { waitForPeers } from "../../support/clusters/local-cluster.ts";
import { freePorts } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { put } from "../../support/scenarios/transaction-cluster.ts";

const [GROUPED, SHARDED, DYNAMO, ONE_BY_ONE] = [0, 1, 2, 3];

type Deliver = (outcome: CallOutcome) => void;

let nodes: readonly RunningNode[];
/** It runs on a node that does not lead database 0, so that its runs are forwarded. */
let server: RespServer;

before(async () => {
  const ports = await freePorts(3);
  const peers = ports.map((port, index) => ({ id: `n${index}`, address: `127.0.0.1:${port}` }));
  const request = { timeoutMs: 20_000 };
  nodes = await Promise.all(
    peers.map(({ id, address }) =>
      startNode({ id, listen: address, peers, partitions: 16, request }, { runProgram }),
    ),
  );
  await Promise.all(nodes.map((node) => waitForPeers(node, 10_000)));
  const layout = nodes[0]!.host.layout();
  const [leader] = layout.owners(layout.partitioner.groupPartitionOf("db0/")!);
  const follower = nodes.find(({ host }) => host.id !== leader)!;
  server = await RespServer.start(follower, { listen: "127.0.0.1:0" });
  await server.catalogue.change("sharded", { database: SHARDED });
  await server.catalogue.change("active", {
    database: DYNAMO,
    kind: "dynamo",
    conflicts: "newest",
  });
});

after(async () => {
  await server.close();
  await Promise.all(nodes.map((node) => node.stop()));
});

function times<Item>(count: number, itemOf: (at: number) => Item): Item[] {
  return Array.from({ length: count }, (_, at) => itemOf(at));
}

test("redis runs: a pipelined SET takes less than 0.1 peer frames", async (t) => {
  using client = new RawRedisClient(server.port);
  const lines = times(1_600, (at) => `SET k${at} v`);
  await client.send(...lines);
  const sends = nodes.map(({ host }) => t.mock.method(host, "send").mock);
  assert.equal(await client.send(...lines), "+OK\r\n".repeat(lines.length));
  const frames = sends.reduce((sum, mock) => sum + mock.callCount(), 0);
  assert.ok(frames < 0.1 * lines.length, `${frames} frames`);
});

test("redis runs: the commands of one key share a request, and so do consecutive scripts", async (t) => {
  using client = new RawRedisClient(server.port);
  const script = `EVAL "return redis.call('INCR', KEYS[1])" 1 counted`;
  await client.send(script, "DEL counted");
  // A run of scripts ends at a time limit, which a busy machine could reach.
  const now = performance.now();
  t.mock.method(performance, "now", () => now);
  const { mock } = t.mock.method(server.scope.backend, "submit");
  const lines = times(60, (at) => (at < 30 ? "INCR counted" : script));
  assert.equal(await client.send(...lines), times(60, (at) => `:${at + 1}\r\n`).join(""));
  assert.equal(mock.callCount(), 2);
});

test("redis runs: commands other than GET and SET share their runs only for the same key", async (t) => {
  const clients = times(20, () => new RawRedisClient(server.port));
  t.after(() => clients.forEach((client) => client[Symbol.dispose]()));
  const { mock } = t.mock.method(server.scope.backend, "submit");
  const sendAll = (lineOf: (at: number) => string): Promise<string[]> => {
    mock.resetCalls();
    return Promise.all(clients.map((client, at) => client.send(lineOf(at))));
  };
  await sendAll((at) => `INCR own${at}`);
  assert.equal(mock.callCount(), clients.length);
  for (const line of ["INCR hot", `EVAL "return redis.call('INCR', KEYS[1])" 1 scripted`]) {
    const replies = await sendAll(() => line);
    assert.deepEqual(new Set(replies), new Set(times(clients.length, (at) => `:${at + 1}\r\n`)));
    assert.ok(mock.callCount() < clients.length, `${line} took ${mock.callCount()} requests`);
  }
  assert.equal(server.runsInFlight.size, 0);
});

/**
 * Commits a transaction on two slots of the sharded database, and delays the finish of one.
 * Returns the key whose slot stays held until `release` is called.
 */
async function holdSlot(t: TestContext): Promise<{ name: string; release: () => void }> {
  const layout = server.layout();
  const leaderOf = (name: string): unknown =>
    layout.owners(layout.partitioner.of(keyOf("sharded", name)))[0];
  const candidates = times(99, (at) => `held${at}`);
  const names = [candidates[0]!, candidates.find((each) => leaderOf(each) !== leaderOf("held0"))!];
  const body = { checks: [], items: names.map((name) => put(keyOf("sharded", name), "0")) };
  const key = homeKeyOf(layout.partitioner, body);
  const finishes: (() => void)[] = [];
  const mocks = nodes.map(({ host }) => {
    const send = host.send.bind(host);
    return t.mock.method(host, "send", (...args: Parameters<typeof send>) => {
      const [, message] = args;
      if (message.kind !== "forward-request" || !resolvesHold(message.request)) send(...args);
      else finishes.push(() => send(...args));
    }).mock;
  });
  await sendRequest(server.scope, clientRequest({ operation: "batch", key, body }));
  const release = (): void => {
    for (const mock of mocks) mock.restore();
    for (const finish of finishes.splice(0)) finish();
  };
  t.after(release);
  return { name: names.find((name) => keyOf("sharded", name) !== key)!, release };
}

test("redis runs: a SET waits for a held slot, while the other connections of its tick finish", async (t) => {
  const clients = times(7, () => new RawRedisClient(server.port));
  t.after(() => clients.forEach((client) => client[Symbol.dispose]()));
  await Promise.all(clients.map((client) => client.send(`SELECT ${SHARDED}`)));
  const { name, release } = await holdSlot(t);
  const { partitioner } = server.layout();
  const held = keyOf("sharded", name);
  const [a, b, c] = times(999, (at) => `free${at}`).filter((each) => {
    const key = keyOf("sharded", each);
    return partitioner.of(key) === partitioner.of(held) && slotOf(key) !== slotOf(held);
  });
  const events: string[] = [];
  for (const { host } of nodes) {
    const { slowMs } = host.log;
    Object.assign(host.log, { slowMs: 0 });
    t.after(() => Object.assign(host.log, { slowMs }));
    t.after(host.onEveryEvent((event) => "outcome" in event && events.push(String(event.outcome))));
  }
  const runs: string[] = [];
  interceptOutcomes(t, ({ isShared, operation, later }, outcome, deliver) => {
    if (isShared) runs.push(`${1 + later.length} ${operation}s`);
    deliver(outcome);
  });
  // On a busy machine, a time slice could end before all connections of the tick have had a turn.
  const now = performance.now();
  t.mock.method(performance, "now", () => now);
  let endedCount = 0;
  const setHeld = (at: number): Promise<string> =>
    clients[at]!.send(`SET {${name}}${at} 1`).finally(() => endedCount++);
  const waiting = [setHeld(0), setHeld(1)];
  while (runs.length === 0) await sleep(1);
  waiting.push(setHeld(2));
  const lines = [`SET ${a} 1`, `GET ${c}`, `SET ${b} 2`, `GET ${c}`];
  const replies = await Promise.all(lines.map((line, at) => clients[at + 3]!.send(line)));
  assert.deepEqual([replies, endedCount], [["+OK\r\n", "$-1\r\n", "+OK\r\n", "$-1\r\n"], 0]);
  assert.deepEqual(runs.toSorted(), ["2 gets", "2 puts", "3 puts"]);
  release();
  assert.deepEqual(await Promise.all(waiting), ["+OK\r\n", "+OK\r\n", "+OK\r\n"]);
  assert.equal(await clients[1]!.send(`GET {${name}}2`), "$1\r\n1\r\n");
  assert.ok(!events.includes("CONFLICT"), "the end of the shared run was reported as a failure");
});

/** Passes the outcome of each request, and a function that delivers one, to `intercept`. */
function interceptOutcomes(
  t: TestContext,
  intercept: (request: ClientRequest, outcome: CallOutcome, deliver: Deliver) => void,
): void {
  const { backend } = server.scope;
  const submit = backend.submit.bind(backend);
  t.mock.method(backend, "submit", (...[request, deliver, client]: Parameters<typeof submit>) =>
    submit(request, (outcome) => intercept(request, outcome, deliver), client),
  );
}

test("redis runs: a read with an unknown outcome is repeated unless a write follows it", async (t) => {
  using client = new RawRedisClient(server.port);
  const unknown = { ...failed("OUTCOME_UNKNOWN", "no reply"), isSettled: true } as const;
  interceptOutcomes(t, ({ later }, outcome, deliver) =>
    deliver(later.length > 0 ? unknown : outcome),
  );
  const replies = await client.send("SET u 1", "GET u", "SET u 2", "GET u");
  assert.match(replies, /^(-.*\r\n){3}\$1\r\n2\r\n$/);
});

test("redis runs: reads and deletes succeed behind a write that a full node refuses", async (t) => {
  using client = new RawRedisClient(server.port);
  await client.send("SET full 1");
  // The refusal is not retried, because the node asks for a longer pause than the call has.
  const refusal = failed("OVERLOADED", "the disk is full", { retryAfterMs: 60_000 });
  const { backend } = server.scope;
  const submit = backend.submit.bind(backend);
  t.mock.method(backend, "submit", (...[request, deliver, sender]: Parameters<typeof submit>) => {
    if (request.operation !== "put") return submit(request, deliver, sender);
    return submit({ ...request, operation: "get", later: [] }, () => deliver(refusal), sender);
  });
  const replies = await client.send("SET other 1", "GET full", "SET full 2", "DEL full");
  assert.match(replies, /^-.*\r\n\$1\r\n1\r\n-.*\r\n:1\r\n$/);
});

test("redis runs: the waiting request of a closed connection is still sent", async (t) => {
  using holder = new RawRedisClient(server.port);
  await holder.send("PING");
  const closing = new RawRedisClient(server.port);
  const id = Number((await closing.send("CLIENT ID")).slice(1));
  const held: (() => void)[] = [];
  interceptOutcomes(t, (_, outcome, deliver) => held.push(() => deliver(outcome)));
  const first = holder.send("INCR shared");
  while (held.length === 0) await sleep(1);
  closing.socket.write("INCR shared\r\n");
  while (server.sessions.get(id)!.lastCommand !== "incr") await sleep(1);
  closing.socket.resetAndDestroy();
  while (server.sessions.has(id)) await sleep(1);
  t.mock.restoreAll();
  held[0]!();
  assert.deepEqual([await first, await holder.send("INCR shared")], [":1\r\n", ":3\r\n"]);
});

test("redis runs: each command has its own error and statistics", async () => {
  using client = new RawRedisClient(server.port);
  await client.send("CONFIG RESETSTAT");
  const served = (): number[] => {
    const all = nodes.map(({ host }) => host.requests.status());
    return (["reads", "writes", "failed"] as const).map((name) => {
      return all.reduce((sum, status) => sum + status[name], 0);
    });
  };
  const earlier = served();
  const failing = `EVAL "redis.call('SET', KEYS[1], 9) redis.call('SELECT', 1)" 1 e`;
  const lines = ["SET e 1", "LPUSH e x", "GET e", "GET absent", "INCR e"];
  assert.match(
    await client.send(...lines),
    /^\+OK\r\n-WRONGTYPE .*\r\n\$1\r\n1\r\n\$-1\r\n:2\r\n$/,
  );
  assert.deepEqual(
    served().map((count, at) => count - earlier[at]!),
    [2, 3, 1],
  );
  assert.match(await client.send("INFO stats"), /keyspace_hits:1\r\nkeyspace_misses:1\r\n/);
  assert.match(await client.send("INFO commandstats"), /cmdstat_lpush:calls=1,.*failed_calls=1/);
  const increment = `EVAL "return redis.call('INCR', KEYS[1])" 1 f`;
  const replies = await client.send(increment, increment, failing, increment, increment);
  assert.match(replies, /^:1\r\n:2\r\n-.*\r\n:3\r\n:4\r\n$/);
});

test("redis runs: the slow log has each command of a slow run", async (t) => {
  using client = new RawRedisClient(server.port);
  const { log, slowRequests } = nodes.find(({ host }) => host.id === server.nodeId)!.host;
  const { slowMs } = log;
  t.after(() => Object.assign(log, { slowMs }));
  Object.assign(log, { slowMs: 0 });
  await client.send("SET s1 1", "INCR s2", "GET s3");
  const entries = slowRequests.list(3).map((each) => `${each.client.command} ${each.key}`);
  assert.deepEqual(entries, ["get s3", "incr s2", "set s1"]);
});

/** Many of these depend on the order of commands with other keys, or take several requests. */
function drawLine(random: Random, tag: string): string {
  const [a, b] = times(2, () => `${tag}${random.integer(4)}`);
  const n = random.integer(100);
  return random.pick([
    ...[`SET ${a} ${n}`, `SET ${a} ${n} NX`, `GET ${a}`, `INCR ${a}`, `APPEND ${a} 1`, `DEL ${a}`],
    ...[`RPUSH ${a} ${n}`, `LPOP ${a}`, `LRANGE ${a} 0 -1`, `EXISTS ${a}`, `STRLEN ${a}`],
    ...[`MGET ${a} ${b}`, `MSET ${a} ${n} ${b} 0`, `COPY ${a} ${b} REPLACE`, `RPOPLPUSH ${a} ${b}`],
    ...[`DEL ${a} ${b}`, `SETRANGE ${a} 0 7`, `BITCOUNT ${a}`, `SET ${a} ${"9".repeat(50_000)}`],
    `EVAL "return redis.call('EXISTS', KEYS[1], KEYS[2])" 2 ${a} ${b}`,
  ]);
}

for (const [name, database] of Object.entries({ GROUPED, SHARDED, DYNAMO })) {
  test(`redis runs: a pipeline acts like single commands in a ${name.toLowerCase()} database`, async () => {
    using pipelined = new RawRedisClient(server.port);
    using single = new RawRedisClient(server.port);
    await Promise.all([pipelined.send(`SELECT ${database}`), single.send(`SELECT ${ONE_BY_ONE}`)]);
    const random = new Random(database + 1);
    const lines = times(300, () => {
      return drawLine(random, database === GROUPED ? "key" : `{${name}${random.integer(3)}}`);
    });
    let expected = "";
    for (const line of lines) expected += await single.send(line);
    assert.ok((await pipelined.send(...lines)) === expected);
  });
}
