/** The rules by which a follower answers gets. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Deadline, type DeadlineTarget, DeadlineWheel } from "#src/core/base/deadlines.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { readRepair } from "#src/core/protocol/messages.ts";
import type { CoreReceipt } from "#src/core/protocol/outcomes.ts";
import { recordBytesOf } from "#src/core/storage/row.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import type { OpenRequest } from "../../support/scenarios/log-calls.ts";
import { PARTITION, SteppedLogs, type SteppedNode } from "../../support/scenarios/stepped-logs.ts";
import { FAST_GC } from "../../support/scenarios/gc-cluster.ts";
import { valueOf } from "../../support/scenarios/one-member.ts";
import {
  put as putItem,
  type TestScope,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";
import { LogStore } from "#src/core/commit-log/log-store.ts";
import type { LogMessage } from "#src/core/commit-log/messages.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { Replica } from "#src/core/replica/replica.ts";
import type { CommandEntry, SimulatedCommand } from "#src/sim/cluster/commands.ts";
import { KEY, logCluster } from "../../support/scenarios/log-cluster.ts";

const OTHER = "{0}other";
const FIVE = { nodes: 5, replicas: 5 };
/** Neither hints nor anti-entropy then bring a node the entries that it has missed. */
const NO_HINTS = { config: { hintBytesMax: 0, hintBytesPerTargetMax: 0 } };
const REPAIRS = [{ kind: "anti-entropy" }, { kind: "stream" }] as const;
/** After this time, an idle log is empty, and a follower compares its root again. */
const IDLE_MS = 1_000;

/** The key has the value "1", and the third node answers its gets. */
function withFollower(options: Parameters<typeof logCluster>[0] = {}) {
  const cluster = logCluster({ ...NO_HINTS, ...options });
  const { sim, client, first, third, put, get } = cluster;
  let coordinator: NodeId | undefined;
  sim.observe({
    onResponse: (_node, _id, outcome) => {
      coordinator = outcome.kind === "failed" ? undefined : outcome.receipt.coordinator;
    },
  });
  /** Returns the values of a get, and the node that has read them. */
  const read = (node: NodeId = third) => [get(node), coordinator];
  /** The first get is forwarded, and makes the node compare its root. */
  const compare = (node: NodeId = third): void => {
    sim.runFor(IDLE_MS);
    get(node);
    sim.runFor(20);
  };
  const runOf = (commands: readonly SimulatedCommand[]) => {
    let entries: readonly CommandEntry[] = [];
    client.sendRun(commands, third, {}, (ended) => (entries = ended));
    sim.runFor(20);
    return [entries.map(({ reply }) => reply?.values), coordinator];
  };
  assert.equal(put(first, "1"), "ok");
  compare();
  assert.deepEqual(read(), [["1"], third]);
  return { ...cluster, read, compare, runOf };
}

const getOf = (key: string) => ({ kind: "get", key }) as const;
const isOfLeader = (message: { kind: string }): boolean =>
  (message as LogMessage & { kind: "log-confirmed" }).position !== undefined;

for (const options of [{}, FIVE]) {
  const voters = options === FIVE ? 5 : 3;
  test(`rule L54: a follower returns the write that has just been acknowledged, with ${voters} voters`, () => {
    const { first, third, put, read, check } = withFollower(options);
    for (const value of ["2", "3", "4"]) {
      assert.equal(put(first, value), "ok");
      assert.deepEqual([read(), read()], Array(2).fill([[value], third]));
    }
    check();
  });
}

test("the gets of a tick share one barrier, which only the leader of three voters gets", () => {
  const { sim, client, first, second, third, hold } = withFollower();
  const [toLeader, toOther] = [first, second].map((to) => hold({ to, kind: "log-confirm" }));
  let ended = 0;
  for (let count = 0; count < 20; count++) client.send(getOf(KEY), third, {}, () => ended++);
  sim.runFor(20);
  assert.deepEqual([toLeader!.messages.length, toOther!.messages.length, ended], [1, 0, 0]);
  toLeader!.release();
  assert.equal(ended, 20);
});

