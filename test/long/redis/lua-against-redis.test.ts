/** A differential test: a node and a real Redis server must give the same replies to scripts. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { RawRedisClient, redisNode } from "../../support/redis/raw-redis-client.ts";
import { skip, startRedis } from "../../support/redis/redis-reference.ts";

const SHOW =
  'local function show(...) local t = {} for i = 1, select("#", ...) do ' +
  't[i] = tostring((select(i, ...))) end return table.concat(t, " ") end ';
const INPUT = String.raw`2 {k}a {k}b 10 "a\x00\xff\xc3\r\n"`;
const WRITE = 'return redis.call("SET", KEYS[1], 1)';

const cases = readFileSync("test/long/redis/lua-cases.txt", "latin1").match(/^[^#\n].*/gm)!;
const shebangs = [
  "#!lua",
  "#!lua flags=",
  "#!lua flags=no-writes",
  "#!lua flags=allow-oom,allow-stale,allow-cross-slot-keys",
  "#!lua flags=other",
  "#!lua name=x",
  "#!python",
];
const commands = [
  ...cases.map((script) => evaluate("EVAL", script.includes("show(") ? SHOW + script : script)),
  ...["EVAL", "EVAL_RO"].flatMap((name) => [
    ...shebangs.map((shebang) => evaluate(name, `${shebang}\n${WRITE}`)),
    evaluate(name, WRITE),
    evaluate(name, "#!lua"),
    evaluate(name, "local function f()\n  error('deep')\nend\n\nf()"),
    evaluate(name, "local a = 1\n\nredis.call('NOSUCH')\nreturn a"),
  ]),
  'EVAL "return 1" -1',
  'EVAL "return 1" 2 a',
  'EVAL "return 1" x',
  "EVALSHA 00 0",
  'SCRIPT LOAD "return 1"',
  'SCRIPT LOAD "return +"',
  "EVALSHA E0E1F9FABFC9D4800C877A703B823AC0578FF8DB 0",
];

function evaluate(name: string, script: string): string {
  return `${name} ${JSON.stringify(script)} ${INPUT}`;
}

for (const protocol of [2, 3]) {
  test(
    `lua: ${commands.length} scripts reply in RESP${protocol} as on Redis`,
    { skip },
    async (t) => {
      await using node = await redisNode();
      using ours = new RawRedisClient(node.port);
      using theirs = new RawRedisClient(await startRedis(t));
      for (const client of [ours, theirs]) await client.send(`HELLO ${protocol}`);
      const differences: string[] = [];
      for (const command of commands) {
        const replies = [ours, theirs].map((client) => client.send(command, "DEL {k}a {k}b"));
        const [got, expected] = (await Promise.all(replies)).map((reply) => JSON.stringify(reply));
        if (got !== expected) {
          differences.push(`${command}\n  Gramme: ${got}\n  Redis:  ${expected}`);
        }
      }
      assert.ok(differences.length === 0, differences.join("\n"));
    },
  );
}
