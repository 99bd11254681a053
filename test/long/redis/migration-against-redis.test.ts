/** Runs the script of docs/how-to/migrate-from-redis.md from a real Redis server and back. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";
import { skip, startRedis } from "../../support/redis/redis-reference.ts";

const GUIDE = readFileSync("docs/how-to/migrate-from-redis.md", "utf8");
const SCRIPT = /```js\n(\/\/ Usage.*?)```/s.exec(GUIDE)![1]!;
const COMMANDS = [
  "SET session a EX 36000",
  "HSET user name ada",
  "RPUSH jobs a b",
  "SADD tags a b",
  "ZADD top 0.1234567891 a inf b",
  "PFADD visitors a b c",
  "XADD events 1-1 n 1",
  "XGROUP CREATE events group 0",
  "XREADGROUP GROUP group worker STREAMS events >",
];

async function migrate(action: string, ...ports: readonly number[]): Promise<unknown> {
  const urls = ports.map((port) => `redis://${at(port)}`);
  const args = ["--input-type=module", "--eval", SCRIPT, "migrate.mjs", action, ...urls];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  return JSON.parse(stdout.slice(action.length));
}

test("migration: the script copies every type to Gramme and back", { skip }, async (t) => {
  const [listen = 0, gramme = 0] = await freePorts(2);
  const flags = ["--listen", at(listen), "--redis", at(gramme), ...SMALL_RING];
  const node = await RunningProcess.start(["start", "--id", "n0", ...flags]);
  t.after(() => node.stop());
  const [original, returned] = [await startRedis(t), await startRedis(t)];
  const redis = new Redis(at(original));
  for (const [name, ...args] of COMMANDS.map((line) => line.split(" "))) {
    await redis.call(name!, ...args);
  }
  redis.disconnect();
  const counts = { string: 2, hash: 1, list: 1, set: 1, zset: 1, stream: 1 };
  assert.deepEqual(await migrate("copy", original, gramme), counts);
  assert.deepEqual(await migrate("copy", gramme, returned), counts);
  assert.deepEqual(await migrate("verify", original, returned), counts);
});