test("a follower answers a run up to the first key that needs its leader", () => {
  const { sim, first, third, run, runOf, check } = withFollower();
  run(first, { kind: "put", key: OTHER, value: "x", ttlMs: 50 });
  assert.deepEqual(runOf([KEY, OTHER, "{0}none"].map(getOf)), [[["1"], ["x"], []], third]);
  sim.runFor(100);
  assert.deepEqual(runOf([KEY, OTHER, KEY].map(getOf)), [[["1"]], third]);
  assert.deepEqual(runOf([OTHER, KEY].map(getOf)), [[[], ["1"]], first]);
  assert.deepEqual(runOf([OTHER, KEY].map(getOf)), [[[], ["1"]], third]);
  assert.equal(runOf([getOf(KEY), { kind: "query", key: OTHER, type: undefined }])[1], first);
  check();
});

test("a follower fails a run whose first key is a collection, and ends one that is too large", () => {
  const { first, third, run, runOf, check } = withFollower();
  const push = { kind: "push", end: "last", value: "x" } as const;
  run(first, { kind: "mutate", key: "{0}list", type: "list", steps: [push] });
  assert.deepEqual(runOf(["{0}list", KEY].map(getOf)), [[undefined], undefined]);
  assert.deepEqual(runOf([KEY, "{0}list", KEY].map(getOf)), [[["1"], undefined, ["1"]], third]);
  const value = "x".repeat(300_000);
  run(first, { kind: "put", key: OTHER, value });
  assert.deepEqual(runOf([OTHER, KEY].map(getOf)), [[[value]], third]);
  assert.deepEqual(runOf([KEY, OTHER].map(getOf)), [[["1"]], third]);
  check();
});

test("the leader runs the gets of a bucket with a size limit, because it evicts unused keys", () => {
  const { sim, first, read, compare } = withFollower();
  sim.changeBucket("linearizable", { maxKeys: 100 }, first);
  compare();
  assert.deepEqual(read(), [["1"], first]);
});

test("a get goes to the leader if its barrier is late, and so does the next one", () => {
  const { sim, first, third, startGet, hold, read, check } = withFollower();
  hold({ to: third, kind: "log-confirmed" });
  const open = startGet(third);
  sim.runFor(25);
  assert.equal(open.entry?.status, undefined);
  sim.runFor(25);
  assert.deepEqual([open.entry?.reply?.values, read()], [["1"], [["1"], first]]);
  check();
});

test("after a failed barrier, gets wait for no other, and the next comparison has a pause", () => {
  const { sim, third, start, hold, check } = withFollower();
  const late = hold({ to: third, kind: "log-confirmed" });
  start(third, getOf(KEY), 55);
  const gets = [1, 2, 3].map(() => start(third, getOf(KEY), 10).entry?.status);
  assert.deepEqual([gets, late.messages.length], [["ok", "ok", "ok"], 1]);
  sim.runFor(100);
  start(third, getOf(KEY), 10);
  assert.equal(late.messages.length, 2);
  check();
});

test("a get does not wait for a barrier once the leader has crashed", () => {
  const { sim, first, third, startGet, hold, check } = withFollower();
  hold({ from: first, kind: "log-confirmed" });
  const open = startGet(third);
  sim.node(first).crash();
  sim.runFor(25);
  assert.deepEqual(open.entry?.reply?.values, ["1"]);
  check();
});

test("a get on a follower keeps its timeout", () => {
  const { sim, client, third, hold } = withFollower();
  hold({ to: third, kind: "log-confirmed" });
  const codes: string[] = [];
  sim.observe({ onResponse: (_node, _id, done) => "code" in done && codes.push(done.code) });
  client.send(getOf(KEY), third, { timeoutMs: 10 }, () => {});
  sim.runFor(15);
  assert.deepEqual(codes, ["QUORUM_NOT_MET"]);
});

test("rule L52: a get does not join a barrier that was sent before it arrived", () => {
  const { first, third, start, startGet, hold, check } = withFollower();
  const late = hold({ to: third, kind: "log-confirmed" });
  const earlier = start(third, getOf(KEY), 5);
  assert.equal(start(first, { kind: "put", key: KEY, value: "2" }, 10).entry?.status, "ok");
  const later = startGet(third);
  late.release();
  assert.deepEqual([earlier.entry?.status, later.entry?.reply?.values], ["ok", ["2"]]);
  check();
});

