/**
 * Random pipelines of the real Redis gateway and random calls of the real client, against a model
 * of one server that delays, cuts, loses and refuses their requests. Every write has an argument of
 * its own, so each reply shows when its command has acted.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Random } from "#src/core/base/random.ts";
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import { slotOf } from "#src/core/model/ring/slot.ts";
import {
  controlSlices,
  type ParsedReply,
  type VirtualClient,
  VirtualGateway,
} from "../../support/redis/virtual-gateway.ts";
import { ABORTS, LIST_SUFFIX, ModelServer } from "../../support/scenarios/model-server.ts";
import { ModelStore, requestOf } from "../../support/scenarios/model-store.ts";
import { FIRST_SEED } from "../../support/seeds.ts";

const SEEDS = 15;
const STEPS_MAX = 20_000;
/** The buckets `db1` to `db4` have these settings, and `db0` changes from one to another. */
const KINDS: readonly BucketSettings[] = [
  {},
  { group: false },
  { kind: "dynamo" },
  { kind: "dynamo", group: false },
];
/** The tags `b` and `f` are two slots of one partition, and `a` is in another. */
const KEYS = ["{a}1", "{a}2", "{b}1", "{b}2", "{f}1"];
/** A command sends this many requests at once, so the keys after these ones are read later. */
const FILLERS = Array.from({ length: 64 }, () => "{c}").join(" ");

function bucketsWith(db0: BucketSettings): Record<string, BucketSettings> {
  return { db0, ...Object.fromEntries(KINDS.map((kind, at) => [`db${at + 1}`, kind])) };
}

async function forSeeds(count: number, run: (random: Random) => Promise<void>): Promise<void> {
  for (let seed = FIRST_SEED; seed < FIRST_SEED + count; seed++) {
    await run(new Random(seed)).catch((error: unknown) => {
      throw new Error(`seed ${seed}: ${String(error)}`, { cause: error });
    });
  }
}

/** One key of a command. */
interface Access {
  readonly key: string;
  /** It is undefined for a read. */
  readonly argument?: string;
  /** Returns the part of the reply that is for this key. */
  readonly select?: (reply: readonly ParsedReply[]) => ParsedReply;
}

interface Drawn {
  /** The replies to all lines but the last are `OK` or `QUEUED`. */
  readonly lines: readonly string[];
  readonly accesses: readonly Access[];
  /** The reply of a command without keys, or the error of one that cannot succeed. */
  readonly reply?: string;
}

interface Sent extends Drawn {
  readonly bucket: string;
  /** It is undefined if the bucket may have had other settings when the command started. */
  readonly layout: Layout | undefined;
}

/** The `choice` of `drawCommand` for a `GET`, and for a `SET`. */
const PLAIN_CHOICES = [0, 20];

function drawCommand(random: Random, argument: string, choice = random.integer(100)): Drawn {
  const key = random.pick(KEYS);
  const other = random.pick(KEYS.filter((each) => each !== key));
  const plain = (line: string, ...accesses: Access[]): Drawn => ({ lines: [line], accesses });
  const at = (index: number) => (reply: readonly ParsedReply[]) => reply.at(index)!;
  const write = { key, argument };
  const [first, second] = [
    { key, select: at(-2) },
    { key: other, select: at(-1) },
  ];
  if (choice < 20) return plain(`GET ${key}`, { key });
  if (choice < 28) return plain(`SET ${key} ${argument}`, write);
  if (choice < 52) return plain(`APPEND ${key} ${argument}`, write);
  if (choice < 64) return plain(`SCRIPT 1 ${key} ${argument}`, { ...write, select: at(0) });
  if (choice < 69) return plain(`SCRIPT_RO 1 ${key}`, { key, select: at(0) });
  if (choice < 74) {
    const accesses = [first, second].map((access) => ({ ...access, argument }));
    return plain(`SCRIPT 2 ${key} ${other} ${argument}`, ...accesses);
  }
  if (choice < 79) return plain(`MGET ${key} ${other}`, first, second);
  if (choice < 80) return plain(`MGET ${FILLERS} ${key} ${other}`, first, second);
  if (choice < 85) {
    // With a repeated key, the writes are sent one after the other.
    const repeats = random.chance(0.5) ? ` ${key} ${argument}` : "";
    const line = `MSET ${key} ${argument} ${other} ${argument}${repeats}`;
    return plain(line, write, { key: other, argument });
  }
  if (choice < 88) {
    const lines = ["MULTI", `APPEND ${key} ${argument}`, `GET ${other}`, "EXEC"];
    return { lines, accesses: [{ ...first, argument }, second] };
  }
  if (choice < 91) return plain(`SETBIT ${key} ${argument} 1`, write);
  if (choice < 94) return { ...plain(`SCRIPT 1 ${key} ${ABORTS}`), reply: "-ABORTED" };
  if (choice < 97) return { ...plain(`APPEND ${key}${LIST_SUFFIX} x`), reply: "-WRONGTYPE" };
  return { ...plain(`ECHO ${argument}`), reply: argument };
}

