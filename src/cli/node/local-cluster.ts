/**
 * Runs a cluster on this machine, with one child process per node.
 *
 * The cluster is ready once a read through each node has reached all replicas. Listening, or being
 * connected to peers, does not yet guarantee that the next request succeeds. The check does not
 * write, so a new cluster is empty.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { type AddressInfo, createServer } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { stripVTControlCharacters } from "node:util";
import { RemoteClient } from "../../client/remote/remote-client.ts";
import { keyOf } from "../../core/model/ring/key.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { sendRequest } from "../shared/cluster.ts";
import { DEV_HOST } from "../shared/dev-control.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { colorize, printStderr } from "../shared/output.ts";
import { grammeCommand } from "./shell-command.ts";

export interface LocalClusterMember {
  readonly id: string;
  readonly address: string;
}

const READY_TIMEOUT_MS = 20_000;
const PROBE_TIMEOUT_MS = 1_000;
const RETRY_DELAY_MS = 50;
/** The key of the readiness check. It is only read, and does not need to exist. */
const PROBE = keyOf("gramme.dev", "ready");

export class LocalCluster {
  readonly nodes: readonly DevNode[];
  #isStopping = false;

  /** `argsFor` returns the arguments of a node in addition to its id, address and peers. */
  constructor(
    members: readonly LocalClusterMember[],
    argsFor: (member: LocalClusterMember) => readonly string[],
  ) {
    const peers = members.map(({ id, address }) => `${id}=${address}`).join(",");
    this.nodes = members.map((member) => {
      const { id, address } = member;
      const args = argsFor(member);
      return new DevNode(id, address, ["--listen", address, "--peers", peers, ...args]);
    });
  }

  get addresses(): readonly string[] {
    return this.nodes.map(({ address }) => address);
  }

  start(onExit: (node: DevNode, status: string) => void): void {
    for (const node of this.nodes) {
      node.start((status) => {
        if (!this.#isStopping) onExit(node, status);
      });
    }
  }

  /**
   * Waits until the cluster is ready. Rejects with a CommandError if a node exits or on timeout.
   */
  async ready(): Promise<void> {
    const deadlineAt = performance.now() + READY_TIMEOUT_MS;
    const bounded = sleep(READY_TIMEOUT_MS, undefined, { ref: false });
    const ready = Promise.all(this.nodes.map((node) => node.ready));
    await Promise.race([ready, ...this.nodes.map((node) => node.exited), bounded]);
    let problem = "the nodes have not connected to each other";
    while (!this.#isStopping && performance.now() < deadlineAt) {
      const dead = this.nodes.find(({ isRunning }) => !isRunning);
      if (dead !== undefined) throw dead.failure();
      problem = await this.#readThroughAll();
      if (problem === "") return;
      await sleep(RETRY_DELAY_MS);
    }
    if (this.#isStopping) return;
    const after = `the local cluster is not ready after ${READY_TIMEOUT_MS} ms`;
    throw new CommandError(EXIT.unavailable, `${after}: ${problem}`);
  }

  /** Resolves when all nodes have exited. */
  async ended(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.exited));
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.nodes.map((node) => node.stop()));
  }

  /** Reads the probe key through each node. Returns the error message, or "" on success. */
  async #readThroughAll(): Promise<string> {
    try {
      for (const { address } of this.nodes) await probe(address);
      return "";
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }
}

export function localMembers(ports: readonly number[]): readonly LocalClusterMember[] {
  return ports.map((port, index) => ({ id: `n${index}`, address: `${DEV_HOST}:${port}` }));
}

/** Returns ports that are currently free. They are bound at the same time, so they are distinct. */
export async function freePorts(count: number): Promise<readonly number[]> {
  return boundPorts(new Array<number>(count).fill(0));
}

/** Returns whether all of these ports are currently free. */
export async function areFree(ports: readonly number[]): Promise<boolean> {
  try {
    await boundPorts(ports);
    return true;
  } catch {
    return false;
  }
}

async function boundPorts(ports: readonly number[]): Promise<readonly number[]> {
  const servers = ports.map(() => createServer());
  const bound: number[] = [];
  try {
    for (const [index, server] of servers.entries()) {
      await new Promise<void>((resolve, reject) => {
        server.once("error", reject);
        server.listen(ports[index], DEV_HOST, resolve);
      });
      bound.push((server.address() as AddressInfo).port);
    }
    return bound;
  } finally {
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }
}