for (const restarts of [false, true]) {
  test(`rule L52: the confirmation of an earlier barrier does not count, after a restart: ${restarts}`, () => {
    const { sim, first, third, put, start, hold, read, compare, check } = withFollower();
    const late = hold({ to: third, kind: "log-confirmed" });
    assert.deepEqual(read(), [["1"], first]);
    late.stop();
    if (restarts) for (const step of ["crash", "restart"] as const) sim.node(third)[step]();
    compare();
    assert.deepEqual(read(), [["1"], third]);
    assert.equal(put(first, "2"), "ok");
    const next = hold({ to: third, kind: "log-confirmed" });
    const open = start(third, getOf(KEY), 5);
    late.deliver();
    assert.equal(open.entry?.status, undefined);
    next.release();
    assert.deepEqual(open.entry?.reply?.values, ["2"]);
    check();
  });
}

test("rule L52: a leader and a follower of five answer no get after the others have moved on", () => {
  const { sim, first, second, third, put, start, hold, check } = withFollower(FIVE);
  const others = sim.nodes.filter((node) => node !== first && node !== third);
  hold(
    ...[first, third].flatMap((one) =>
      others.flatMap((to) => [
        { from: one, to },
        { from: to, to: one },
      ]),
    ),
  );
  assert.equal(put(second, "2"), "ok");
  assert.equal(start(third, getOf(KEY)).entry, undefined);
  check();
});

test("rule L52: a quorum of five without the leader does not end a barrier", () => {
  const { first, third, put, start, hold, check } = withFollower(FIVE);
  assert.equal(put(first, "2"), "ok");
  const late = hold({ from: first, kind: "log-confirmed" });
  const open = start(third, getOf(KEY));
  assert.equal(open.entry?.status, undefined);
  late.release();
  assert.deepEqual(open.entry?.reply?.values, ["2"]);
  check();
});

test("rule L52: a follower that has promised a higher ballot does not count for the former one", () => {
  const { first, second, third, start, hold, lead, check } = withFollower();
  hold({ from: second, to: first }, { from: first, to: second }, { to: third, kind: "log-accept" });
  lead(second);
  hold({ kind: "forward-request" });
  assert.equal(start(third, getOf(KEY)).entry, undefined);
  check();
});

test("rule L52: a node sends no barrier under its own ballot, whose term would count the votes", () => {
  const { sim, third, hold, lead, start, check } = withFollower();
  lead(third);
  sim.runFor(IDLE_MS);
  const sent = hold({ from: third, kind: "log-confirm" }, { kind: "forward-request" });
  start(third, getOf(KEY));
  assert.deepEqual(
    sent.messages.map(({ kind }) => kind),
    ["forward-request"],
  );
  check();
});

test("rule L52: a get whose partition gets a new epoch starts again, and is answered once", () => {
  const { sim, client, first, third, hold, finish, start, check } = withFollower();
  const late = hold({ to: third, kind: "log-confirmed" });
  sim.runFor(IDLE_MS);
  sim.changeBucket("linearizable", { group: "main" }, first);
  const epoch = sim.layoutOf(third).epoch;
  const open: { entry: CommandEntry | undefined }[] = [];
  while (sim.layoutOf(third).epoch < epoch + 4 && open.length < 500) {
    open.push(start(third, getOf(KEY), 2));
    if (open.length % 10 === 0) late.deliver();
  }
  late.release();
  for (const each of open) assert.deepEqual(finish(each).reply?.values ?? ["1"], ["1"]);
  assert.deepEqual(client.run(getOf(KEY), third)?.reply?.values, ["1"]);
  check();
});

test("rule L53: a follower that has missed the same entry as its leader answers no get", () => {
  const { sim, key, first, second, third, put, run, hold, isolate, read, compare, check } =
    withFollower(FIVE);
  hold(...REPAIRS);
  const cuts = [isolate(first), isolate(third)];
  assert.equal(put(second, "2"), "ok");
  sim.runFor(IDLE_MS);
  for (const cut of cuts) cut.stop();
  // No get of the key repairs the two rows before the follower compares its root.
  for (let count = 0; count < 3; count++) {
    sim.runFor(IDLE_MS);
    run(third, getOf(OTHER));
  }
  assert.deepEqual(read(), [["2"], sim.replicas(key)[0]]);
  compare();
  check();
});

