/**
 * In an available database, commands in sequence act as on one Redis server, although a node
 * restarts or pauses. These variables raise the size of the tests:
 *
 *     GRAMME_TEST_KEYS     the keys of each sequence
 *     GRAMME_TEST_HINTS    the other hints that wait for the node that restarts
 *     GRAMME_TEST_PAUSES   the number of pauses
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Redis } from "ioredis";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { grammeJson } from "../../support/clusters/cli.ts";
import type { DurableCluster } from "../../support/clusters/durable-cluster.ts";
import { startDurableRedis } from "../../support/clusters/durable-redis.ts";
import { eventually } from "../../support/eventually.ts";
import { until } from "../../support/clusters/local-cluster.ts";

const KEYS = Number(process.env["GRAMME_TEST_KEYS"] ?? 200);
const HINTS = Number(process.env["GRAMME_TEST_HINTS"] ?? 2_000);
const PAUSES = Number(process.env["GRAMME_TEST_PAUSES"] ?? 3);
const IN_FLIGHT = 64;
const HINTS_WITHIN_MS = 300_000;
const SHORT_TTL_MS = 1_000;

/** In each command, `%` stands for the key. */
interface Sequence {
  readonly before: readonly string[];
  /** The commands that n2 misses. */
  readonly missed: readonly string[];
  /** The command that n2 receives as soon as it is ready. */
  readonly after: string;
  /** Reads, with the replies that Redis gives in the end. */
  readonly replies: Readonly<Record<string, unknown>>;
}

const SEQUENCES: Readonly<Record<string, Sequence>> = {
  session: {
    before: ["HSET % user ada"],
    missed: ["EXPIRE % 3600"],
    after: "HSET % seen now",
    replies: { "HMGET % user seen": ["ada", "now"] },
  },
  expired: {
    before: [],
    missed: ["SET % old"],
    after: `SET % new PX ${SHORT_TTL_MS}`,
    replies: { "GET %": null },
  },
  counter: { before: [], missed: ["INCRBY % 5"], after: "SET % 0", replies: { "GET %": "0" } },
  persistent: {
    before: [],
    missed: ["SET % a", "EXPIRE % 3600"],
    after: "SET % b",
    replies: { "GET %": "b", "TTL %": -1 },
  },
};

test("sequences: a node that has just restarted acts on the writes that it missed", async (t) => {
  const { cluster, connect } = await startDurableRedis(t);
  await declareDynamo(cluster.addresses[0]!);
  const first = connect(0);
  const keys = Array.from({ length: KEYS }, (_, at) => {
    return Object.entries(SEQUENCES).map(([name, each]) => ({ ...each, key: `${name}:${at}` }));
  }).flat();
  const sessions = keys.filter(({ before }) => before.length > 0);
  /** On a busy machine, a key can expire too early, and then has no single correct state. */
  const inDoubt = new Set<string>();
  const write = async (client: Redis, key: string, lines: readonly string[]): Promise<void> => {
    for (const line of lines) await send(client, line, key);
  };

  // The first TTL must outlast two more writes of each session, and the stop of a node.
  const startedAt = Date.now();
  await inParallel(sessions, ({ key, before }) => write(first, key, before));
  const expiresAt = Date.now() + 5_000 + 4 * (Date.now() - startedAt);
  await inParallel(sessions, ({ key }) => write(first, key, [`PEXPIREAT % ${expiresAt}`]));
  assert.equal(await cluster.stop(2), 0);
  await inParallel(sessions, async ({ key, missed }) => {
    await write(first, key, missed);
    if (Date.now() >= expiresAt) inDoubt.add(key);
  });
  const others = keys.filter(({ before }) => before.length === 0);
  await inParallel(others, ({ key, missed }) => write(first, key, missed));
  const padding = Array.from({ length: HINTS }, (_, at) => `other:${at}`);
  await inParallel(padding, (key) => send(first, "SET % x", key));
  await sleep(Math.max(0, expiresAt - Date.now()));

  await cluster.start(2);
  const restarted = connect(2);
  await inParallel(keys, ({ key, after }) => write(restarted, key, [after]));
  await sleep(SHORT_TTL_MS);
  await noHints(cluster);

  const clients = [first, connect(1), restarted];
  const checked = keys.filter(({ key }) => !inDoubt.has(key));
  const wrong: Record<string, number> = {};
  await inParallel(checked, async ({ key, replies }, at) => {
    for (const [line, expected] of Object.entries(replies)) {
      const reply = await eventually(line, () => send(clients[at % clients.length]!, line, key));
      if (JSON.stringify(reply) === JSON.stringify(expected)) continue;
      const problem = `${line.replace("%", key.split(":")[0]!)} returned ${JSON.stringify(reply)}`;
      wrong[problem] = (wrong[problem] ?? 0) + 1;
    }
  });
  t.diagnostic(`${checked.length} of ${keys.length} keys were checked`);
  assert.deepEqual(wrong, {});
  assert.ok(inDoubt.size <= keys.length / 20, `${inDoubt.size} keys have expired too early`);
});

