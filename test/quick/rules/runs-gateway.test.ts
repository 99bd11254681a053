/** How a Redis connection forms its runs, and keeps the order of its commands and replies. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { failed, type FailureCode } from "#src/core/protocol/outcomes.ts";
import type { RunClient } from "#src/core/protocol/request-client.ts";
import { RUN_BYTES_MAX, RUN_COMMANDS_MAX } from "#src/core/protocol/run.ts";
import { CommandOrder } from "#src/gateway/redis/session/command-order.ts";
import { controlSlices, VirtualGateway } from "../../support/redis/virtual-gateway.ts";
import {
  batchOf,
  ended,
  lasting,
  ModelServer,
  NO_QUORUM,
  settled,
  UNKNOWN,
} from "../../support/scenarios/model-server.ts";
import { requestOf } from "../../support/scenarios/model-store.ts";

/** In a sharded bucket, the keys `a` and `e` are in one partition, and `b` and `f` in another. */
const SHARDED: BucketSettings = { group: false };
const DYNAMO: BucketSettings = { kind: "dynamo" };
const [IN_DOUBT, NOT_MET] = ["-OUTCOME_UNKNOWN", "-QUORUM_NOT_MET"];

/** The model knows the scripts, and the gateway has two connections to a bucket `db0`. */
async function start(t: TestContext, db0: BucketSettings = {}) {
  controlSlices(t);
  const model = new ModelServer({ db0 });
  const gateway = new VirtualGateway(model, { clientOutboundBytesMax: 32 });
  await gateway.connect().send("SCRIPT_RO 1 x");
  await model.serveAll();
  model.submitted.length = 0;
  return { model, gateway, client: gateway.connect(), other: gateway.connect() };
}

function times<Item>(count: number, itemOf: (at: number) => Item): Item[] {
  return Array.from({ length: count }, (_, at) => itemOf(at));
}

test("rule R1: a Redis connection resends a run whole, and each command gets its real reply", async (t) => {
  const { model, client } = await start(t);
  await client.send("APPEND a 1", "APPEND a 2", "APPEND a 3");
  model.run(model.open[0], 2);
  await client.send("APPEND a 4");
  await model.fail(UNKNOWN);
  await model.fail(NO_QUORUM);
  await model.serveAll();
  const run = "append a 1, append a 2, append a 3";
  assert.deepEqual(model.texts, [run, run, run, "append a 3, append a 4"]);
  assert.deepEqual(client.replies, [1, 2, 3, 4]);
});

test("rule R2: no kind of write becomes a new call after an unknown outcome", async (t) => {
  const writes = ["SET a 1", "DEL a", "UNLINK a", "APPEND a 1", "SADD a 1", "SREM a 1"];
  for (const bucket of [DYNAMO, SHARDED]) {
    const { model, client } = await start(t, bucket);
    for (const [at, write] of writes.entries()) {
      await client.send(write);
      await model.answer(lasting(UNKNOWN));
      assert.deepEqual([model.open.length, client.replies[at]], [0, IN_DOUBT], write);
    }
  }
});

test("rule R2: a Redis connection does not send a write to a Dynamo bucket again", async (t) => {
  const { model, client } = await start(t, DYNAMO);
  await client.send("APPEND a 1", "SCRIPT 1 a 2", "MULTI", "APPEND a 3", "EXEC");
  for (let count = 0; count < 3; count++) await model.fail(UNKNOWN);
  assert.deepEqual(model.texts, ["append a 1", "[script a 2]", "[append a 3]"]);
  assert.deepEqual(client.replies, [IN_DOUBT, IN_DOUBT, "OK", "QUEUED", IN_DOUBT]);
});