test("rule L54: a follower that lacks the leader's last entry forwards its gets", () => {
  const { first, third, put, hold, read, check } = withFollower();
  hold({ to: third, kind: "log-accept" });
  assert.equal(put(first, "2"), "ok");
  assert.deepEqual(read(), [["2"], first]);
  check();
});

test("rule L54: a follower does not merge an entry that is not chosen yet", () => {
  const { first, third, put, startPut, hold, read, check } = withFollower();
  assert.equal(put(first, "2"), "ok");
  hold({ kind: "log-accepted" });
  startPut(first, "3");
  assert.deepEqual(read(), [["2"], third]);
  check();
});

test("rule L20: a get on a follower has the token of an entry that follows the leader's response", () => {
  const { first, third, start, hold, check } = withFollower();
  const late = hold({ to: third, kind: "log-confirmed", where: isOfLeader });
  const open = start(third, getOf(KEY), 5);
  const [second] = ["2", "3"].map((value) => start(first, { kind: "put", key: KEY, value }, 10));
  late.release();
  assert.deepEqual([open.entry?.reply?.values, open.entry?.token], [["2"], second!.entry?.token]);
  check();
});

test("rule L55: a follower that has skipped an entry forwards its gets until it is repaired", () => {
  const config = { ...NO_HINTS.config, antiEntropyIntervalMs: 1_000 };
  const { sim, first, third, put, run, hold, read, check } = withFollower({ config });
  const repairs = hold(...REPAIRS);
  const missed = hold({ to: third, kind: "log-accept" });
  assert.equal(put(first, "2"), "ok");
  run(first, { kind: "put", key: OTHER, value: "x" });
  missed.stop();
  run(first, { kind: "put", key: OTHER, value: "y" });
  for (let count = 0; count < 3; count++) {
    assert.deepEqual(read(), [["2"], first]);
    sim.runFor(IDLE_MS);
  }
  repairs.stop();
  for (let count = 0; count < 120 && read()[1] !== third; count++) sim.runFor(IDLE_MS);
  assert.deepEqual(read(), [["2"], third]);
  check();
});

test("rule L55: a follower compares its root again under a new ballot, and after a lost disk", () => {
  const { sim, first, second, third, put, read, compare, check } = withFollower();
  sim.node(first).crash();
  assert.equal(put(second, "2"), "ok");
  assert.deepEqual(read(), [["2"], second]);
  compare();
  assert.deepEqual(read(), [["2"], third]);
  sim.node(first).restart();
  sim.node(third).crash();
  sim.node(third).restart("lost");
  sim.runFor(10_000);
  assert.deepEqual(read(), [["2"], first]);
  compare();
  assert.deepEqual(read(), [["2"], third]);
  check();
});

test("rule L55: a follower that has merged only a part of an entry answers no get", (t) => {
  const { first, third, put, start, hold, check } = withFollower();
  const late = hold({ to: third, kind: "log-confirmed" });
  const open = start(third, getOf(KEY), 5);
  start(first, { kind: "put", key: KEY, value: "2" }, 10);
  const full = t.mock.method(Replica.prototype, "mergeChosen", () => false);
  start(first, { kind: "put", key: KEY, value: "3" }, 10);
  full.mock.restore();
  const forwarded = hold({ kind: "forward-request" });
  late.release();
  assert.deepEqual([open.entry, forwarded.messages.length], [undefined, 1]);
  forwarded.release();
  assert.equal(put(first, "4"), "ok");
  check();
});

test("rule L55: a follower answers no get after it has merged an entry and refused the next", (t) => {
  const { first, third, start, hold, check } = withFollower();
  const late = hold({ to: third, kind: "log-confirmed" });
  const open = start(third, getOf(KEY), 5);
  start(first, { kind: "put", key: KEY, value: "2" }, 10);
  const accepts = hold({ to: third, kind: "log-accept" });
  start(first, { kind: "put", key: KEY, value: "3" }, 5);
  const full = t.mock.method(LogStore.prototype, "accept", () => false);
  accepts.release();
  full.mock.restore();
  const forwarded = hold({ kind: "forward-request" });
  // The rows have the value "2", but the log would give it the fencing token of the value "1".
  late.release();
  assert.deepEqual([open.entry, forwarded.messages.length], [undefined, 1]);
  forwarded.release();
  check();
});

