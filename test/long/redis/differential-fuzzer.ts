/** Sends the same random commands to Gramme and to Redis, and shrinks each difference. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { COMMAND_GROUPS } from "#src/gateway/redis/commands/groups.ts";
import { commandKeys } from "#src/gateway/redis/session/command-spec.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { drawCommand, LARGE_FORMS } from "../../support/redis/redis-commands.ts";
import {
  EXPIRY_MS_MAX,
  isComparable,
  isSameReply,
  parseReplies,
  type Reply,
  startRedis,
} from "../../support/redis/redis-reference.ts";

export const SEEDS: number = Number(process.env["GRAMME_TEST_SEEDS"] ?? 200);
const STEPS = 300;
const SHRUNK_MAX = 3;
const TAG = "{t}";
type Command = (typeof COMMAND_GROUPS)[number]["commands"][number];
export const COMMANDS: readonly Command[] = COMMAND_GROUPS.flatMap(({ commands }) => commands);
export const BY_NAME: ReadonlyMap<string, Command> = new Map(
  COMMANDS.map((command) => [command.name.toUpperCase(), command]),
);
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
    if (step[0]!.args[0] === "SPOP") {
      await this.sendBoth(`DEL ${keys[0]}`);
      return;
    }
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
export async function fuzz(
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
