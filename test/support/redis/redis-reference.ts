/**
 * Runs a real Redis server, and compares its replies with those of a node. Every difference that
 * the comparison ignores is either unspecified in Redis or listed in docs/reference/redis.md.
 */
import { spawn, spawnSync } from "node:child_process";
import { tmpdir } from "node:os";
import type { TestContext } from "node:test";
import { until } from "../clusters/local-cluster.ts";
import { freePorts } from "../ports.ts";
import { redisProgram } from "../programs.ts";

const program = redisProgram("redis-server");
const banner = program.skip ? "" : String(spawnSync(program.path, ["--version"]).stdout);
const version = /v=(7\.[02])\./.exec(banner)?.[1];
export const skip: string | boolean =
  program.skip || (version === undefined && "it needs redis-server 7.0 or 7.2");

/** Starts a Redis server that stops with the test, and returns its port. */
export async function startRedis(t: TestContext): Promise<number> {
  const [port = 0] = await freePorts(1);
  const redis = spawn(
    program.path,
    ["--port", `${port}`, "--bind", "127.0.0.1", "--save", "", "--hz", "500"],
    {
      cwd: tmpdir(),
      env: { ...process.env, LC_ALL: "C" },
    },
  );
  t.after(() => redis.kill());
  let output = "";
  redis.stdout.on("data", (chunk) => (output += String(chunk)));
  await until("redis-server is ready", () => output.includes("Ready to accept"));
  return port;
}

/** A scalar starts with its RESP type. An aggregate is its header followed by its elements. */
export type Reply = string | readonly Reply[];

export function parseReplies(text: string): readonly Reply[] {
  let at = 0;
  const next = (): Reply => {
    const line = text.slice(at, text.indexOf("\r\n", at));
    const count = Number(line.slice(1)) * (line[0] === "%" ? 2 : 1);
    at += line.length + 2;
    if (/^[*~%]\d/.test(line)) return [line, ...Array.from({ length: count }, next)];
    if (!/^[$=]\d/.test(line)) return line;
    at += count + 2;
    return `"${text.slice(at - count - 2, at - 2)}`;
  };
  const replies: Reply[] = [];
  while (at < text.length) replies.push(next());
  return replies;
}

const UNORDERED = /^(HKEYS|HVALS|SMEMBERS|SINTER|SUNION|SDIFF|KEYS|SSCAN)$/;
const UNORDERED_PAIRS = /^(HGETALL|HSCAN|ZSCAN)$/;
const UNSPECIFIED = /^(SPOP|[HSZ]RAND\w+|OBJECT|MEMORY)$/;
export const EXPIRY_MS_MAX: number = 2 ** 48 - 1;

/** Returns false where Redis has a bug, or where 7.0 differs from 7.2, which Gramme follows. */
export function isComparable([name, ...args]: readonly string[], isScripted: boolean): boolean {
  // Redis overflows while it checks this value, and saturates to the maximum.
  if (name === "BITFIELD" && args.some((arg) => /^-9\d{18}$/.test(arg))) return false;
  // Redis 7.2 truncates this index to 32 bits.
  if (name === "LSET" && /\d{10}/.test(args[1] ?? "")) return false;
  if (version !== "7.0") return true;
  if (/^B[LRZ]/.test(name!)) return !isScripted && !args.some((arg) => /^(inf|1e30)$/.test(arg));
  return !/^Z(REV)?RANK$/.test(name!) || args.length <= 2;
}

export function isSameReply(name: string, got: Reply, expected: Reply): boolean {
  // Redis 7.0 keeps even a small set in a hash table, whose random seed decides where a page ends.
  if (name === "SSCAN" && Array.isArray(expected) && expected[1] !== '"0') {
    const [all, page] = [got[2], expected[2]];
    return (
      Array.isArray(all) && Array.isArray(page) && page.slice(1).every((each) => all.includes(each))
    );
  }
  const [ours, theirs] = [got, expected].map((reply) => JSON.stringify(normal(name, reply)));
  if (ours === theirs) return true;
  // The two servers read their clocks at different times.
  const [one, other] = [got, expected].map((reply) => Number(/^:(\d+)$/.exec(String(reply))?.[1]));
  return /TTL|EXPIRETIME/.test(name) && Math.abs(one! - Math.min(other!, EXPIRY_MS_MAX)) < 60_000;
}

function normal(name: string, reply: Reply): Reply {
  if (typeof reply === "string") return normalScalar(name, reply);
  const [head, ...elements] = reply.map((each) => normal(name, each));
  if (name.endsWith("SCAN") && Array.isArray(elements[1])) return [head!, ...elements];
  if (UNORDERED.test(name)) return [head!, ...elements.map(String).sort()];
  if (!UNORDERED_PAIRS.test(name)) return [head!, ...elements];
  const pairs = elements.map((_, at) => (at % 2 === 0 ? String(elements.slice(at, at + 2)) : ""));
  return [head!, ...pairs.sort()];
}

function normalScalar(name: string, reply: string): string {
  if (!/^[",:]/.test(reply)) return reply;
  if (UNSPECIFIED.test(name)) return reply[0]!;
  if (reply.startsWith('"HYLL')) return "HYLL";
  const number = Number(reply.slice(1));
  // The two servers have different implementations of the sine.
  if (name === "DISTANCES" && !Number.isNaN(number)) return number.toPrecision(10);
  if (!/^B?Z/.test(name) || Number.isNaN(number) || reply.length === 1) return reply;
  // Redis 7.0 prints 17 digits of a score. Gramme follows 7.2, but has no negative zero, and may
  // choose other final digits for the same double.
  return version === "7.0" || number === 0 || /\d{16}/.test(reply.replace(".", ""))
    ? `${reply[0]}${number}`
    : reply;
}
