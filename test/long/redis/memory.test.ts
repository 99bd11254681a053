/** The memory budget and backpressure, as a Redis client sees them. */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Key } from "#src/core/model/keys/key.ts";
import { RespServer } from "#src/gateway/redis/resp-server.ts";
import { TransactionWrites } from "#src/server/runtime/transaction-writes.ts";
import type { NodeSettings } from "#src/server/config/node-settings.ts";
import { runRedisProgram as runProgram } from "#src/gateway/redis/lazy-program-runner.ts";
import { startNode } from "#src/server/lifecycle/start-node.ts";

interface Served extends AsyncDisposable {
  readonly port: number;
  /** Sends inline commands on a new connection and returns the lines of the replies. */
  run(commands: readonly string[]): Promise<readonly string[]>;
}

async function serve(settings: Partial<NodeSettings>): Promise<Served> {
  const node = await startNode({ id: "n0", listen: "127.0.0.1:0", ...settings }, { runProgram });
  const server = await RespServer.start(node, { listen: "127.0.0.1:0" });
  return {
    port: server.port,
    run: async (commands) => {
      const socket = connect(server.port, "127.0.0.1").end(`${commands.join("\r\n")}\r\n`);
      return (await socket.toArray()).join("").split("\r\n").slice(0, -1);
    },
    [Symbol.asyncDispose]: async () => {
      await server.close();
      await node.stop();
    },
  };
}

test("memory: maxmemory limits the selected database, and its policy rejects or evicts", async () => {
  await using node = await serve({});
  const fill = Array.from({ length: 100 }, (_, index) => `SET k${index} ${"x".repeat(1_000)}`);
  assert.deepEqual(await node.run(["CONFIG SET maxmemory 20kb"]), ["+OK"]);
  assert.match((await node.run(fill)).at(-1)!, /^-OOM .*maxBytes is 20480/);
  assert.equal((await node.run(["SELECT 1", ...fill])).at(-1), "+OK");
  assert.deepEqual(await node.run(["CONFIG SET maxmemory-policy allkeys-lru"]), ["+OK"]);
  assert.deepEqual(new Set(await node.run(fill)), new Set(["+OK"]));
  const [size, ...info] = await node.run(["DBSIZE", "INFO"]);
  assert.ok(Number(size!.slice(1)) <= 21, size);
  assert.match(info.join(" "), / maxmemory:20480 .*_policy:allkeys-lru .* evicted_keys:[1-9]\d/);
  assert.deepEqual(await node.run(["CONFIG SET maxmemory 0"]), ["+OK"]);
  await node.run(fill);
  assert.deepEqual(await node.run(["DBSIZE"]), [":100"]);
});

test("memory: at the limit, writes fail with OOM while reads and deletes go on", async () => {
  await using node = await serve({ maxMemory: 16 * 1024 * 1024 });
  const keys = Array.from({ length: 600 }, (_, index) => `k${index}`);
  await node.run(["HSET h a 1 b 2"]);
  const replies = await node.run(keys.map((key) => `SET ${key} ${"x".repeat(15_000)}`));
  assert.equal(replies[0], "+OK");
  // The last two entries of the commit log count too, so small writes must replace the large ones.
  for (let reply = "+OK", index = 0; reply === "+OK"; index++) {
    for (const seconds of [900, 800]) await node.run([`EXPIRE k1 ${seconds}`]);
    reply = (await node.run([`SET rest${index} ${"x".repeat(15_000)}`]))[0]!;
    assert.match(reply, /^\+OK$|^-OOM .*--max-memory/);
    assert.ok(index < keys.length, "the limit must be reached");
  }
  // The commands below free a few bytes.
  const info = (await node.run(["INFO memory"])).join(" ");
  assert.match((await node.run(["HSET h c 3"]))[0]!, /^-OOM /);
  assert.deepEqual(await node.run(["STRLEN k0", "HDEL h a", "EXPIRE k0 99"]), [
    ":15000",
    ":1",
    ":1",
  ]);
  const field = (name: string): number => Number(new RegExp(` ${name}:(\\d+)`).exec(info)![1]);
  assert.equal(field("maxmemory"), 16 * 1024 * 1024);
  assert.ok(field("used_memory_dataset") >= field("maxmemory_dataset"));
  assert.deepEqual(await node.run([`DEL ${keys.slice(0, 200).join(" ")}`]), [":200"]);
  assert.deepEqual(await node.run(["SET again 1"]), ["+OK"]);
});