test("rule R5: each command of a Redis run gets its own outcome, and only the rest is sent again", async (t) => {
  const { model, gateway, client } = await start(t);
  await client.send("SET a 1", "APPEND list 2", "APPEND b 33", "GET a", "APPEND b 4", "GET c");
  await model.serve(4);
  assert.deepEqual(client.replies, ["OK", "-WRONGTYPE", 2, "1"]);
  assert.deepEqual(model.openTexts, ["append b 4, get c"]);
  await model.serve();
  assert.deepEqual(client.replies.slice(4), [3, null]);
  assert.deepEqual([gateway.state.stats.hits, gateway.state.stats.misses], [1, 1]);
  assert.deepEqual(
    client.session.receipts.writes.map(({ key }) => key),
    ["db0/a", "db0/b", "db0/b"],
  );
});

test("rule R5: each program of a run gets its own result and receipt", async (t) => {
  const { model, client, other } = await start(t);
  await client.send("SCRIPT 1 a 1");
  await other.send("SCRIPT 2 a b 2");
  await client.send("SCRIPT 1 c 3", "SCRIPT 1 a 4");
  await model.serve();
  await model.serve(2);
  assert.deepEqual(model.openTexts, ["[script a 4]"]);
  await model.serve();
  assert.deepEqual([client.replies, other.replies], [[["1"], ["3"], ["124"]], [["12", "2"]]]);
  const { writes, last } = other.session.receipts;
  assert.deepEqual([writes.map(({ key }) => key), last?.needed], [["db0/a", "db0/b"], 1]);
});

test("rule R6: a Redis run has one bucket and one kind of command, and no write after a first read", async (t) => {
  const { model, client } = await start(t);
  await client.send("GET a", "GET b", "SET a 1", "GET a", "SCRIPT 1 a 2", "SETBIT b 3 1", "GET b");
  await model.serveAll();
  const runs = ["get a, get b", "set a 1, get a", "[script a 2] [setbit b 3]", "get b"];
  assert.deepEqual(model.texts, runs);
  // `MOVE` uses two buckets, and a key of a sharded one can be in the partition of a group.
  const requests = [requestOf("set a 1"), requestOf("set k2 2", "sharded")];
  assert.equal(new Set(requests.map(({ key }) => model.layout().partitioner.of(key))).size, 1);
  for (const request of requests) void client.session.keyspace.request(request);
  await model.untilQuiet();
  await model.serveAll();
  assert.deepEqual(model.texts.slice(runs.length), ["set a 1", "set k2 2"]);
});

test("rule R6: the clients of a hot key share a run only with the same token and options", async (t) => {
  const { model, gateway, client, other } = await start(t);
  const [timed, foreign] = [gateway.connect(), gateway.connect()];
  await timed.send("GRAMME.OPTIONS timeoutms 5000");
  Object.defineProperty(foreign.session, "client", { value: { token: "foreign" } });
  await client.send("APPEND a 1");
  await other.send("APPEND a 2");
  await client.send("GET a");
  await timed.send("APPEND a 3");
  await foreign.send("APPEND a 4");
  assert.deepEqual(model.openTexts, ["append a 1", "append a 3", "append a 4"]);
  await model.serve();
  const { text, client: sender } = model.open[2]!;
  assert.equal(text, "append a 2, get a");
  const senders = [sender!, (sender as RunClient).senderOfLater!(0)];
  assert.deepEqual(
    senders.map(({ address, command }) => `${address} ${command}`),
    [`${other.session.remote} append`, `${client.session.remote} get`],
  );
  assert.deepEqual(
    [model.open[0]!.request.timeoutMs, model.open[1]!.client!.token],
    [5000, "foreign"],
  );
  await model.serveAll();
  assert.equal(gateway.state.runsInFlight.size, 0);
});

test("rule R6: a queue does not mix the commands of connections whose options have come to differ", async (t) => {
  const { model, client, other } = await start(t);
  await client.send("APPEND a 1");
  await other.send("APPEND a 2");
  await client.send("APPEND a 3");
  other.session.options = { ...other.session.options, timeoutMs: 5_000 };
  await model.serveAll();
  assert.deepEqual(model.texts, ["append a 1", "append a 2", "append a 3"]);
});