/** The latest times at which the earlier commands of a connection have acted on a set of keys. */
interface Progress {
  /** Any command, which no later write may precede. */
  any: number;
  /** The writes, which no later command may precede. */
  write: number;
  /** The commands that no later `GET` of a linearizable bucket may precede. */
  ordered: number;
  /** Whether a write was dropped, although no request has failed. */
  isCut: boolean;
}

/** Returns names for the sets of keys within which docs/reference/redis.md promises an order. */
function scopesOf({ bucket, layout }: Sent, key: Key): readonly string[] {
  const slot = `${bucket} slot ${slotOf(key)}`;
  if (layout?.catalogue.rules(bucket).isLinearizable !== true) return [slot];
  return [slot, `${bucket} partition ${layout.partitioner.of(key)}`];
}

function checkPipeline(
  model: ModelServer,
  client: VirtualClient,
  pipeline: readonly Sent[],
  hasFaults: boolean,
): void {
  const replies = client.replies.toReversed();
  const progress = new Map<string, Progress>();
  const progressOf = (scope: string): Progress => {
    const known = progress.get(scope) ?? { any: -1, write: -1, ordered: -1, isCut: false };
    progress.set(scope, known);
    return known;
  };
  for (const [position, sent] of pipeline.entries()) {
    const { lines, accesses, bucket } = sent;
    const reply = lines.map(() => replies.pop()).at(-1);
    const name = `command ${position} in ${bucket}, ${lines.join("; ")}, with ${String(reply)},`;
    assert.ok(reply !== undefined || !client.socket.writable, `${name} got no reply`);
    const isError = typeof reply === "string" && reply.startsWith("-");
    const isDone = reply !== undefined && !isError;
    const isCrossSlot = reply === "-CROSSSLOT" && accesses.length > 1;
    if (isDone || (isError && !hasFaults && !isCrossSlot)) {
      assert.equal(reply, sent.reply ?? (isDone ? reply : "a success"), name);
    }
    // An `MSET` is not atomic across slots.
    const mayAct = !isError || reply === "-OUTCOME_UNKNOWN" || lines[0]!.startsWith("MSET");
    const isOrdered =
      lines[0]!.startsWith("GET") && sent.layout?.catalogue.rules(bucket).isLinearizable === true;
    const updates: (() => void)[] = [];
    for (const { key: userKey, argument, select } of accesses) {
      const key = keyOf(bucket, userKey);
      const result = isDone && select ? select(reply as readonly ParsedReply[]) : reply;
      const scopes = scopesOf(sent, key).map(progressOf);
      if (argument === undefined) {
        if (!isDone) continue;
        const [from, to] = model.spanOf(key, result);
        for (const scope of scopes) {
          assert.ok(to > (isOrdered ? scope.ordered : scope.write), `${name} has read too early`);
          updates.push(() => {
            scope.any = Math.max(scope.any, from);
            if (isOrdered) scope.ordered = Math.max(scope.ordered, from);
          });
        }
        continue;
      }
      const time = model.timeOf(key, argument);
      assert.ok(time < 0 ? !isDone : mayAct, `${name} ${time < 0 ? "has not" : "has"} acted`);
      if (isDone && result !== "OK") {
        const value = model.writes[time]!.value!;
        assert.equal(result, typeof result === "number" ? value.length : value, name);
      }
      for (const scope of scopes) {
        assert.ok(time < 0 || time > scope.any, `${name} has overtaken an earlier command`);
        assert.ok(time < 0 || !scope.isCut, `${name} has acted without an earlier write`);
        updates.push(() => {
          scope.isCut ||= time < 0 && !hasFaults && accesses.length === 1;
          if (!isDone && hasFaults) return;
          for (const field of ["any", "write", "ordered"] as const) {
            scope[field] = Math.max(scope[field], time);
          }
        });
      }
    }
    for (const update of updates) update();
  }
  assert.deepEqual(replies, [], "the connection has too many replies");
}