test("rule L55: a follower compares its root again after a row was unreadable in a merge", (t) => {
  const { sim, first, third, put, hold, read } = withFollower();
  hold(...REPAIRS);
  const replica = sim.node(third).inspect((node) => node.subsystems.replica);
  const unreadable = t.mock.method(replica, "mergeChosen", () => ++replica.skippedChanges > 0);
  assert.equal(put(first, "2"), "ok");
  sim.runFor(IDLE_MS);
  unreadable.mock.restore();
  assert.deepEqual(read(), [["2"], first]);
});

test("rule L55: a follower with a damaged row answers no get of any key", () => {
  const { sim, key, first, third, run, runOf, hold, read, check } = withFollower();
  hold(...REPAIRS);
  run(first, { kind: "put", key: OTHER, value: "x" });
  assert.ok(sim.node(third).damage(key));
  assert.deepEqual(
    [read(), runOf([getOf(OTHER)])],
    [
      [["1"], first],
      [[["x"]], first],
    ],
  );
  check();
});

test("rule L55: a follower answers no get after a repair has put one row ahead of the others", () => {
  const { sim, client, first, third, start, hold, check } = withFollower();
  const late = hold({ to: third, kind: "log-confirmed" });
  let values: readonly unknown[] = [];
  client.sendRun(
    [OTHER, KEY].map(getOf),
    third,
    {},
    (ended) => (values = ended.map(({ reply }) => reply?.values)),
  );
  sim.runFor(5);
  hold({ to: third, kind: "log-accept" });
  for (const key of [KEY, OTHER]) start(first, { kind: "put", key, value: "2" }, 10);
  repair(sim, first, third, client.keyOf(OTHER));
  late.release();
  assert.deepEqual(values, [["2"], ["2"]]);
  check();
});

test("a follower goes on answering beside the writes of a Dynamo bucket, and after tombstone GC", () => {
  const { sim, client, first, third, run, read, compare } = withFollower({ tombstoneGc: FAST_GC });
  new CommandClient(sim).run({ kind: "put", key: KEY, value: "x" }, first);
  assert.deepEqual(read(), [["1"], third]);
  run(first, { kind: "put", key: OTHER, value: "x" });
  run(first, { kind: "delete", key: OTHER });
  compare();
  assert.ok(
    sim.runUntil(() => sim.row(third, client.keyOf(OTHER)) === undefined, { within: 120_000 }),
  );
  assert.deepEqual(read(), [["1"], third]);
});

/** An entry with this batch is merged in slices. */
const LARGE = {
  options: { collections: { sliceRows: 1 } },
  batch: {
    kind: "batch",
    commands: [KEY, OTHER, "{0}third"].map((key) => ({ kind: "put", key, value: "2" }) as const),
  },
} as const;

/** Returns a function that continues the merges of large entries, which pause until then. */
function pauseMerges(t: TestContext): () => void {
  const deferSlice = Reflect.get(DeadlineWheel.prototype, "deferSlice");
  let isPaused = true;
  function paused(this: DeadlineWheel, now: number, target: DeadlineTarget): void {
    if (!isPaused) return deferSlice.call(this, now, target);
    this.set(new Deadline({ onDeadline: (at) => paused.call(this, at, target) }), now + 1);
  }
  t.mock.method(DeadlineWheel.prototype, "deferSlice", paused);
  return () => (isPaused = false);
}

test("rule L53: a leader reports no position while its rows have a part of an entry", (t) => {
  const { first, third, start, hold, check } = withFollower(LARGE.options);
  const acceptances = hold({ kind: "log-accepted" });
  start(first, LARGE.batch);
  const resume = pauseMerges(t);
  acceptances.release();
  const forwarded = hold({ kind: "forward-request" });
  assert.deepEqual([start(third, getOf(KEY)).entry, forwarded.messages.length], [undefined, 1]);
  resume();
  forwarded.release();
  check();
});

