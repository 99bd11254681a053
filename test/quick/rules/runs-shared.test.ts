/** How the Redis connections of one tick share a run, and how they part if a command must wait. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { failed } from "#src/core/protocol/outcomes.ts";
import { RUN_BYTES_MAX, RUN_COMMANDS_MAX } from "#src/core/protocol/run.ts";
import { SMALL_ROW_BYTES } from "#src/core/storage/engine.ts";
import { controlSlices, VirtualGateway } from "../../support/redis/virtual-gateway.ts";
import { ModelServer, settled, UNKNOWN } from "../../support/scenarios/model-server.ts";
import { requestOf } from "../../support/scenarios/model-store.ts";

const IN_DOUBT = "-OUTCOME_UNKNOWN";

function start(t: TestContext, db0: BucketSettings = {}, nodeCount?: number) {
  controlSlices(t);
  const model = new ModelServer({ db0 }, nodeCount);
  const gateway = new VirtualGateway(model);
  const clients = times(4, () => gateway.connect());
  /** Each connection sends its commands, which commas separate. All of them arrive in one tick. */
  const sendTogether = async (...pipelines: readonly string[]): Promise<void> => {
    for (const [at, pipeline] of pipelines.entries()) clients[at]!.write(...pipeline.split(", "));
    await model.untilQuiet();
  };
  /** The open requests. A shared one is in braces. */
  const open = (): readonly string[] =>
    model.open.map(({ request, text }) => (request.isShared ? `{${text}}` : text));
  const replies = (): unknown[] => clients.map((client) => client.replies);
  return { model, gateway, clients, sendTogether, open, replies };
}

function times<Item>(count: number, itemOf: (at: number) => Item): Item[] {
  return Array.from({ length: count }, (_, at) => itemOf(at));
}

function repeated(count: number, line: string): string {
  return times(count, () => line).join(", ");
}

test("rule R5: each connection of a shared run gets its own outcomes, receipts and statistics", async (t) => {
  const { model, gateway, clients, sendTogether, open, replies } = start(t);
  await sendTogether("SET a 1, SET b 2", "SET c 3", "SET a 4");
  assert.deepEqual(open(), ["{set a 1, set b 2, set c 3, set a 4}"]);
  const { client: sender } = model.open[0]!;
  assert.deepEqual(
    [sender!, ...times(3, sender!.senderOfLater!)].map(({ address }) => address),
    [0, 0, 1, 2].map((at) => clients[at]!.session.remote),
  );
  await model.serve();
  await sendTogether("GET c", "GET a, GET d", "GET b");
  assert.deepEqual(open(), ["{get c, get a, get d, get b}"]);
  await model.serve();
  assert.deepEqual(replies(), [["OK", "OK", "3"], ["OK", "4", null], ["OK", "2"], []]);
  assert.deepEqual(
    clients.map(({ session }) => session.receipts.writes.map(({ key }) => key)),
    [["db0/a", "db0/b"], ["db0/c"], ["db0/a"], []],
  );
  assert.deepEqual([gateway.state.stats.hits, gateway.state.stats.misses], [3, 1]);
});

test("shared runs: the request is sent in the tick in which its commands arrive", async (t) => {
  const { clients, open } = start(t);
  for (const client of clients) client.write("GET a");
  await nextTurn();
  assert.deepEqual(open(), ["{get a, get a, get a, get a}"]);
});

test("rule R19: gets share only with gets, and puts only with puts", async (t) => {
  const { model, sendTogether, open } = start(t);
  await sendTogether("GET a", "SET b 1", "GET c, SET c 2", "SET d 3");
  assert.deepEqual(open(), ["{get a, get c}", "{set b 1, set d 3}"]);
  await model.serveAll();
  await sendTogether("SET a 1, GET a", "DEL b", "DEL c", "SET d 2");
  assert.deepEqual(open(), ["set a 1, get a", "del b", "del c", "set d 2"]);
});

test("rule R19: a shared run has one partition of one linearizable bucket", async (t) => {
  // The keys `a` and `e` are in one partition, and `b` and `f` in another.
  const sharded = start(t, { group: false });
  await sharded.sendTogether("GET a", "GET b", "GET e", "GET f");
  assert.deepEqual(sharded.open(), ["{get a, get e}", "{get b, get f}"]);
  const dynamo = start(t, { kind: "dynamo" });
  await dynamo.sendTogether("GET a", "GET a");
  assert.deepEqual(dynamo.open(), ["get a", "get a"]);
  const { model, clients, open } = start(t);
  const requests = [requestOf("set a 1"), requestOf("set k2 2", "sharded")];
  assert.equal(new Set(requests.map(({ key }) => model.layout().partitioner.of(key))).size, 1);
  for (const [at, each] of requests.entries()) void clients[at]!.session.keyspace.request(each);
  await model.untilQuiet();
  assert.deepEqual(open(), ["set a 1", "set k2 2"]);
});

test("rule R19: a shared run has one token and no options", async (t) => {
  const { clients, sendTogether, open } = start(t);
  Object.defineProperty(clients[1]!.session, "client", { value: { token: "foreign" } });
  await clients[2]!.send("GRAMME.OPTIONS timeoutms 5000");
  await sendTogether("GET a", "GET b", "GET c", "GET d");
  assert.deepEqual(open(), ["get c", "{get a, get d}", "get b"]);
});