const TIMEOUT_MS = 300;
/** A pause outlasts the timeout of the requests that wait on the paused node. */
const PAUSE_MS = 3 * TIMEOUT_MS;
const WORKERS = 36;
/** `%` stands for a unique name. Many names share a collection, numbered `#`. */
const REMOVALS: readonly (readonly [add: string, remove: string, exists: string])[] = [
  ["ZADD z# 1 %", "ZREM z# %", "ZSCORE z# %"],
  ["HSET h# % 1", "HDEL h# %", "HEXISTS h# %"],
  ["SADD s# %", "SREM s# %", "SISMEMBER s# %"],
  ["SET % 1", "DEL %", "EXISTS %"],
];

test("sequences: nothing that was removed comes back after a node was paused", async (t) => {
  const { cluster, connect } = await startDurableRedis(t, [
    "--set",
    `request.timeoutMs=${TIMEOUT_MS}`,
  ]);
  await declareDynamo(cluster.addresses[0]!);
  const removed: (readonly [exists: string, name: string])[] = [];
  let names = 0;
  const load = { isRunning: true };
  const work = async (client: Redis): Promise<void> => {
    while (load.isRunning) {
      const number = names++;
      const [add, remove, exists] = REMOVALS[number % REMOVALS.length]!.map((line) => {
        return line.replace("#", `${number % 101}`);
      });
      // An addition that has failed may still take effect, so its removal would prove nothing.
      if (!(await isAcknowledged(client, add!, `m${number}`))) continue;
      if (await isAcknowledged(client, remove!, `m${number}`)) {
        removed.push([exists!, `m${number}`]);
      }
    }
  };
  const progress = (): Promise<void> => {
    const goal = removed.length + 2 * WORKERS;
    return until("the load makes progress", () => removed.length >= goal, 60_000);
  };
  t.after(() => void (load.isRunning = false));
  const workers = Promise.all(Array.from({ length: WORKERS }, (_, at) => work(connect(at % 3))));
  for (let pause = 0; pause < PAUSES; pause++) {
    await progress();
    cluster.running(pause % 3).kill("SIGSTOP");
    await sleep(PAUSE_MS);
    cluster.running(pause % 3).kill("SIGCONT");
  }
  await progress();
  load.isRunning = false;
  await workers;
  await noHints(cluster);

  const reader = connect(0);
  const back: string[] = [];
  await inParallel(removed, async ([exists, name]) => {
    const reply = await eventually(exists, () => send(reader, exists, name));
    if (reply !== 0 && reply !== null) back.push(exists.replace("%", name));
  });
  t.diagnostic(`${removed.length} of ${names} names were added and removed`);
  assert.deepEqual(back, []);
});

async function declareDynamo(address: string): Promise<void> {
  await grammeJson(["bucket", "set", "db0", "--kind", "dynamo", "--node", address]);
}

function send(client: Redis, line: string, key: string): Promise<unknown> {
  const [name, ...args] = line.replace("%", key).split(" ");
  return client.call(name!, ...args);
}

async function isAcknowledged(client: Redis, line: string, key: string): Promise<boolean> {
  try {
    await send(client, line, key);
    return true;
  } catch (error) {
    assert.match(String(error), /OUTCOME_UNKNOWN|QUORUM_NOT_MET|OVERLOADED|UNAVAILABLE/);
    return false;
  }
}

async function inParallel<Item>(
  items: readonly Item[],
  action: (item: Item, at: number) => Promise<unknown>,
): Promise<void> {
  const entries = items.entries();
  const work = async (): Promise<void> => {
    for (const [at, item] of entries) await action(item, at);
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, work));
}

async function noHints(cluster: DurableCluster): Promise<void> {
  const areDelivered = async (): Promise<void> => {
    const { nodes } = await grammeJson(["status", "--node", cluster.addresses[0]!]);
    assert.deepEqual(
      (nodes as readonly NodeStatus[]).map(({ hints }) => hints),
      [0, 0, 0],
    );
  };
  await eventually("all hints are delivered", areDelivered, HINTS_WITHIN_MS, 500);
}