test("redis runs: a run stays within its limits, and grows again after a partial one", async (t) => {
  const { model, client } = await start(t);
  const lengthsOf = async (lines: readonly string[], count = Infinity): Promise<number[]> => {
    model.submitted.length = 0;
    await client.send(...lines);
    await model.serve(count);
    await model.serveAll();
    return model.texts.map((text) => text.split(/, |\] /).length);
  };
  const half = "v".repeat(RUN_BYTES_MAX / 2 - "db0/a".length);
  assert.deepEqual(await lengthsOf(times(RUN_COMMANDS_MAX + 1, () => "DEL a")), [256, 1]);
  assert.deepEqual(await lengthsOf([`SET a ${half}`, `SET a ${half}`, "DEL a"]), [2, 1]);
  assert.deepEqual(await lengthsOf(times(33, () => "SCRIPT_RO 1 b")), [32, 1]);
  assert.deepEqual(await lengthsOf(times(2, () => `MSET c ${half} d ${half} e ${half}`)), [1, 1]);
  assert.deepEqual(await lengthsOf(times(3, () => `SCRIPT_RO 1 b ${half.slice(99)}`)), [2, 1]);
  assert.deepEqual(
    await lengthsOf(
      times(16, () => "DEL a"),
      1,
    ),
    [16, 2, 4, 8, 1],
  );
});

test("redis runs: scripts share a transaction only if their keys are together", async (t) => {
  const { model, client } = await start(t, SHARDED);
  await client.send("SCRIPT 1 a 1", "SCRIPT 1 {a}x 2", "SCRIPT 1 e 3", "SCRIPT 1 a 4");
  await model.serveAll();
  assert.deepEqual(model.texts, ["[script a 1] [script {a}x 2]", "[script e 3]", "[script a 4]"]);
});

test("rule R7: all writes of a Redis run with an unknown outcome fail, and none is sent again", async (t) => {
  for (const end of [settled, lasting]) {
    const { model, client } = await start(t);
    await client.send("APPEND a 1", "DEL b", "APPEND a 2");
    await client.send("APPEND a 3");
    await model.answer(end(UNKNOWN));
    assert.deepEqual(client.replies, [IN_DOUBT, IN_DOUBT, IN_DOUBT]);
    assert.deepEqual(model.openTexts, ["append a 3"]);
  }
});

test("rule R7: programs are sent in smaller runs only after a failure that one of them may have caused", async (t) => {
  const run = "[script a 1] [script a 2]";
  const faults = [
    "VALUE_TOO_LARGE",
    "BUCKET_FULL",
    "OUT_OF_MEMORY",
    "DISK_FULL",
    "INVALID_REQUEST",
  ];
  for (const code of [...faults, "OUTCOME_UNKNOWN", "QUORUM_NOT_MET"] as FailureCode[]) {
    const { model, client } = await start(t, DYNAMO);
    await client.send("SCRIPT 1 a 1", "SCRIPT 1 a 2");
    await model.answer(lasting(failed(code, "refused")));
    await model.serveAll();
    const isFault = faults.includes(code);
    assert.deepEqual(model.texts, isFault ? [run, "[script a 1]", "[script a 2]"] : [run]);
    assert.deepEqual(client.replies, isFault ? [["1"], ["12"]] : [`-${code}`, `-${code}`]);
  }
  const { model, client } = await start(t);
  await client.send("SCRIPT 1 a 1", "SCRIPT 1 a abort", "SCRIPT 1 a 2");
  await model.serveAll();
  assert.deepEqual(client.replies, [["1"], "-ABORTED", ["12"]]);
});

