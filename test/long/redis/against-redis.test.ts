/**
 * A differential fuzzer. It sends the same random commands to Gramme and to a real Redis server,
 * on their own, in transactions and from scripts. It compares the replies, and the contents of the
 * keys after each write. For a longer run, raise GRAMME_TEST_SEEDS from its default of 200, which
 * also changes the commands.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { COMMAND_GROUPS } from "#src/gateway/redis/commands/groups.ts";
import { commandKeys } from "#src/gateway/redis/session/command-spec.ts";
import { startDurableRedis } from "../../support/clusters/durable-redis.ts";
import { redisNode, RawRedisClient, shardDatabase } from "../../support/redis/raw-redis-client.ts";
import { RedisCluster } from "../../support/redis/redis-cluster.ts";
import { drawCommand, FORMS, LARGE_FORMS } from "../../support/redis/redis-commands.ts";
import {
  EXPIRY_MS_MAX,
  isComparable,
  isSameReply,
  parseReplies,
  type Reply,
  skip,
  startRedis,
} from "../../support/redis/redis-reference.ts";

const SEEDS = Number(process.env["GRAMME_TEST_SEEDS"] ?? 200);
const STEPS = 300;
const SHRUNK_MAX = 3;
/** Under rolling restarts, a node stops or returns after this many steps. */
const RESTART_STEPS = 30;
const TAG = "{t}";
const COMMANDS = COMMAND_GROUPS.flatMap(({ commands }) => commands);
const BY_NAME = new Map(COMMANDS.map((command) => [command.name.toUpperCase(), command]));
const READ_ALL: Readonly<Record<string, string>> = {
  "+string": "GET %",
  "+hash": "HGETALL %",
  "+set": "SMEMBERS %",
  "+zset": "ZRANGE % 0 -1 WITHSCORES",
  "+list": "LRANGE % 0 -1",
};
/** These leave different data in the two servers. */
const NOT_IN_TRANSACTIONS = /^(SPOP|PF)/;
/** A sharded bucket refuses these in a transaction. See also `listings-against-redis.test.ts`. */
const NOT_ISOLABLE = /^(MOVE|COPY,.*,DB|KEYS|SCAN|DBSIZE|RANDOMKEY|FLUSH)/i;
/** These can abort a `WATCH` in only one of the servers, although they change nothing. */
const NOT_WATCHED = /^(LTRIM|B?LMOVE|B?RPOPLPUSH|BITFIELD.*FAIL)/;

type Args = readonly string[];

/** A command, and the line that sends it directly or through a script. */
interface Call {
  readonly args: Args;
  readonly line: string;
}
type Step = readonly Call[];

interface Difference {
  readonly kind: string;
  readonly text: string;
}

class Comparison {
  ours: RawRedisClient;
  readonly #theirs: RawRedisClient;

  constructor(ours: RawRedisClient, theirs: RawRedisClient) {
    this.ours = ours;
    this.#theirs = theirs;
  }

  async sendBoth(...lines: readonly string[]): Promise<readonly (readonly Reply[])[]> {
    const replies = await Promise.all(
      [this.ours, this.#theirs].map((client) => client.send(...lines)),
    );
    return replies.map(parseReplies);
  }

  /** Runs the commands, and then reads the keys that they may have written. */
  async run(step: Step): Promise<Difference | undefined> {
    const keys = [...new Set(step.flatMap(({ args }) => writtenKeys(args)))];
    const types = await this.#compare([...step, ...keys.map((key) => direct(["TYPE", key]))]);
    if ("kind" in types) return types;
    if (keys.length === 0) return undefined;
    if (step[0]!.args[0] === "SPOP") return void (await this.sendBoth(`DEL ${keys[0]}`));
    const reads = keys.flatMap((key, at) => {
      const line = (READ_ALL[String(types[step.length + at])] ?? "EXISTS %").replace("%", key);
      const args = key.includes("near") ? ["DISTANCES"] : line.split(" ");
      return [{ args, line }, direct(["PEXPIRETIME", key])];
    });
    const contents = await this.#compare(reads);
    if ("kind" in contents) return { ...contents, kind: `${step[0]!.args[0]} ${contents.kind}` };
    // Later commands would expose the format of a HyperLogLog and the limit of an expiry time.
    for (const [at, key] of keys.entries()) {
      const isStray = String(contents[2 * at]).startsWith('"HYLL') && !key.includes("hll");
      const isFar = Number(contents[2 * at + 1]!.slice(1)) > EXPIRY_MS_MAX;
      if (isStray || isFar) await this.sendBoth(`DEL ${key}`);
    }
    return undefined;
  }

  /** Leaves out ever shorter runs of steps, as long as the last step still shows a difference. */
  async shrink(history: readonly Step[]): Promise<readonly Step[]> {
    let steps = history;
    for (let size = steps.length - 1; size > 0; size >>= 1) {
      for (let at = 0; at + size < steps.length;) {
        const fewer = steps.toSpliced(at, size);
        await this.sendBoth("FLUSHALL");
        let ran = 0;
        while (ran < fewer.length && (await this.run(fewer[ran]!)) === undefined) ran++;
        if (ran === fewer.length - 1) steps = fewer;
        else at += size;
      }
    }
    return steps;
  }

  /** Returns the replies of Redis, or the first difference. */
  async #compare(calls: Step): Promise<readonly Reply[] | Difference> {
    const [got = [], expected = []] = await this.sendBoth(...calls.map(({ line }) => line));
    const names = calls.map(({ args }) => args[0]!);
    const isSame = (name: string, one: Reply, other: Reply): boolean => {
      if (name !== "EXEC" || typeof one === "string") return isSameReply(name, one, other);
      const queued = names.slice(names.indexOf("MULTI"));
      return one.every((each, at) => isSameReply(queued[at]!, each, other[at] ?? ""));
    };
    const at = names.findIndex((name, index) => !isSame(name, got[index]!, expected[index]!));
    if (at < 0) return expected;
    const [ours, theirs] = [got[at], expected[at]].map((reply) => JSON.stringify(reply));
    return {
      kind: `${names[at]} ${/^"-.{0,30}/.exec(theirs!)?.[0]}`,
      text: `  ${names[at]} returned ${ours!.slice(0, 300)}\n  and not ${theirs!.slice(0, 300)}`,
    };
  }
}

