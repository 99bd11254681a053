/**
 * Sends the same Redis commands to three Gramme nodes and to a Redis primary with two replicas.
 *
 *     gramme   SET ─▶ coordinated or forwarded ─▶ two of three replicas store it ─▶ OK
 *     redis    SET, WAIT 1 ─▶ the primary and one replica store it               ─▶ OK, 1
 *
 * Both run in memory. Each of 50 connections sends one command or a pipeline of 16, and waits for
 * the replies before it sends more. The load generator shares the cores with the servers.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { connect, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { freePorts, redisPortsOf, startNodes } from "./nodes.ts";
import { columns, type Measured, measuredOf } from "./record.ts";

export interface RedisPlan {
  readonly rounds: number;
  readonly seconds: number;
}

export interface RedisCell {
  readonly command: string;
  /** Number of commands per pipeline. */
  readonly pipelineDepth: number;
  readonly grammePerSecond: Measured;
  readonly redisPerSecond: Measured;
  readonly ratio: number;
}

interface Contender {
  readonly ports: readonly number[];
  /**
   * The command that follows a SET to wait for a second copy. The next field is its reply length.
   */
  readonly wait: string;
  readonly waitBytes: number;
  /**
   * For Redis this kills a replica, because without its primary it accepts no writes until a
   * failover.
   */
  killOne(): Promise<void>;
  stop(): Promise<void>;
}

const CONNECTIONS = 50;
const COMMANDS = ["SET", "GET"];
const KEYS = 10_000;
const VALUE = "v".repeat(100);
const WARM_UP_SECONDS = 4;
const SETTLED_AFTER_MS = 2_000;

export async function benchRedis(plan: RedisPlan): Promise<readonly RedisCell[]> {
  const contenders: Contender[] = [];
  const cells: RedisCell[] = [];
  const compare = async (command: string, how: string, rateOf: typeof load): Promise<void> => {
    for (const pipelineDepth of [1, 16]) {
      const rates: readonly number[][] = [[], []];
      for (let round = 0; round < plan.rounds; round++) {
        for (const [index, contender] of contenders.entries()) {
          rates[index]!.push(await rateOf(contender, command, pipelineDepth, plan.seconds));
        }
      }
      const [grammePerSecond, redisPerSecond] = rates.map(measuredOf) as [Measured, Measured];
      const ratio = grammePerSecond.median / redisPerSecond.median;
      cells.push({ command: how + command, pipelineDepth, grammePerSecond, redisPerSecond, ratio });
    }
  };
  try {
    contenders.push(await gramme());
    contenders.push(await redis());
    for (const contender of contenders) {
      await storeAll(contender);
      for (const command of COMMANDS) await load(contender, command, 4, WARM_UP_SECONDS);
    }
    for (const command of COMMANDS) await compare(command, "", load);
    for (const command of COMMANDS) {
      await compare(command, "redis-benchmark, no WAIT: ", runRedisBenchmark);
    }
    for (const contender of contenders) await contender.killOne();
    await compare("SET", "one node down: ", load);
    return cells;
  } finally {
    await Promise.all(contenders.map((contender) => contender.stop()));
  }
}

export function formatRedis(cells: readonly RedisCell[]): string {
  const head = ["commands", "gramme/s", "redis/s", "ratio"];
  const rows = cells.map(({ command, pipelineDepth, grammePerSecond, redisPerSecond, ratio }) => [
    pipelineDepth === 1 ? command : `${command} × ${pipelineDepth}`,
    grammePerSecond.median.toFixed(0),
    redisPerSecond.median.toFixed(0),
    ratio.toFixed(2),
  ]);
  return columns([head, ...rows]);
}

async function gramme(): Promise<Contender> {
  const nodes = await startNodes(undefined, ["--redis", "127.0.0.1:0"]);
  const ports = [...(await redisPortsOf(nodes))];
  const killOne = (): Promise<void> => {
    ports.pop();
    return nodes.processes.at(-1)!.kill();
  };
  return { ports, wait: "", waitBytes: 0, killOne, stop: () => nodes.stop() };
}

