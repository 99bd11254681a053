/**
 * A differential test: it sends the same random commands to a node and to a real Redis server, and
 * expects identical reply bytes.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { until } from "../support/local-cluster.ts";
import { freePorts } from "../support/ports.ts";
import { redisProgram } from "../support/programs.ts";
import { drawCommand, drawLargeCommand } from "../support/redis-commands.ts";
import { redisNode, RawRedisClient } from "../support/raw-redis-client.ts";

const COMMANDS = 25 * Number(process.env["GRAMME_TEST_SEEDS"] ?? 200);
const LARGE_COMMANDS = COMMANDS / 10;
/** The commands whose replies have no defined order. */
const UNORDERED = /^(HGETALL|HKEYS|HVALS|SMEMBERS|SINTER|SUNION|SDIFF) /;
const { path, skip } = redisProgram("redis-server");

/** Reduces an error to its first word, and normalizes the negative zero that Redis can return. */
function normal(command: string, reply: string): string {
  if (UNORDERED.test(command)) return reply.split("\r\n").sort().join(" ");
  return reply
    .replace(/^(-\w+).*/, "$1")
    .replaceAll("$2\r\n-0\r", "$1\r\n0\r")
    .replaceAll(",-0\r", ",0\r");
}

for (const protocol of [2, 3]) {
  test(
    `redis: replies to ${COMMANDS + LARGE_COMMANDS} random commands in RESP${protocol} as Redis does`,
    { skip },
    async (t) => {
      const [port = 0] = await freePorts(1);
      const redis = spawn(path, ["--port", `${port}`, "--bind", "127.0.0.1", "--save", ""], {
        cwd: tmpdir(),
      });
      t.after(() => redis.kill());
      let output = "";
      redis.stdout.on("data", (chunk) => (output += String(chunk)));
      await until("redis-server is ready", () => output.includes("Ready to accept"));
      await using node = await redisNode();
      using ours = new RawRedisClient(node.port);
      using theirs = new RawRedisClient(port);
      for (const client of [ours, theirs]) await client.send(`HELLO ${protocol}`);
      const random = new Random(protocol);
      for (let count = 0; count < COMMANDS + LARGE_COMMANDS; count++) {
        if (count === COMMANDS) await Promise.all([ours.send("FLUSHALL"), theirs.send("FLUSHALL")]);
        const command = count < COMMANDS ? drawCommand(random) : drawLargeCommand(random);
        const [got, expected] = await Promise.all([ours.send(command), theirs.send(command)]);
        assert.deepEqual([command, normal(command, got)], [command, normal(command, expected)]);
      }
    },
  );
}