test("rule L54: a follower answers no get while its rows have a part of an entry", (t) => {
  const { first, third, start, hold, check } = withFollower(LARGE.options);
  const late = hold({ to: third, kind: "log-confirmed" });
  const open = start(third, getOf(KEY), 5);
  assert.equal(start(first, LARGE.batch, 10).entry?.status, "ok");
  const resume = pauseMerges(t);
  start(first, { kind: "put", key: "{0}next", value: "x" }, 5);
  const forwarded = hold({ kind: "forward-request" });
  late.release();
  assert.deepEqual([open.entry, forwarded.messages.length], [undefined, 1]);
  resume();
  forwarded.release();
  check();
});

test("a barrier does not start the merge of a large entry", () => {
  const { sim, key, first, third, start, read } = withFollower(LARGE.options);
  const before = sim.row(third, key);
  assert.equal(start(first, LARGE.batch).entry?.status, "ok");
  assert.deepEqual([read(), sim.row(third, key)], [[["2"], first], before]);
});

test("rule L56: a follower answers no get of a held scope, and those of other scopes", () => {
  const { sim, low, high, findScope, commit, holdSteps, send, settle } = transactionCluster();
  const beside = findScope((each) => each.partition === low.partition && each.scope !== low.scope);
  const get = ({ key }: TestScope): OpenRequest => send(low.follower, "", { key });
  const readerOf = ({ outcome }: OpenRequest) =>
    (outcome as { receipt: CoreReceipt }).receipt.coordinator;
  assert.equal(commit([putItem(low.key, "1"), putItem(high.key, "1")]).result, "result");
  sim.runFor(IDLE_MS);
  get(low);
  assert.equal(readerOf(get(low)), low.follower);
  const finishes = holdSteps("apply");
  assert.equal(commit([putItem(low.key, "2"), putItem(high.key, "2")]).result, "result");
  const held = get(low);
  assert.deepEqual([held.outcome, readerOf(get(beside))], [undefined, low.follower]);
  finishes.release();
  const after = get(low);
  assert.deepEqual([valueOf(held), valueOf(after), readerOf(after)], ["2", "2", low.follower]);
  settle();
});

test("rule L55: a root shows nothing once the follower has skipped to a later entry", () => {
  const cluster = new SteppedLogs();
  const [a, , c] = cluster.nodes;
  const isReady = (): boolean => c.logs.barriersOf(PARTITION).isReady(cluster.now, a.id);
  const writeNothing = (): void => {
    const empty = { changes: [], rows: [], reply: undefined, onlyDeletes: true, needsEntry: true };
    const callbacks = { onSend: () => true, done: () => {} };
    const proposal = { ...empty, ...callbacks, isDependent: false, deadlineAt: Infinity };
    a.logs.termOf(PARTITION)!.propose(cluster.now, proposal);
    cluster.settle();
  };
  a.write("x");
  cluster.runFor(IDLE_MS);
  const late = cluster.hold({ to: "c", kind: "log-confirmed" });
  assert.ok(!compareRoots(cluster, c, a));
  const missed = cluster.hold({ to: "c", kind: "log-accept" });
  a.write("y");
  writeNothing();
  missed.stop();
  cluster.hold({ to: "b" });
  writeNothing();
  late.release();
  assert.deepEqual([[...c.rows], isReady()], [["x"], false]);
});

test("the leader runs the gets of a cluster with several regions", () => {
  const regions = ["eu", "eu", "us", "us"];
  const { sim, first, second, put, get, hold } = logCluster({ nodes: 4, replicas: 2, regions });
  assert.equal(put(first, "1"), "ok");
  sim.runFor(IDLE_MS);
  const barriers = hold({ from: second, kind: "log-confirm" });
  assert.deepEqual([get(second), barriers.messages], [["1"], []]);
});

/** Makes the node compare its root with that of the leader, and returns whether they are equal. */
function compareRoots(cluster: SteppedLogs, node: SteppedNode, leader: SteppedNode): boolean {
  const isReady = (): boolean => node.logs.barriersOf(PARTITION).isReady(cluster.now, leader.id);
  cluster.runFor(200);
  for (let count = 0; count < 2; count++) isReady();
  cluster.settle();
  return isReady();
}