async function redis(): Promise<Contender> {
  const ports = await freePorts(3);
  const cwd = mkdtempSync(join(tmpdir(), "gramme-bench-"));
  const servers: ChildProcess[] = ports.map((port, index) => {
    const args = [
      "--port",
      `${port}`,
      "--save",
      "",
      "--bind",
      "127.0.0.1",
      "--repl-diskless-sync-delay",
      "0",
    ];
    const master = index === 0 ? [] : ["--replicaof", "127.0.0.1", `${ports[0]}`];
    return spawn("redis-server", [...args, ...master], { stdio: "ignore", cwd });
  });
  await Promise.all(servers.map(started));
  await sleep(SETTLED_AFTER_MS);
  return {
    ports: ports.slice(0, 1),
    wait: "*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$3\r\n100\r\n",
    waitBytes: ":1\r\n".length,
    killOne: async () => void servers[2]!.kill("SIGKILL"),
    stop: async () => {
      for (const server of servers) server.kill();
      rmSync(cwd, { recursive: true, force: true });
    },
  };
}

function started(server: ChildProcess): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once("spawn", resolve);
    server.once("error", () => reject(new Error("this benchmark requires redis-server")));
  });
}

async function storeAll({ ports }: Contender): Promise<void> {
  const socket = await opened(ports[0]!);
  socket.write(Array.from({ length: KEYS }, (_, key) => frameOf("SET", key)).join(""));
  let missing = KEYS * "+OK\r\n".length;
  for await (const chunk of socket) if ((missing -= (chunk as Buffer).length) <= 0) break;
}

/**
 * Runs `redis-benchmark`. It uses one server and cannot wait for replicas, so Redis replies before
 * the write is replicated.
 */
async function runRedisBenchmark(
  { ports }: Contender,
  command: string,
  pipelineDepth: number,
  seconds: number,
): Promise<number> {
  const flags = {
    p: ports[0],
    t: command,
    P: pipelineDepth,
    c: CONNECTIONS,
    d: VALUE.length,
    r: KEYS,
    n: Math.ceil(seconds * 30_000),
  };
  const args = Object.entries(flags).flatMap(([flag, value]) => [`-${flag}`, `${value}`]);
  const { stdout } = await promisify(execFile)("redis-benchmark", ["-q", ...args]);
  return Number(/([\d.]+) requests per second/.exec(stdout)?.[1]);
}

/** Returns commands per second. */
async function load(
  { ports, wait, waitBytes }: Contender,
  command: string,
  pipelineDepth: number,
  seconds: number,
): Promise<number> {
  const isSet = command === "SET";
  const reply = isSet ? "+OK\r\n" : `$${VALUE.length}\r\n${VALUE}\r\n`;
  const replyBytes = reply.length * pipelineDepth + (isSet ? waitBytes : 0);
  const nextPipeline = (): string => {
    let commands = "";
    for (let i = 0; i < pipelineDepth; i++) {
      commands += frameOf(command, Math.floor(Math.random() * KEYS));
    }
    return isSet ? commands + wait : commands;
  };
  const sockets = await Promise.all(
    Array.from({ length: CONNECTIONS }, (_, index) => opened(ports[index % ports.length]!)),
  );
  let count = 0;
  let isDone = false;
  const startedAt = performance.now();
  for (const socket of sockets) {
    let missing = replyBytes;
    socket.on("data", (chunk) => {
      missing -= chunk.length;
      if (missing < 0) {
        throw new Error(`unexpected reply to ${command}: ${chunk.toString("latin1")}`);
      }
      if (missing > 0) return;
      count += pipelineDepth;
      missing = replyBytes;
      if (!isDone) socket.write(nextPipeline());
    });
    socket.write(nextPipeline());
  }
  await sleep(seconds * 1_000);
  isDone = true;
  const rate = (count * 1_000) / (performance.now() - startedAt);
  for (const socket of sockets) socket.destroy();
  return rate;
}

function frameOf(command: string, number: number): string {
  const key = `key:${`${number}`.padStart(8, "0")}`;
  const args = command === "SET" ? [command, key, VALUE] : [command, key];
  return `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join("")}`;
}

function opened(port: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, "127.0.0.1", () => resolve(socket));
    socket.setNoDelay(true);
    socket.once("error", reject);
  });
}