test("rule R4: a program that needs its source or more time is a new call, and keeps its place", async (t) => {
  const { model, client } = await start(t);
  await client.send("SCRIPT 1 a 1", "SCRIPT 1 a 2", "APPEND a 3");
  const next = async (status: "needs-time" | "needs-sources"): Promise<unknown[]> => {
    await model.answer(ended({ status }));
    const [{ text, request }] = model.open as [(typeof model.open)[0]];
    const { sources, limitMs } = batchOf(request);
    return [text, sources.length, limitMs, request.timeoutMs];
  };
  assert.deepEqual(await next("needs-sources"), ["[script a 1] [script a 2]", 1, 0, 0]);
  assert.deepEqual(await next("needs-time"), ["[script a 1]", 0, 0, 0]);
  assert.deepEqual(await next("needs-time"), ["[script a 1]", 0, 30_000, 60_000]);
  await model.serve();
  await next("needs-sources");
  await model.answer(ended({ status: "needs-sources" }));
  await model.serveAll();
  assert.deepEqual(client.replies, [["1"], "-ERR", 2]);
  await client.send("GRAMME.OPTIONS timeoutms 5000", "SCRIPT 1 a 4");
  assert.deepEqual(await next("needs-sources"), ["[script a 4]", 1, 0, 5_000]);
  assert.deepEqual(await next("needs-time"), ["[script a 4]", 1, 2_500, 5_000]);
});

test("redis runs: a refusal fails the commands that it concerns, and the others go on in order", async (t) => {
  const write = ["SET a 1", "GET a", "APPEND a 2", "DEL a"];
  const [busy, down] = ["-OVERLOADED", "-UNAVAILABLE"];
  for (const [code, lines, replies] of [
    ["QUORUM_NOT_MET", write, [NOT_MET, NOT_MET, NOT_MET, NOT_MET]],
    ["OVERLOADED", write, [busy, null, busy, 0]],
    ["UNAVAILABLE", write, [down, null, down, 0]],
    ["OVERLOADED", ["DEL a", "SET a 1", "GET a"], [busy, busy, busy]],
    ["DAMAGED", write, ["-DAMAGED", null, 1, 1]],
  ] as const) {
    const { model, client } = await start(t);
    await client.send(...lines);
    await model.answer(lasting(failed(code, "refused")));
    await model.serveAll();
    assert.deepEqual(client.replies, replies);
  }
});

test("rule R9: a connection has one run in flight for each partition, also while that is retried", async (t) => {
  const { model, client } = await start(t, SHARDED);
  await client.send("SET a 1", "SET b 2");
  await client.send("SET e 3", "SET f 4", "SCRIPT 1 a 5");
  assert.deepEqual(model.openTexts, ["set a 1", "set b 2"]);
  await model.fail(NO_QUORUM);
  assert.deepEqual(model.openTexts, ["set b 2", "set a 1"]);
  await model.serve();
  assert.deepEqual(model.openTexts, ["set a 1", "set f 4"]);
  await model.serve();
  await model.serve();
  await model.serve();
  await client.send("GET a");
  assert.deepEqual(model.openTexts, ["[script a 5]"]);
  await model.serveAll();
  await client.send("GET e");
  await model.serveAll();
  assert.deepEqual(client.replies, ["OK", "OK", "OK", "OK", ["15"], "15", "3"]);
});

test("rule R9: a connection with open commands does not join the queue of a hot key", async (t) => {
  const { model, client, other } = await start(t);
  await other.send("APPEND hot 1");
  await client.send("SET a 2");
  await client.send("APPEND hot 3");
  await model.serve();
  assert.deepEqual(model.openTexts, ["set a 2"]);
});

test("rule R10: the commands that a run has not reached precede those that have arrived since", async (t) => {
  const { model, client } = await start(t);
  await client.send("APPEND a 1", "APPEND a 2", "APPEND a 3", "APPEND a 4");
  await client.send("APPEND a 5");
  await model.serve(2);
  await client.send("GET a");
  assert.deepEqual(model.openTexts, ["append a 3, append a 4, append a 5"]);
  await model.answer(failed("WRONG_TYPE", "only the first command has run"));
  await model.serveAll();
  assert.deepEqual(client.replies, [1, 2, "-WRONGTYPE", 3, 4, "1245"]);
});