function keysOf(args: Args): Args {
  const command = BY_NAME.get(args[0]!) ?? BY_NAME.get(args.slice(0, 2).join("|"));
  if (command === undefined) return [];
  return commandKeys({ command, args: args.map((arg) => Buffer.from(arg)) }).map(String);
}

function writtenKeys(args: Args): Args {
  return BY_NAME.get(args[0]!)?.flags.includes("write") === true ? keysOf(args) : [];
}

function direct(args: Args): Call {
  return { args, line: args.join(" ") };
}

/** Sends every third command through a script, if its keys share a slot. */
function canIsolate(args: Args, isSharded: boolean): boolean {
  if (NOT_ISOLABLE.test(args.join())) return false;
  return !isSharded || keysOf(args).every((key) => key.startsWith(TAG));
}

function drawCall(random: Random, args: Args, isSharded: boolean): Call {
  const keys = keysOf(args);
  const mayCall = keys.length > 0 && canIsolate(args, isSharded);
  if (!mayCall || random.integer(3) > 0 || !isComparable(args, true)) return direct(args);
  const script = `"redis.setresp(${random.between(2, 3)}) return redis.pcall(unpack(ARGV))"`;
  return { args, line: ["EVAL", script, keys.length, ...keys, ...args].join(" ") };
}

/** Draws one command, or a transaction that watches the keys of an earlier command. */
function drawStep(random: Random, draw: () => Call, isSharded: boolean): Step {
  if (random.integer(5) > 0) return [draw()];
  const [first, ...queued] = [draw(), draw(), draw()];
  if ([first, ...queued].some(({ args }) => NOT_IN_TRANSACTIONS.test(args[0]!))) return [first];
  if (![first, ...queued].every(({ args }) => canIsolate(args, isSharded))) return [first];
  // Most writes change nothing when they are repeated. For a TTL, that depends on the clock.
  const before = random.pick([[], /^P?EXPIRE$/.test(first.args[0]!) ? [] : [first]]);
  const watch = direct(
    NOT_WATCHED.test(first.args.join()) ? ["UNWATCH"] : ["WATCH", ...keysOf(first.args)],
  );
  return [...before, watch, first, direct(["MULTI"]), ...queued, direct(["EXEC"])];
}

/**
 * In Redis, `SORT` fails if an earlier overflow has left `errno` set. Parsing a cursor clears it.
 */
function withClearErrno(call: Call): Step {
  const [name, key = "none"] = call.args;
  return name!.startsWith("SORT") ? [direct(["SSCAN", key, "0", "COUNT", "0"]), call] : [call];
}

