/**
 * A cluster on this machine, each node a process of its own, and when it counts as ready.
 *
 * Ready means that writes succeed: one was put through every node, and held by all owners of its
 * key. That a node listens, or knows its peers, is not enough for whoever writes next.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { type AddressInfo, createServer } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { stripVTControlCharacters } from "node:util";
import { keyOf } from "../../core/model/ring/key.ts";
import { clientRequest, type OperationKind } from "../../core/protocol/requests.ts";
import { sendRequest, connectToCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { colorize, printStderr } from "../shared/output.ts";

export interface LocalClusterMember {
  readonly id: string;
  readonly address: string;
}

const HOST = "127.0.0.1";
const READY_TIMEOUT_MS = 20_000;
const PROBE_TIMEOUT_MS = 1_000;
const RETRY_DELAY_MS = 50;
/** In a bucket of its own, and deleted in the end: the deletion is all that stays of it. */
const PROBE = keyOf("gramme.dev", "ready");

export class LocalCluster {
  readonly nodes: readonly DevNode[];
  #isStopping = false;

  /** What each node is given besides its name and address is `wordsFor` it. */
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

  /** Rejects with a CommandError when a node has ended, or when it takes too long. */
  async ready(): Promise<void> {
    const deadlineAt = performance.now() + READY_TIMEOUT_MS;
    const bounded = sleep(READY_TIMEOUT_MS, undefined, { ref: false });
    const ready = Promise.all(this.nodes.map((node) => node.ready));
    await Promise.race([ready, ...this.nodes.map((node) => node.exited), bounded]);
    let problem = "the nodes do not find each other";
    while (!this.#isStopping && performance.now() < deadlineAt) {
      const dead = this.nodes.find(({ isRunning }) => !isRunning);
      if (dead !== undefined) throw dead.failure();
      problem = await this.#writeThroughAll();
      if (problem === "") return;
      await sleep(RETRY_DELAY_MS);
    }
    if (this.#isStopping) return;
    const after = `not ready after ${READY_TIMEOUT_MS} ms`;
    throw new CommandError(EXIT.unavailable, `${after}: ${problem}`);
  }

  /** Resolves when every node has ended by itself. */
  async ended(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.exited));
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.nodes.map((node) => node.stop()));
  }

  /** Why it cannot, or nothing. */
  async #writeThroughAll(): Promise<string> {
    try {
      for (const { address } of this.nodes) await probe(address, "put");
      await probe(this.addresses[0]!, "delete");
      return "";
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }
}

export function localMembers(ports: readonly number[]): readonly LocalClusterMember[] {
  return ports.map((port, index) => ({ id: `n${index}`, address: `${HOST}:${port}` }));
}

/** Ports that nobody listens at now, held at once so that they differ. */
export async function freePorts(count: number): Promise<readonly number[]> {
  return boundPorts(new Array<number>(count).fill(0));
}

/** Whether nobody listens at any of these ports now. */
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
        server.listen(ports[index], HOST, resolve);
      });
      bound.push((server.address() as AddressInfo).port);
    }
    return bound;
  } finally {
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }
}

/**
 * A client that has just come knows one node only: its first request goes through that one. It is
 * not tried again, which would be through another.
 */
async function probe(address: string, operation: OperationKind): Promise<void> {
  const client = await connectToCluster([address], PROBE_TIMEOUT_MS);
  const timeoutMs = PROBE_TIMEOUT_MS;
  try {
    const levels = { r: "all", w: "all", pr: "all", pw: "all" } as const;
    await sendRequest(client, clientRequest({ operation, key: PROBE, timeoutMs, ...levels }), {
      retries: 0,
    });
  } finally {
    await client.close();
  }
}

/**
 * One node of a `dev` cluster: a process that runs `gramme start`, what it says, and its end.
 *
 *     started ──says "ready"──▶ ready ──ends──▶ exited
 *        └────────ends, having said why───────────▲
 *
 * The process has a channel to this one and stops when the channel breaks, so a `dev` that is
 * killed outright leaves nobody behind. What the node remarks is passed on under its name.
 */

/** A node waits for its open requests when it stops (limits.drainMs); one that hangs is killed. */
const STOP_TIMEOUT_MS = 8_000;
const ERROR_PREFIX = /^(?:error|hint): +/;

export class DevNode {
  readonly id: string;
  readonly address: string;
  /** Resolves when it has said that it is ready; never when it ends before. */
  readonly ready: Promise<void>;
  /** Resolves when the process has ended, also when it never came to be. */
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
    return ["gramme", ...this.#args].join(" ");
  }

  /** Once. `onExit` is told how it ended. */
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
    // Not `exit`: what it remarked last is still to be read then.
    child.once("close", (code, signal) => {
      this.#exitCode = code;
      this.#isRunning = false;
      this.#onExited();
      onExit(signal ?? `exit code ${code}`);
    });
  }

  /** Why it ended before it was ready. */
  failure(): CommandError {
    const [problem = "it ended and said nothing"] = this.#errors;
    const isUsageError = this.#exitCode === EXIT.usage;
    const hint = isUsageError ? "choose other ports with --base-port" : "";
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
    // Why it could not start is said once, by whoever asks for the failure.
    if (!this.#wasReady && ERROR_PREFIX.test(plain)) {
      this.#errors.push(plain.replace(ERROR_PREFIX, ""));
      return;
    }
    printStderr(`${colorize("dim", `${this.id} |`, process.stderr)} ${line}`);
  }
}