test("rule R11: a read with an unknown outcome is repeated unless a write of its connection follows it", async (t) => {
  const { model, client, other } = await start(t);
  await client.send("APPEND a 0");
  await client.send("SET a 1", "GET a");
  await other.send("GET a");
  await client.send("SET a 2", "GET a", "GET b");
  await model.serve();
  model.run();
  await model.answer(settled(UNKNOWN));
  assert.deepEqual(model.openTexts, ["get a, get a, get b"]);
  await model.serveAll();
  assert.deepEqual(client.replies, [1, IN_DOUBT, IN_DOUBT, IN_DOUBT, "2", null]);
  assert.deepEqual(other.replies, ["2"]);
});

test("rule R11: a script that only reads is repeated twice, unless a script that writes follows it", async (t) => {
  const { model, client } = await start(t, DYNAMO);
  await client.send("SCRIPT_RO 1 a", "SCRIPT 1 a 1", "SCRIPT_RO 1 b");
  for (let count = 0; count < 3; count++) await model.answer(UNKNOWN);
  assert.deepEqual(model.texts.slice(1), ["[script_ro b]", "[script_ro b]"]);
  assert.deepEqual(client.replies, [IN_DOUBT, IN_DOUBT, IN_DOUBT]);
});

test("rule R12: in a Dynamo bucket, only reads and the commands of other slots are in flight together", async (t) => {
  const { model, client } = await start(t, DYNAMO);
  await client.send("SET a 1", "GET b", "GET {b}x", "GET {a}x", "SET b 2", "SET a 3", "SET a 4");
  for (const open of [
    ["set a 1", "get b", "get {b}x"],
    ["get {a}x", "set b 2"],
    ["set a 3"],
    ["set a 4"],
  ]) {
    for (let count = open.length; count > 0; count--) {
      assert.deepEqual(model.openTexts, open.slice(0, count));
      await model.serve(1, model.open.at(-1));
    }
  }
  assert.deepEqual(client.replies, ["OK", null, null, null, "OK", "OK", "OK"]);
});

test("rule R13: after a move into a group, a command of several keys does not overtake a write", async (t) => {
  const { model, client } = await start(t, SHARDED);
  await client.send("SET f 0", "SET b 1");
  model.setBuckets({});
  await client.send("MGET a b", "SET a 2", "SET b 3");
  await model.serveAll();
  assert.deepEqual(client.replies, ["OK", "OK", [null, "1"], "OK", "OK"]);
  assert.deepEqual(model.texts.slice(-2), ["[mget a b]", "set a 2, set b 3"]);
});

test("rule R13: the later request of a command joins the queue that its key had before a move", async (t) => {
  const { model, client } = await start(t, SHARDED);
  await client.send("SET f 0", "SET b 1", "MSET a 2 b 2 a 2");
  model.setBuckets({});
  await model.serve(1, model.open[1]);
  assert.deepEqual(model.openTexts, ["set f 0, set b 1"]);
  await model.serveAll();
  assert.deepEqual(client.replies, ["OK", "OK", "OK"]);
});

test("rule R14: all later commands wait for a write of several requests", async (t) => {
  for (const later of ["GET b", "APPEND b 2", "SCRIPT_RO 1 b"]) {
    const { model, client } = await start(t, SHARDED);
    await client.send("GET c", "MSET a 1 b 1 a 1", later);
    await model.serve();
    assert.deepEqual(model.openTexts, ["set a 1"]);
    await model.serve();
    assert.deepEqual(model.openTexts, ["set b 1"]);
    await model.serveAll();
    assert.equal(client.replies.length, 3);
  }
});

