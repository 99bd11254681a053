/**
 * Compares the memory that a node reports with the memory that its process retains. Each workload
 * leaves small pieces of long-lived state between other traffic, so that a piece that is a view
 * keeps a whole slab or socket buffer alive.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test, type TestContext } from "node:test";
import { Redis } from "ioredis";
import { RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";

const MIB = 2 ** 20;
/** Compiled code, connections, pooled buffers and unused space in the engine's slabs. */
const UNCOUNTED_MIB_MAX = 20;
/** The sizes of objects are estimates, and differ between versions of Node.js. */
const ESTIMATE_ERROR = 1.25;
const PRELOADED = new URL("../../support/retained-memory.js", import.meta.url).href;
/** The largest values that are still allocated from slabs use them up fastest. */
const FILLER = Buffer.alloc(7_900, "x");

interface MeasuredNode {
  readonly port: number;
  readonly redis: Redis;
  readonly assertCounted: () => Promise<void>;
}

async function startMeasured(t: TestContext): Promise<MeasuredNode> {
  const [native, port] = (await freePorts(2)) as [number, number];
  const address = at(native);
  const node = await RunningProcess.start(
    ["start", "--id", "n0", "--listen", address, "--redis", at(port), "--max-memory", "512MiB"],
    { NODE_OPTIONS: `--expose-gc --import ${PRELOADED}` },
  );
  const redis = new Redis(port);
  t.after(async () => {
    redis.disconnect();
    await node.stop("SIGKILL");
  });
  const retainedMib = async (): Promise<number> => {
    const printed = once(node.process.stdout!, "data");
    node.kill("SIGUSR2");
    return Number((await printed)[0]) / MIB;
  };
  const idleMib = await retainedMib();
  const assertCounted = async (): Promise<void> => {
    const info = await redis.info("memory");
    const reported = Number(/used_memory_dataset:(\d+)/.exec(info)![1]) / MIB;
    const retained = (await retainedMib()) - idleMib;
    const summary = `the node retains ${retained.toFixed()} MiB, and reports ${reported.toFixed()}`;
    t.diagnostic(summary);
    assert.ok(retained < reported * ESTIMATE_ERROR + UNCOUNTED_MIB_MAX, summary);
  };
  return { port, redis, assertCounted };
}

test("retained memory: 6,000 hashes of 33 fields, each updated between other writes", async (t) => {
  const { redis, assertCounted } = await startMeasured(t);
  const fields = Array.from({ length: 33 }, (_, index) => [`field${index}`, "v".repeat(18)]).flat();
  for (let index = 0; index < 6_000; index++) {
    const key = `hash${index}`;
    const updates = [redis.hset(key, fields), redis.hset(key, "field0", "new")];
    await Promise.all([...updates, redis.set("a", FILLER), redis.set("b", FILLER)]);
  }
  await assertCounted();
});

test("retained memory: the indexes of 100 lists and 100 sorted sets of 1,000 parts", async (t) => {
  const { redis, assertCounted } = await startMeasured(t);
  const names = Array.from({ length: 1_000 }, (_, index) => `${index}`.padStart(16, "-"));
  for (let index = 0; index < 100; index++) {
    await redis.rpush(`list${index}`, ...names);
    await redis.zadd(`sorted${index}`, ...names.flatMap((name, score) => [score, name]));
    await Promise.all([redis.lpop(`list${index}`), redis.zpopmin(`sorted${index}`)]);
  }
  await assertCounted();
});

test("retained memory: queued and blocked commands that arrived in large chunks", async (t) => {
  const { port, redis, assertCounted } = await startMeasured(t);
  const padding = `*2\r\n$7\r\nUNKNOWN\r\n$60000\r\n${"x".repeat(60_000)}\r\n`;
  const padded = `${padding}*3\r\n$5\r\nBLPOP\r\n$1\r\nk\r\n$1\r\n0\r\n`;
  const send = async (commands: string, lastReply: string): Promise<void> => {
    const { socket } = new RawRedisClient(port);
    t.after(() => socket.destroy());
    socket.on("error", () => {}).write(commands);
    let replies = "";
    socket.on("data", (text: string) => (replies += text));
    while (!replies.includes(lastReply)) await once(socket, "data");
  };
  await send(`MULTI\r\n${padded.repeat(1_000)}MULTI\r\n`, "nested");
  for (let index = 0; index < 400; index++) await send(padded, "-ERR");
  await eventually("all clients are blocked", async () => {
    assert.match(await redis.info("clients"), /blocked_clients:400\b/);
  });
  await assertCounted();
});