/** Returns the number of shared runs. */
async function runPipelines(random: Random, faultRate: number, moves: boolean): Promise<number> {
  const model = new ModelServer(bucketsWith(random.pick(KINDS)));
  const gateway = new VirtualGateway(model, {
    clientInFlightMax: random.pick([4, 1_024, 1_024]),
    clientOutboundBytesMax: random.pick([16, 2 ** 20]),
  });
  const connections = Array.from({ length: random.between(1, 5) }, () => {
    return { client: gateway.connect(), pipeline: [] as Sent[], bucket: "db0" };
  });
  model.busyKeys.add(keyOf("db0", random.pick(KEYS)));
  const total = 100;
  let movesLeft = moves ? random.pick([3, 30]) : 0;
  for (let count = 0, steps = 0; ; steps++) {
    assert.ok(steps < STEPS_MAX, "the commands never end");
    const connection = random.pick(connections);
    const { client, pipeline } = connection;
    if (count >= total && model.isIdle) {
      for (const each of connections) each.client.socket.setReading(true);
      await model.untilQuiet();
      if (model.isIdle) break;
    } else if (count < total && random.chance(model.isIdle ? 0.7 : 0.02)) {
      // All connections send only gets or only puts in one tick, so that they share their runs.
      const choice = random.pick(PLAIN_CHOICES);
      for (const each of connections) {
        const layout = movesLeft === 0 ? model.layout() : undefined;
        for (let left = random.between(1, 2); left > 0; left--) {
          const drawn = drawCommand(random, String(100 + count++), choice);
          each.pipeline.push({ ...drawn, bucket: each.bucket, layout });
          each.client.write(...drawn.lines);
        }
      }
      await nextTurn();
    } else if (count < total && random.chance(model.isIdle ? 1 : 0.1)) {
      const from = pipeline.length;
      for (let left = random.between(1, 8); left > 0; left--) {
        const selects = !moves && random.chance(0.06);
        const database = random.integer(KINDS.length + 1);
        if (selects) connection.bucket = `db${database}`;
        const drawn = selects
          ? { lines: [`SELECT ${database}`], accesses: [], reply: "OK" }
          : drawCommand(random, String(100 + count++));
        const layout = movesLeft === 0 ? model.layout() : undefined;
        pipeline.push({ ...drawn, bucket: connection.bucket, layout });
      }
      client.write(...pipeline.slice(from).flatMap(({ lines }) => lines));
    } else if (movesLeft > 0 && random.chance(0.08)) {
      // A move between a group and shards changes the queues, so most changes are of that kind.
      model.setBuckets(bucketsWith(random.pick([...KINDS, ...KINDS.slice(0, 2)])));
      movesLeft--;
    } else if (random.chance(0.05)) client.socket.setReading(random.chance(0.7));
    else if (count > total / 2 && random.chance(0.005)) client.socket.destroy();
    else model.step(random, faultRate);
    if (random.chance(0.5)) await nextTurn();
  }
  for (const { client, pipeline } of connections) {
    checkPipeline(model, client, pipeline, faultRate > 0);
  }
  assert.equal(gateway.state.runsInFlight.size, 0);
  return model.submitted.filter(({ request }) => request.isShared).length;
}

async function testPipelines(t: TestContext, faultRate: number, moves: boolean): Promise<void> {
  let sharedRuns = 0;
  await forSeeds(SEEDS, async (random) => {
    const slices = random.fork("slices");
    controlSlices(t, () => (slices.chance(0.01) ? 11 : 0));
    sharedRuns += await runPipelines(random.fork(`${faultRate} ${moves}`), faultRate, moves);
  });
  assert.ok(sharedRuns > 0, "no connections have shared a run");
}