/**
 * Sends one read through the node at `address`. A new client knows only that node, so its first
 * request goes there. Retries are disabled because they would go through another node.
 */
async function probe(address: string): Promise<void> {
  const client = await RemoteClient.connect([address], { connectTimeoutMs: PROBE_TIMEOUT_MS });
  const timeoutMs = PROBE_TIMEOUT_MS;
  try {
    const levels = { r: "all", pr: "all" } as const;
    await sendRequest(
      client,
      clientRequest({ operation: "get", key: PROBE, timeoutMs, ...levels }),
      {
        retries: 0,
      },
    );
  } finally {
    await client.close();
  }
}

/** A stopping node waits up to `limits.drainMs` for open requests. After this time it is killed. */
const STOP_TIMEOUT_MS = 8_000;
const ERROR_PREFIX = /^(?:error|hint): +/;

/**
 * One node of a local cluster: a child process that runs `gramme start`.
 *
 *     started ──prints "ready"──▶ ready ──exits──▶ exited
 *        └────────exits with an error────────────────▲
 *
 * The child stops when its IPC channel closes, so killing the parent leaves no orphans. Its stderr
 * is forwarded with the node id as a prefix.
 */
export class DevNode {
  readonly id: string;
  readonly address: string;
  /** Resolves when the node prints its ready line. Never settles if the node exits first. */
  readonly ready: Promise<void>;
  /** Resolves when the process has exited or has failed to spawn. */
  readonly exited: Promise<void>;
  readonly #args: readonly string[];
  readonly #errors: string[] = [];
  #process: ChildProcess | undefined = undefined;
  #exitCode: number | null = null;
  #isRunning = true;
  #wasReady = false;
  #isStopping = false;
  #onReady: () => void = () => {};
  #onExited: () => void = () => {};

  constructor(id: string, address: string, args: readonly string[]) {
    this.id = id;
    this.address = address;
    this.#args = ["start", "--id", id, ...args];
    this.ready = new Promise((resolve) => {
      this.#onReady = resolve;
    });
    this.exited = new Promise((resolve) => {
      this.#onExited = resolve;
    });
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  get commandLine(): string {
    return grammeCommand(this.#args);
  }

  /** Spawns the process. Call it once. `onExit` receives the signal or exit code. */
  start(onExit: (status: string) => void): void {
    const args = [...process.execArgv, process.argv[1]!, ...this.#args];
    const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "pipe", "ipc"] });
    this.#process = child;
    createInterface({ input: child.stdout! }).on("line", (line) => {
      if (!line.startsWith("ready ")) return;
      this.#wasReady = true;
      this.#onReady();
    });
    createInterface({ input: child.stderr! }).on("line", (line) => this.#onStderrLine(line));
    child.once("error", (error) => this.#errors.push(error.message));
    // Use `close` instead of `exit`, which can fire before the last output has been read.
    child.once("close", (code, signal) => {
      this.#exitCode = code;
      this.#isRunning = false;
      this.#onExited();
      onExit(signal ?? `exit code ${code}`);
    });
  }

  /** Returns the error for a node that exited before it was ready. */
  failure(): CommandError {
    const [problem = "it exited without an error message", nodeHint = ""] = this.#errors;
    const isUsageError = this.#exitCode === EXIT.usage;
    // The node's own hint for a port names a flag of `gramme start`.
    const hint = /^port \d+ is in use/.test(problem)
      ? "stop that process, or choose other ports for gramme dev with --base-port, " +
        "--http-port, --grpc-port or --redis-port"
      : nodeHint;
    const exitCode = isUsageError ? EXIT.usage : EXIT.unavailable;
    return new CommandError(exitCode, `${this.id} could not start: ${problem}`, hint);
  }

  async stop(): Promise<void> {
    if (!this.#isRunning) return;
    this.#isStopping = true;
    this.#process?.kill("SIGTERM");
    const timer = setTimeout(() => this.#process?.kill("SIGKILL"), STOP_TIMEOUT_MS);
    await this.exited;
    clearTimeout(timer);
  }

  #onStderrLine(line: string): void {
    const plain = stripVTControlCharacters(line);
    if (plain.trim() === "" || this.#isStopping) return;
    // Startup errors are collected instead of printed, so that `failure` reports them only once.
    if (!this.#wasReady && ERROR_PREFIX.test(plain)) {
      this.#errors.push(plain.replace(ERROR_PREFIX, ""));
      return;
    }
    printStderr(`${colorize("dim", `${this.id} |`, process.stderr)} ${line}`);
  }
}
