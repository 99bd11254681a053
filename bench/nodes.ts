/**
 * Runs a cluster on this machine. Each node is a `gramme start` process that can be
 * killed and restarted at the same address.
 *
 * Each node has an IPC channel to this process, so it exits when this process ends for any reason.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { parseLogLine } from "#src/server/runtime/node-log.ts";

export interface Nodes {
  readonly addresses: readonly string[];
  readonly processes: readonly NodeProcess[];
  stop(): Promise<void>;
}

export const CLI: string = fileURLToPath(new URL("../bin/gramme.js", import.meta.url));
const NODE_COUNT = 3;
const READY_WITHIN_MS = 20_000;
const SHUTDOWN_TIMEOUT_MS = 10_000;

/** Starts the nodes in memory, or each in its own subdirectory of `dir`. */
export async function startNodes(
  dir?: string,
  more: readonly string[] = [],
  execArgs: readonly string[] = [],
  cli: string = CLI,
  count: number = NODE_COUNT,
): Promise<Nodes> {
  const ports = await freePorts(count);
  const members = ports.map((port, index) => ({ id: `n${index}`, address: `127.0.0.1:${port}` }));
  const peers = members.map(({ id, address }) => `${id}=${address}`).join(",");
  const processes = members.map(({ id, address }) => {
    const extraArgs = [
      ...(dir === undefined ? ["--memory"] : ["--data-dir", join(dir, id)]),
      ...more,
    ];
    const args = ["--id", id, "--listen", address, "--peers", peers, ...extraArgs];
    return new NodeProcess(id, args, (READY_WITHIN_MS * count) / NODE_COUNT, execArgs, cli);
  });
  const stop = async (): Promise<void> => {
    await Promise.all(processes.map((node) => node.stop()));
  };
  try {
    await Promise.all(processes.map((node) => node.start()));
  } catch (error) {
    await stop();
    throw error;
  }
  return { addresses: members.map(({ address }) => address), processes, stop };
}

/** Returns the Redis ports of nodes that were started with `--redis 127.0.0.1:0`. */
export function redisPortsOf({ processes }: Nodes): readonly number[] {
  return processes.map((node) => node.redisPort);
}

export class NodeProcess {
  readonly id: string;
  readonly #args: readonly string[];
  readonly #readyWithinMs: number;
  /** The arguments for Node.js itself. */
  readonly #execArgs: readonly string[];
  readonly #cli: string;
  #child: ChildProcess | undefined = undefined;
  #redisPort: number | undefined = undefined;

  constructor(
    id: string,
    args: readonly string[],
    readyWithinMs: number = READY_WITHIN_MS,
    execArgs: readonly string[] = [],
    cli: string = CLI,
  ) {
    this.#cli = cli;
    this.#execArgs = execArgs;
    this.#readyWithinMs = readyWithinMs;
    this.id = id;
    this.#args = args;
  }

  get pid(): number {
    const pid = this.#child?.pid;
    if (pid === undefined) throw new Error(`${this.id} is not running`);
    return pid;
  }

  /** The port is read from the node's output, because another checkout may use another protocol. */
  get redisPort(): number {
    if (this.#redisPort === undefined) throw new Error(`${this.id} has logged no Redis port`);
    return this.#redisPort;
  }

  /** Resolves when the node logs that it is ready. `wrapper` is a command that runs the node. */
  start(wrapper: readonly string[] = []): Promise<void> {
    const node = [process.execPath, ...this.#execArgs, this.#cli, "start", ...this.#args];
    const [program, ...args] = [...wrapper, ...node];
    const child = spawn(program!, args, { stdio: ["ignore", "inherit", "pipe", "ipc"] });
    this.#child = child;
    return new Promise((resolve, reject) => {
      const late = (): void => reject(new Error(`${this.id} did not become ready in time`));
      const timer = setTimeout(late, this.#readyWithinMs);
      createInterface({ input: child.stderr! }).on("line", (line) => {
        const entry = parseLogLine(line);
        if (entry === undefined || entry.level === "error") process.stderr.write(`${line}\n`);
        if (entry?.["gateway"] === "redis" && typeof entry["address"] === "string") {
          this.#redisPort = Number(entry["address"].split(":").at(-1));
        }
        if (entry?.kind !== "ready") return;
        clearTimeout(timer);
        resolve();
      });
      child.once("exit", (code) => {
        clearTimeout(timer);
        reject(new Error(`${this.id} exited with code ${code}`));
      });
    });
  }

  /** Sends a message to a module that was loaded into the node, and returns its response. */
  async ask<Response>(message: object): Promise<Response> {
    this.#child!.send(message);
    return (await once(this.#child!, "message"))[0] as Response;
  }

  /** Kills the node without a graceful shutdown. */
  async kill(): Promise<void> {
    await this.#end("SIGKILL");
  }

  async stop(): Promise<void> {
    const timer = setTimeout(() => this.#child?.kill("SIGKILL"), SHUTDOWN_TIMEOUT_MS);
    await this.#end("SIGTERM");
    clearTimeout(timer);
  }

  #end(signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    const child = this.#child;
    return new Promise((resolve) => {
      if (child === undefined || child.exitCode !== null || child.signalCode !== null) {
        return resolve();
      }
      child.once("exit", () => resolve());
      child.kill(signal);
    });
  }
}

export async function freePorts(count: number): Promise<readonly number[]> {
  const servers = Array.from({ length: count }, () => createServer());
  const ports: number[] = [];
  for (const server of servers) {
    await new Promise<void>((resolve) => {
      server.listen(0, "127.0.0.1", resolve);
    });
    const bound = server.address();
    if (typeof bound === "object" && bound !== null) ports.push(bound.port);
  }
  for (const server of servers) server.close();
  return ports;
}