test("rule R14: later writes wait for a read of several requests, and later reads do not", async (t) => {
  for (const write of ["SET b 1", "SCRIPT 1 b 1", "MSET b 1 c 1"]) {
    const { model, client } = await start(t, SHARDED);
    await client.send(`MGET ${"a ".repeat(64)}b`, "GET c", "MGET d d", write, "GET g");
    assert.equal(model.open.length, 3);
    await model.serveAll();
    assert.deepEqual(
      client.replies[0],
      times(65, () => null),
    );
    assert.equal(client.replies.length, 5);
  }
});

test("rule R14: later commands wait for a write that waits for the lock of its key", async (t) => {
  const { model, gateway, client } = await start(t);
  void gateway.state.keyLocks.acquire(keyOf("db0", "a"), undefined, Infinity);
  await client.send("GET a", "SET a 1", "GET a", "SET b 2");
  await model.serveAll();
  gateway.state.keyLocks.release(keyOf("db0", "a"));
  await model.untilQuiet();
  await model.serveAll();
  assert.deepEqual(model.texts, ["get a", "set a 1", "get a", "set b 2"]);
});

test("rule R15: an exclusive command starts only after the earlier commands have ended", async (t) => {
  const names = ["SELECT 1", "EXEC", "WATCH b", "PUBLISH c m", "GRAMME.OPTIONS", "GRAMME.BUCKET"];
  const others = [
    "AUTH t",
    "HELLO",
    "RESET",
    "FLUSHDB",
    "DBSIZE",
    "KEYS *",
    "BLPOP b 0",
    "WAIT 1 0",
  ];
  const { gateway } = await start(t, SHARDED);
  for (const line of [...names, ...others, `EVALSHA ${"0".repeat(40)} 0`]) {
    const client = gateway.connect();
    await client.send("SET a 1", line);
    assert.equal(client.session.lastCommand, "set", line);
  }
});

test("rule R15: later commands wait for a block, also in other partitions", async (t) => {
  const { model, client } = await start(t, SHARDED);
  await client.send("SET b 1", "MULTI", "APPEND a 2", "SELECT 1", "EXEC", "GET b");
  for (const text of ["set b 1", "[append a 2]", "get b"]) {
    assert.deepEqual(model.openTexts, [text]);
    await model.serve();
  }
  assert.deepEqual(client.replies, ["OK", "OK", "QUEUED", "QUEUED", [1, "OK"], null]);
});

test("rule R15: no read starts beside an exclusive command that only reads", async (t) => {
  const { gateway, client } = await start(t);
  const order = new CommandOrder(client.session.runs);
  const [keys, get] = ["keys", "get"].map((name) => gateway.state.commands.named(name)!);
  order.tryStart({ command: keys!, args: [] }, true);
  order.onPending(keys!);
  assert.equal(order.tryStart({ command: get!, args: [] }, false), false);
});

test("rule R16: the commands behind a suppressed reply start, although nothing is written", async (t) => {
  const { model, client } = await start(t);
  await client.send("CLIENT REPLY OFF", "SET a 1", "SELECT 0", "CLIENT REPLY ON", "GET a");
  await model.serveAll();
  assert.deepEqual(client.replies, ["OK", "1"]);
});

test("rule R16: replies keep the order of their commands, whichever partition answers first", async (t) => {
  const { model, client } = await start(t, SHARDED);
  await client.send("APPEND a 1", "ECHO x", "APPEND b 22", "NONSENSE", "SCRIPT 1 c 3");
  await model.serve(1, model.open[2]);
  await model.serve(1, model.open[1]);
  assert.deepEqual(client.replies, []);
  await model.serve();
  assert.deepEqual(client.replies, [1, "x", 2, "-ERR", ["3"]]);
});

test("rule R16: a slow reader gets each reply once, except those that it has turned off", async (t) => {
  const { model, client } = await start(t, SHARDED);
  const value = "v".repeat(40);
  client.socket.setReading(false);
  await client.send(`SET a ${value}`, "GET a", "GET a", "APPEND b 1", "SCRIPT 1 c 2", "GET a");
  await model.serveAll();
  await client.send("CLIENT REPLY SKIP", "APPEND b 3", "GET b");
  client.socket.setReading(true);
  await model.untilQuiet();
  await model.serveAll();
  assert.deepEqual(client.replies, ["OK", value, value, 1, ["2"], value, "13"]);
});