test("rule R19: a run with a large value or a large row is not shared", async (t) => {
  const { model, gateway, sendTogether, open } = start(t);
  const small = "v".repeat(SMALL_ROW_BYTES - 1);
  await sendTogether(`SET a 1, SET b ${small}v`, `SET c ${small}`, "SET d 2");
  assert.deepEqual(open(), [`set a 1, set b ${small}v`, `{set c ${small}, set d 2}`]);
  await model.serveAll();
  gateway.rowBytes.set("db0/b", SMALL_ROW_BYTES);
  await sendTogether("GET a", "GET b", "GET c");
  assert.deepEqual(open(), ["get b", "{get a, get c}"]);
});

test("shared runs: a request takes whole runs, up to the limits of one run", async (t) => {
  const { model, sendTogether } = start(t);
  const lengthsOf = async (line: string, ...counts: number[]): Promise<number[]> => {
    model.submitted.length = 0;
    await sendTogether(...counts.map((count) => repeated(count, line)));
    await model.serveAll();
    return model.submitted.map(({ request }) => 1 + request.later.length);
  };
  assert.deepEqual(await lengthsOf("GET a", RUN_COMMANDS_MAX - 60, 60, 50, 50), [256, 100]);
  const put = `SET a ${"v".repeat(RUN_BYTES_MAX / 64 - "db0/a".length)}`;
  assert.deepEqual(await lengthsOf(put, 30, 30, 4, 1), [64, 1]);
});

test("rule R20: after a shared run has ended at a command, each queue with a rest goes alone", async (t) => {
  const { model, sendTogether, open, replies } = start(t);
  model.busyKeys.add(keyOf("db0", "busy"));
  await sendTogether("SET a 1, SET b 1", "SET c 2, SET busy 2", "SET d 3, SET e 3", "SET f 4");
  await model.serve();
  assert.deepEqual(replies(), [["OK", "OK"], ["OK"], [], []]);
  assert.deepEqual(open(), ["set busy 2", "set d 3, set e 3", "set f 4"]);
  await model.serveAll();
  assert.deepEqual(replies(), [["OK", "OK"], ["OK", "OK"], ["OK", "OK"], ["OK"]]);
});

test("rule R20: a shared run whose first command would wait fails no command, and is not retried", async (t) => {
  for (const [first, second, isResent, expected] of [
    ["GET busy", "GET a", false, null],
    ["SET busy 1", "SET a 2", false, "OK"],
    ["SET busy 1", "SET a 2", true, "OK"],
  ] as const) {
    const { model, sendTogether, open, replies } = start(t);
    model.busyKeys.add(keyOf("db0", "busy"));
    await sendTogether(first, second);
    if (isResent) await model.fail(UNKNOWN);
    await model.serve();
    assert.deepEqual(open(), [first.toLowerCase(), second.toLowerCase()]);
    await model.serveAll();
    assert.deepEqual(replies(), [[expected], [expected], [], []]);
  }
});

test("shared runs: a queue shares its next run, unless the last one was shared and has left a rest", async (t) => {
  const { model, clients, sendTogether, open } = start(t);
  const shareWith = async (count: number): Promise<void> => {
    clients[3]!.write("GET z");
    await model.serve(count);
  };
  await sendTogether("GET a", "GET b, GET c");
  await sendTogether("GET d", "GET e");
  await shareWith(2);
  assert.deepEqual(open(), ["get c, get e", "{get d, get z}"]);
  await model.serve(Infinity, model.open[1]);
  await shareWith(1);
  assert.deepEqual(open(), ["{get e, get z}"]);
});

test("shared runs: the scripts behind a shared run are still split if one of them fails", async (t) => {
  const { model, sendTogether, open, replies } = start(t);
  await sendTogether("SET a 1, SCRIPT 1 a abort, SCRIPT 1 a 2", "SET b 3");
  assert.deepEqual(open(), ["{set a 1, set b 3}"]);
  await model.serveAll();
  assert.deepEqual(replies()[0], ["OK", "-ABORTED", ["12"]]);
});

test("rule R7: an unknown outcome fails all writes of a shared run, and none is sent again", async (t) => {
  const { model, sendTogether, open, replies } = start(t);
  await sendTogether("SET a 1", "SET b 2, SET c 3");
  await model.answer(settled(UNKNOWN));
  assert.deepEqual([replies(), open()], [[[IN_DOUBT], [IN_DOUBT, IN_DOUBT], [], []], []]);
});

test("rule R10: an error of the first command of a shared run fails only that command", async (t) => {
  const { model, sendTogether, open, replies } = start(t);
  await sendTogether("SET a 1, SET b 1", "SET c 2, SET d 2", "SET e 3");
  await model.answer(failed("BUCKET_FULL", "no room"));
  assert.deepEqual(open(), ["set b 1", "set c 2, set d 2", "set e 3"]);
  await model.serveAll();
  assert.deepEqual(replies(), [["-OOM", "OK"], ["OK", "OK"], ["OK"], []]);
});

test("shared runs: a conflict of a run that is not shared is the error of its first command", async (t) => {
  const { model, sendTogether, replies } = start(t);
  await sendTogether("SET a 1");
  await model.answer(failed("CONFLICT", "refused"));
  assert.deepEqual(replies()[0], ["-CONFLICT"]);
});

test("rule R21: no run is shared while the disk is slow, or on the only member of a cluster", async (t) => {
  const [slow, single] = [start(t), start(t, {}, 1)];
  slow.gateway.loader.isActive = true;
  for (const { sendTogether, open } of [slow, single]) {
    await sendTogether("GET a", "GET b");
    assert.deepEqual(open(), ["get a", "get b"]);
  }
});