const barriersIn = ({ sent }: SteppedLogs): string[] =>
  sent.flatMap(({ to, message }) => (message.kind === "log-confirm" ? [to] : []));

test("a comparison is one message to the leader, which a node without a log does not send", () => {
  const cluster = new SteppedLogs("abcde");
  const [a, , c] = cluster.nodes;
  assert.deepEqual([compareRoots(cluster, c, a), barriersIn(cluster)], [false, []]);
  for (const name of ["x", "y"]) a.write(name);
  cluster.runFor(IDLE_MS);
  cluster.hold({ kind: "log-accepted" });
  a.write("z");
  assert.deepEqual([compareRoots(cluster, c, a), barriersIn(cluster)], [true, ["a"]]);
  c.logs.barriersOf(PARTITION).add(() => {});
  cluster.settle();
  assert.deepEqual(barriersIn(cluster), ["a", "a", "b", "d", "e"]);
});

test("rule L52: a follower without its vote sends no barrier", (t) => {
  const cluster = new SteppedLogs();
  const [a, , c] = cluster.nodes;
  a.write("x");
  t.mock.method(c.logs.recovery, "isIntact", () => false);
  assert.deepEqual([compareRoots(cluster, c, a), barriersIn(cluster)], [false, []]);
});

test("rule L54: a follower does not merge the entry of another ballot at the leader's sequence", () => {
  const cluster = new SteppedLogs("abcde");
  const [a, b, c] = cluster.nodes;
  a.write("x");
  cluster.runFor(IDLE_MS);
  cluster.hold({ from: "a", to: "bde" }, { from: "c", kind: "log-promised" });
  a.write("lost");
  a.crash();
  cluster.hold({ to: "c", kind: "log-accept" });
  assert.equal(b.write("y"), "chosen");
  assert.equal(b.log.tail!.sequence, c.log.tail!.sequence);
  b.logs.termOf(PARTITION)!.confirm(Infinity, () => {});
  cluster.settle();
  c.logs.barriersOf(PARTITION).isReady(cluster.now, b.id);
  cluster.settle();
  assert.ok(cluster.sent.some(({ to, message }) => to === c.id && isOfLeader(message)));
  assert.deepEqual([...c.rows], ["x"]);
});

test("rule L54: the rows of an earlier ballot answer no get under a later one", () => {
  const cluster = new SteppedLogs();
  const [a, b, c] = cluster.nodes;
  a.write("x");
  assert.ok(compareRoots(cluster, c, a));
  cluster.hold({ to: "c", kind: "log-accept" });
  assert.equal(b.write("y"), "chosen");
  const [barriers, results] = [c.logs.barriersOf(PARTITION), [] as unknown[]];
  assert.ok(barriers.isReady(cluster.now, b.id));
  barriers.add((_, result) => results.push(result));
  cluster.settle();
  assert.deepEqual(results, [undefined]);
});

test("rule L55: a follower compares its root again after it has lost a row, and after its recovery", () => {
  const cluster = new SteppedLogs();
  const [a, , c] = cluster.nodes;
  const isReady = (): boolean => c.logs.barriersOf(PARTITION).isReady(cluster.now, a.id);
  a.write("x");
  assert.ok(compareRoots(cluster, c, a));
  c.logs.recovery.onRowLost(cluster.now, PARTITION);
  assert.ok(!isReady());
  c.endRefill();
  cluster.runFor(IDLE_MS);
  const late = cluster.hold({ to: "c", kind: "log-confirmed" });
  assert.ok(!compareRoots(cluster, c, a));
  c.logs.recovery.onRowLost(cluster.now, PARTITION);
  late.release();
  c.endRefill();
  cluster.runFor(10);
  assert.deepEqual([c.hasVote, isReady()], [true, false]);
});

/** Sends the row of a key from one node to another, as a read repair does. */
function repair(sim: Simulation, from: NodeId, to: NodeId, key: Key): void {
  const record = recordBytesOf(sim.row(from, key) as Uint8Array);
  const epoch = sim.layout.epochOf(sim.layout.partitioner.of(key));
  const message = readRepair(epoch, 0, key, record);
  sim.network.send(sim.nodes.indexOf(from), sim.nodes.indexOf(to), message);
  sim.runFor(5);
}