test("rule R17: a closed connection drops the commands behind its waiting program too", async (t) => {
  const { model, client, other } = await start(t);
  await client.send("APPEND a 1");
  await client.send("SET a 2", "SETBIT a 3 1", "SET done 4", "SCRIPT 1 a 5");
  await other.send("SCRIPT 1 a 6", "SET b 7");
  client.socket.destroy();
  await model.untilQuiet();
  await model.serveAll();
  assert.deepEqual(model.texts, ["append a 1", "set a 2", "[script a 6]", "set b 7"]);
  assert.deepEqual(other.replies, [["26"], "OK"]);
});

test("rule R17: a command that goes on after its connection has closed does not pass a dropped program", async (t) => {
  for (const first of [0, 1]) {
    const { model, gateway, client } = await start(t, SHARDED);
    await client.send("SET b 1", "SCRIPT 1 b 2", "MSET a 3 b 3 a 3");
    client.socket.destroy();
    await model.untilQuiet();
    await model.serve(1, model.open[first]);
    await model.serveAll();
    assert.deepEqual(model.texts, ["set b 1", "set a 3"]);
    assert.equal(gateway.state.stats.errorCount, 2, "both commands have ended");
  }
});

test("rule R18: scripts with an unknown outcome close the connection, and its unsent scripts never run", async (t) => {
  const { model, client, other } = await start(t);
  await client.send("SCRIPT 1 a 1", "SCRIPT 1 a 2");
  await client.send("SCRIPT 1 a 3");
  await other.send("SCRIPT 1 a 4");
  await model.answer(settled(UNKNOWN));
  assert.deepEqual([client.socket.writable, client.replies], [false, []]);
  assert.deepEqual(model.openTexts, ["[script a 4]"]);
});

test("rule R18: the connection stays open if another command would lose its reply", async (t) => {
  for (const [line, reply] of [
    ["APPEND b 2", 1],
    ["SCRIPT 1 b 2", ["2"]],
    ["APPEND a 2", 1],
  ] as const) {
    const { model, client, other } = await start(t, SHARDED);
    await client.send("SCRIPT 1 a 1", line);
    await other.send("SCRIPT_RO 1 a");
    await model.answer(settled(UNKNOWN), model.open[model.openTexts.indexOf("[script a 1]")]);
    await model.serveAll();
    assert.deepEqual([client.socket.writable, client.replies], [true, [IN_DOUBT, reply]]);
  }
  const { model, client } = await start(t);
  client.socket.setReading(false);
  await client.send("APPEND a 1", "SCRIPT 1 a 2");
  await model.serve();
  await model.answer(settled(UNKNOWN));
  assert.ok(client.socket.writable, "the first reply has not left the gateway");
});

test("rule R18: a script whose unknown outcome was reported does not count for a later one", async (t) => {
  const { model, client } = await start(t);
  for (let round = 0; round < 2; round++) {
    await client.send("SCRIPT 1 a 1", "APPEND b 2");
    await model.answer(settled(UNKNOWN));
    await model.serveAll();
  }
  assert.deepEqual(client.replies, [IN_DOUBT, 1, IN_DOUBT, 2]);
});

test("rule R18: a block with an unknown outcome ends the connection, and no later command starts", async (t) => {
  const { model, client } = await start(t);
  await client.send("MULTI", "APPEND a 1", "EXEC", "MULTI", "APPEND a 2", "EXEC", "APPEND a 3");
  await model.answer(lasting(NO_QUORUM));
  await model.answer(settled(UNKNOWN));
  assert.deepEqual(client.replies, ["OK", "QUEUED", NOT_MET, "OK", "QUEUED"]);
  assert.deepEqual([client.socket.writable, model.openTexts], [false, []]);
});