test("random pipelines: without faults, each command acts once, in order, with its reply", (t) =>
  testPipelines(t, 0, false));

test("random pipelines: the order holds through lost, late and refused requests", (t) =>
  testPipelines(t, 0.2, false));

test("random pipelines: the order holds while the bucket moves and changes its kind", (t) =>
  testPipelines(t, 0, true));

test("random pipelines: the order holds through moves and faults together", (t) =>
  testPipelines(t, 0.15, true));

interface MadeCall {
  readonly line: string;
  readonly key: Key;
  readonly argument: string | undefined;
  /** The number of writes that had acted when the call was made, and when it ended. */
  readonly madeAt: number;
  endedAt?: number;
}

/** With `isInOrder`, the model has no faults, and serves the requests in the order of arrival. */
async function runCalls(random: Random, isInOrder: boolean): Promise<void> {
  const model = new ModelServer(bucketsWith({}));
  const store = new ModelStore(model, isInOrder ? undefined : random.pick([6, 1_024]));
  const calls: MadeCall[] = [];
  for (let steps = 0; calls.length < 80 || !model.isIdle; steps++) {
    assert.ok(steps < STEPS_MAX, "the calls never end");
    if (calls.length < 80 && random.chance(0.15)) {
      const bucket = random.pick(["db0", "db0", "db0", "db2", "db3"]);
      for (let left = random.between(1, 10); left > 0; left--) {
        const name = random.pick(["get", "get", "set", "append", "append", "append"]);
        const argument = name === "get" ? undefined : String(100 + calls.length);
        const suffix = name === "append" && random.chance(0.1) ? LIST_SUFFIX : "";
        const line = `${name} ${random.pick(KEYS)}${suffix} ${argument ?? ""}`;
        const request = requestOf(line, bucket);
        const call: MadeCall = { line, key: request.key, argument, madeAt: model.writes.length };
        const options = !isInOrder && random.chance(0.1) ? { retries: 2 } : {};
        calls.push(call);
        store.start(request, options, () => (call.endedAt = model.writes.length));
      }
    } else if (isInOrder) {
      if (!model.isIdle) await model.serve(random.pick([1, 2, 3, Infinity]));
    } else if (random.chance(0.01)) model.setBuckets(bucketsWith(random.pick(KINDS)));
    else model.step(random, 0.2);
    await Promise.resolve();
  }
  await model.untilQuiet();
  assert.equal(store.queue.running, 0);
  const progress = new Map<Key, { any: number; write: number }>();
  for (const [at, { line, key, argument, madeAt, endedAt }] of calls.entries()) {
    const result = store.results[at];
    const name = `call ${at}, ${line}, with ${result},`;
    const isError = typeof result === "string" && result.startsWith("-");
    assert.ok(!isInOrder || isError === key.endsWith(LIST_SUFFIX), name);
    const { any, write } = (isInOrder && progress.get(key)) || { any: -1, write: -1 };
    if (argument === undefined) {
      if (isError) continue;
      const [from, to] = model.spanOf(key, result);
      assert.ok(from < endedAt! && to >= madeAt && to > write, `${name} has read at a wrong time`);
      progress.set(key, { any: Math.max(any, from), write });
      continue;
    }
    const time = model.timeOf(key, argument);
    if (isError) assert.ok(time < 0 || result === "-OUTCOME_UNKNOWN", `${name} has acted`);
    else {
      assert.ok(time > any && time < endedAt!, `${name} has acted at a wrong time`);
      const length = model.writes[time]!.value!.length;
      assert.equal(result, line.startsWith("set") ? "stored" : length, name);
      progress.set(key, { any: time, write: time });
    }
  }
}

test("random calls: each call acts once and gets its own result, through any faults", () =>
  forSeeds(2 * SEEDS, (random) => runCalls(random, false)));

test("random calls: partial runs do not reorder the calls of a key", () =>
  forSeeds(SEEDS, (random) => runCalls(random, true)));