/** `beforeStep` may inject a fault, and may change the node to which the comparison sends. */
async function fuzz(
  t: TestContext,
  port: number,
  {
    protocol,
    rounds,
    isSharded = false,
  }: { protocol: number; rounds: number; isSharded?: boolean },
  beforeStep?: (comparison: Comparison) => Promise<void>,
): Promise<void> {
  using theirs = new RawRedisClient(await startRedis(t));
  using ours = new RawRedisClient(port);
  const comparison = new Comparison(ours, theirs);
  await comparison.sendBoth(`HELLO ${protocol}`);
  const random = new Random(`${t.name} ${SEEDS}`);
  const examples = new Map<string, string>();
  for (let round = 1; round <= rounds; round++) {
    // With a hash tag, the keys of a transaction share a slot.
    const tag = round % 2 === 0 ? TAG : "";
    const isLarge = round % 7 === 4;
    const length = isLarge ? STEPS / 3 : STEPS;
    const draw = (): Call => {
      const args = isLarge ? drawCommand(random, LARGE_FORMS, 0) : drawCommand(random);
      if (!isComparable(args, false)) return draw();
      return drawCall(
        random,
        args.map((arg) => arg.replace(/^(?=[a-z]{3,4}[\d*])/, tag)),
        isSharded,
      );
    };
    let history: Step[] = [];
    for (let count = 1; count <= length; count++) {
      await beforeStep?.(comparison);
      history.push(drawStep(random, draw, isSharded).flatMap(withClearErrno));
      const difference = await comparison.run(history.at(-1)!);
      if (difference !== undefined && !examples.has(difference.kind)) {
        // A difference that a fault has caused does not recur when the steps are repeated.
        const shrinks = beforeStep === undefined && examples.size < SHRUNK_MAX;
        const steps = shrinks ? await comparison.shrink(history) : history.slice(-1);
        const lines = steps.flat().map(({ line }) => line.slice(0, 200));
        examples.set(difference.kind, `${lines.join("; ")}\n${difference.text}`);
      }
      if (difference === undefined && count < length) continue;
      await comparison.sendBoth("FLUSHALL");
      history = [];
    }
  }
  assert.ok(examples.size === 0, [...examples.values()].join("\n"));
}

for (const [protocol, isSharded, isAvailable] of [
  [2, false, false],
  [3, false, true],
  [2, true, false],
] as const) {
  const where = isSharded
    ? "sharded buckets"
    : `RESP${protocol}${isAvailable ? " in an available database" : ""}`;
  test(`redis: replies to random commands in ${where} as Redis does`, { skip }, async (t) => {
    await using node = await redisNode();
    for (const database of isSharded ? [0, 1] : []) await shardDatabase(node.server, database);
    if (isAvailable) await node.server.catalogue.change("db0", { mode: "overwrite" });
    await fuzz(t, node.port, { protocol, rounds: SEEDS / 50, isSharded });
  });
}

test("redis: three nodes reply to random commands as Redis does", { skip }, async (t) => {
  await using cluster = await RedisCluster.start();
  await fuzz(t, cluster.ports[0]!, { protocol: 2, rounds: SEEDS / 100 });
});

test("redis: nodes reply as Redis does during rolling restarts", { skip }, async (t) => {
  // With late hints, a node that returns coordinates commands while its rows are stale.
  const { cluster, ports } = await startDurableRedis(t, ["--set", "hints.deliveryDelayMs=5000"]);
  let steps = 0;
  let stopped: Promise<number | null> | undefined;
  await fuzz(t, ports[0]!, { protocol: 2, rounds: SEEDS / 200 }, async (comparison) => {
    if (++steps % RESTART_STEPS !== 0) return;
    const index = Math.floor((steps - 1) / RESTART_STEPS / 2) % ports.length;
    const useNode = (next: number): void => {
      comparison.ours[Symbol.dispose]();
      const client = (comparison.ours = new RawRedisClient(ports[next]!));
      t.after(() => client[Symbol.dispose]());
    };
    if (stopped === undefined) {
      useNode((index + 1) % ports.length);
      // The commands go on while the node stops, because a graceful stop must fail none of them.
      stopped = cluster.stop(index);
    } else {
      assert.equal(await stopped, 0);
      stopped = undefined;
      await cluster.start(index);
      useNode(index);
    }
  });
  await stopped;
});

test("redis: the fuzzer's grammar has every command that takes a key", () => {
  const heads = new Set(FORMS.flatMap((form) => form.split(" ")[0]!.split(/[|~]/)));
  const missing = COMMANDS.filter(({ name, isData, keys }) => {
    // Streams have a fuzzer of their own.
    if (!isData || /^(gramme\.|x)/.test(name) || (keys.first === 0 && !keys.countAt)) return false;
    return !heads.has(name.split("|")[0]!.toUpperCase());
  });
  assert.deepEqual(
    missing.map(({ name }) => name),
    [],
  );
});

test("redis: serves every command of Redis, or refuses it with a reason", { skip }, async (t) => {
  using theirs = new RawRedisClient(await startRedis(t));
  await using node = await redisNode();
  using ours = new RawRedisClient(node.port);
  const [[, ...listed] = []] = parseReplies(await theirs.send("COMMAND LIST"));
  const names = listed.map((name) => String(name).slice(1).toUpperCase());
  assert.ok(names.length > 300);
  const unknown: string[] = [];
  for (const name of names) {
    if (BY_NAME.has(name) || names.some((other) => other.startsWith(`${name}|`))) continue;
    const reply = await ours.send(name.replace("|", " "));
    if (!/^-ERR [-A-Z_ ]+ is not supported: \w|^\*.*Subcommands are/s.test(reply)) {
      unknown.push(name);
    }
  }
  assert.deepEqual(unknown.sort().join(" "), "");
});
