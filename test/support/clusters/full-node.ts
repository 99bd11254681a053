/** Fills one node through its Redis port until it refuses, and then keeps it under mixed load. */
import { Redis, ReplyError } from "ioredis";
import { Random } from "#src/core/base/random.ts";
import { at, freePorts } from "../ports.ts";
import { procMiB } from "../process-memory.ts";
import type { Program } from "./cli.ts";
import { startCluster } from "./process-cluster.ts";

export interface FullNodePlan {
  readonly program: Program;
  readonly args: readonly string[];
  readonly isDurable: boolean;
  /** The number of sorted sets of 1,000 members that precede the strings. */
  readonly sortedSets: number;
  /** The length of the mixed load. */
  readonly seconds: number;
}

export interface FullNodeResult {
  /** The size of the members and strings that the node accepted before it refused one. */
  readonly acceptedMiB: number;
  readonly peakResidentMiB: number;
  /** The commands of the mixed load that the node did not refuse. */
  readonly served: number;
}

const MEMBERS = 1_000;
const MEMBER_BYTES = 16;
const CALLERS = 64;
const LARGE_VALUE = "v".repeat(4_096);
const SCRIPT = "return redis.call('strlen', KEYS[1])";

/** Rejects if the node ends, or if a command fails for another reason than a lack of memory. */
export async function runFullNode(plan: FullNodePlan): Promise<FullNodeResult> {
  const [port] = (await freePorts(1)) as [number];
  await using cluster = await startCluster({
    count: 1,
    isDurable: plan.isDurable,
    args: ["--redis", at(port), ...plan.args],
    programOf: () => plan.program,
  });
  const options = { enableAutoPipelining: true, retryStrategy: () => null };
  const clients = Array.from({ length: 8 }, () => new Redis(port, options));
  /** Each caller repeats the step until it returns false. */
  const repeat = async (callers: number, step: (redis: Redis) => Promise<boolean>) => {
    const run = async (_: unknown, caller: number): Promise<void> => {
      while (await step(clients[caller % clients.length]!));
    };
    await Promise.all(Array.from({ length: callers }, run));
  };
  // The values of a durable node take no memory, so only many long keys fill it.
  const value = plan.isDurable ? "v" : LARGE_VALUE;
  const keyOf = (index: number): string => `string${index}`.padEnd(plan.isDurable ? 200 : 0, "-");
  let [sets, strings, acceptedBytes, served] = [0, 0, 0, 0];
  const add = async (reply: Promise<unknown>, bytes: number): Promise<boolean> => {
    if (!(await isServed(reply))) return false;
    acceptedBytes += bytes;
    return true;
  };
  try {
    await repeat(2, async (redis) => {
      if (sets === plan.sortedSets) return false;
      const members = Array.from({ length: MEMBERS }, (_, index) => [index, memberOf(index)]);
      return add(redis.zadd(`sorted${sets++}`, ...members.flat()), MEMBERS * MEMBER_BYTES);
    });
    await repeat(CALLERS, (redis) => {
      const key = keyOf(strings++);
      return add(redis.set(key, value), key.length + value.length);
    });
    const random = new Random("full node");
    const string = (): string => keyOf(random.integer(strings));
    const sorted = (): string => `sorted${random.integer(sets)}`;
    const member = (): string => memberOf(random.integer(MEMBERS));
    const commands: readonly ((redis: Redis) => Promise<unknown>)[] = [
      (redis) => redis.getBuffer(string()),
      (redis) => redis.set(string(), value),
      (redis) => redis.set(keyOf(strings++), value, "EX", 5),
      (redis) => redis.del(string()),
      (redis) => redis.zadd(sorted(), random.integer(MEMBERS), member()),
      (redis) => redis.zrange(sorted(), "0", "49"),
      (redis) => redis.hset(`hash${random.integer(1_000)}`, member(), member()),
      (redis) => redis.rpush("queue", member()),
      (redis) => redis.lpop("queue"),
      (redis) => redis.eval(SCRIPT, 1, string()),
    ];
    const endMs = performance.now() + plan.seconds * 1_000;
    await repeat(CALLERS, async (redis) => {
      if (await isServed(commands[random.integer(commands.length)]!(redis))) served++;
      return performance.now() < endMs;
    });
    const peakResidentMiB = procMiB(cluster.pids[0]!, "status", "VmHWM");
    return { acceptedMiB: acceptedBytes / 2 ** 20, peakResidentMiB, served };
  } finally {
    for (const redis of clients) redis.disconnect();
  }
}

function memberOf(index: number): string {
  return `member${index}`.padEnd(MEMBER_BYTES, "-");
}

async function isServed(reply: Promise<unknown>): Promise<boolean> {
  try {
    await reply;
    return true;
  } catch (error) {
    if (error instanceof ReplyError && (error as Error).message.startsWith("OOM")) return false;
    throw error;
  }
}