test("memory: commands that compute large values take turns, and keep their order", async (t) => {
  await using node = await serve({});
  const whenRoom = t.mock.method(TransactionWrites.prototype, "whenRoom");
  // A commit in memory can end before the next command starts, and then no command has to wait.
  const onFinished = Reflect.get(TransactionWrites.prototype, "onFinished");
  function finishLate(this: TransactionWrites, key: Key): void {
    setTimeout(() => onFinished.call(this, key), 100);
  }
  t.mock.method(TransactionWrites.prototype, "onFinished", finishLate);
  const keys = ["a", "b", "c", "d", "e"];
  const runs = keys.map((key) => node.run([`SETRANGE ${key} 9000000 x`, `APPEND ${key} y`]));
  for (const lengths of await Promise.all(runs)) {
    assert.deepEqual(lengths, [":9000001", ":9000002"]);
  }
  assert.ok(
    whenRoom.mock.calls.some(({ result }) => result !== undefined),
    "no command waited",
  );
  assert.deepEqual(await node.run(["SETRANGE f 16777215 x"]), [":16777216"]);
});

test("memory: the replies and writes of a running transaction count toward the budget", async () => {
  await using node = await serve({ maxMemory: 2 ** 24, request: { valueBytesMax: 2 ** 20 } });
  for (const command of [`EVAL "return {ok=('a'):rep(3e5)}" 1 k`, "SETRANGE k 900000 x"]) {
    const block = Array.from({ length: 20 }, () => command);
    const replies = await node.run(["MULTI", ...block, "EXEC", "EXISTS k"]);
    assert.match(replies.slice(-2).join(), /^-OOM .* held the most.*,:0$/, command);
  }
});

test("memory: multi-key commands wait for capacity instead of failing halfway", async () => {
  await using node = await serve({ request: { inFlightMax: 4 } });
  const keys = Array.from({ length: 200 }, (_, index) => `k${index}`);
  const replies = await node.run([`MSET ${keys.join(" 1 ")} 1`, `DEL ${keys.join(" ")}`]);
  assert.deepEqual(replies, ["+OK", ":200"]);
});

test("memory: a pipeline waits for capacity, whether or not its commands are transactions", async () => {
  await using node = await serve({ request: { inFlightMax: 4 } });
  const commands = Array.from({ length: 2_000 }, (_, at) =>
    at % 2 ? `SETRANGE k${at} 0 1` : `INCRBY k${at} 1`,
  );
  assert.deepEqual(new Set(await node.run(commands)), new Set([":1"]));
});

test("memory: a command without keys has a low limit on its arguments", async () => {
  await using node = await serve({});
  const [tooMany, pong] = await node.run([`COMMAND INFO${" get".repeat(2_000)}`, "PING"]);
  assert.match(tooMany!, /^-ERR too many arguments for 'command\|info'/);
  assert.equal(pong, "+PONG");
});

test("memory: without tokens, the first command of a connection may be large and slow", async () => {
  await using node = await serve({});
  const value = "x".repeat(2 * 1024 * 1024);
  const socket = connect(node.port, "127.0.0.1");
  const replies = socket.toArray();
  socket.write(`*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${value.length}\r\n${value}`);
  // The pool of unauthenticated connections checks their traffic every 100 ms.
  await sleep(500);
  socket.end("\r\n");
  assert.equal((await replies).join(""), "+OK\r\n");
});
