/**
 * Runs the CLI (`dist/bin/gramme.js`) as real processes, each with a time limit and stopped by pid.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { type NodeLogEntry, parseLogLine } from "#src/server/runtime/node-log.ts";
import { at, freeBasePort } from "../ports.ts";
import { recordCommand } from "../usage.ts";

export interface ProcessResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RunOptions {
  readonly input?: string | Uint8Array;
  readonly env?: Readonly<Record<string, string>>;
  /** The working directory. A node uses its default data directory only if this is set. */
  readonly cwd?: string;
  /** A longer time limit, for slow commands. */
  readonly withinMs?: number;
  /** The path of another build to run instead of `CLI`. */
  readonly cli?: string;
}

/** The path of a script for Node.js, or a command line that runs such a script. */
export type Program = string | readonly string[];

export const CLI: string = fileURLToPath(new URL("../../../bin/gramme.js", import.meta.url));
const RUN_WITHIN_MS = 30_000;
/** Longer than `gramme dev` waits for its nodes, so that it can report the problem. */
const READY_WITHIN_MS = 90_000;
const SHUTDOWN_TIMEOUT_MS = 15_000;
/** For tests where the partition count does not matter: few partitions are quick to compare. */
export const SMALL_RING: readonly string[] = ["--partitions", "16"];

/** Runs a command to completion. */
export async function gramme(
  args: readonly string[],
  options: RunOptions = {},
): Promise<ProcessResult> {
  const child = start(args, options.env, options.cwd, options.cli);
  const output = listen(child);
  child.stdin!.on("error", () => {});
  child.stdin!.end(options.input ?? "");
  const code = await ended(child, options.withinMs ?? RUN_WITHIN_MS);
  return { code, ...output() };
}

/** Runs a command with `--json`, asserts success and parses the output. */
export async function grammeJson(args: readonly string[]): Promise<Record<string, unknown>> {
  const { code, stdout, stderr } = await gramme([...args, "--json"]);
  assert.equal(code, 0, `gramme ${args.join(" ")}: ${stderr}${stdout}`);
  return JSON.parse(stdout) as Record<string, unknown>;
}

/** Returns the help of a command with all of its flags. */
export async function fullHelp(path: readonly string[]): Promise<string> {
  const { code, stdout } = await gramme([...path, "--help"]);
  assert.equal(code, 0, path.join(" "));
  return stdout.includes("--help-all") ? (await gramme([...path, "--help-all"])).stdout : stdout;
}

export function entriesOf(stderr: string): readonly NodeLogEntry[] {
  return stderr.split("\n").flatMap((line) => parseLogLine(line) ?? []);
}

/** A long-running command, such as `dev` or `start`. */
export class RunningProcess {
  readonly process: ChildProcess;
  /** The message of a node's `ready` entry, or the `ready` line of `gramme dev`. */
  readyLine = "";
  readonly #output: () => { readonly stdout: string; readonly stderr: string };

  static async start(
    args: readonly string[],
    env: Readonly<Record<string, string>> = {},
    cwd?: string,
    cli?: Program,
  ): Promise<RunningProcess> {
    const running = new RunningProcess(args, env, cwd, cli);
    try {
      await running.#ready();
    } catch (error) {
      running.kill("SIGKILL");
      throw error;
    }
    return running;
  }

  /** Starts a command without waiting for a `ready` line. */
  static watch(
    args: readonly string[],
    env: Readonly<Record<string, string>> = {},
    cli?: Program,
  ): RunningProcess {
    return new RunningProcess(args, env, undefined, cli);
  }

  private constructor(
    args: readonly string[],
    env: Readonly<Record<string, string>>,
    cwd?: string,
    cli?: Program,
  ) {
    this.process = start(args, env, cwd, cli);
    this.#output = listen(this.process);
  }

  get stdout(): string {
    return this.#output().stdout;
  }

  get stderr(): string {
    return this.#output().stderr;
  }

  /** The entries that a node has logged so far. */
  get entries(): readonly NodeLogEntry[] {
    return entriesOf(this.stderr);
  }

  /** The kind and the message of each entry, one entry per line. */
  get log(): string {
    return this.entries.map(({ kind, message }) => `${kind} ${message}\n`).join("");
  }

  kill(signal: NodeJS.Signals): void {
    this.process.kill(signal);
  }

  /** Sends the signal and resolves with the exit code. */
  stop(signal: NodeJS.Signals = "SIGTERM"): Promise<number | null> {
    const code = ended(this.process, SHUTDOWN_TIMEOUT_MS);
    this.kill(signal);
    return code;
  }

  async ended(): Promise<number | null> {
    return ended(this.process, SHUTDOWN_TIMEOUT_MS);
  }

  #ready(): Promise<void> {
    return new Promise((resolve, reject) => {
      const fail = (problem: string): void => reject(new Error(`${problem}: ${this.stderr}`));
      const timer = setTimeout(fail, READY_WITHIN_MS, "not ready in time");
      const onReady = (line: string): void => {
        this.readyLine = line;
        clearTimeout(timer);
        resolve();
      };
      createInterface({ input: this.process.stdout! }).on("line", (line) => {
        if (line.startsWith("ready ")) onReady(line);
      });
      createInterface({ input: this.process.stderr! }).on("line", (line) => {
        const entry = parseLogLine(line);
        if (entry?.kind === "ready") onReady(entry.message);
      });
      this.process.once("exit", (code) => {
        clearTimeout(timer);
        fail(`exited with ${code}`);
      });
    });
  }
}

/** A `gramme dev` cluster on free ports. */
export class Dev {
  readonly running: RunningProcess;
  readonly ports: readonly number[];

  static async start(args: readonly string[] = [], nodes = 3): Promise<Dev> {
    const basePort = await freeBasePort(nodes);
    const dir = mkdtempSync(join(tmpdir(), "gramme-dev-"));
    const flags = ["--base-port", `${basePort}`, "--nodes", `${nodes}`];
    if (!args.includes("--memory")) flags.push("--data-dir", dir);
    const running = await RunningProcess.start([
      "dev",
      ...flags,
      ...(args.includes("--partitions") ? [] : SMALL_RING),
      ...args,
    ]);
    running.process.once("exit", () => rmSync(dir, { recursive: true, force: true }));
    return new Dev(running, basePort, nodes);
  }

  private constructor(running: RunningProcess, basePort: number, nodes: number) {
    this.running = running;
    this.ports = Array.from({ length: nodes }, (_, index) => basePort + index);
  }

  get addresses(): readonly string[] {
    return this.ports.map(at);
  }

  /** The `--node` flags that let a command use any node. */
  get nodeFlags(): readonly string[] {
    return this.addresses.flatMap((address) => ["--node", address]);
  }

  run(args: readonly string[], options: RunOptions = {}): Promise<ProcessResult> {
    return gramme([...args, ...this.nodeFlags], options);
  }

  json(args: readonly string[]): Promise<Record<string, unknown>> {
    return grammeJson([...args, ...this.nodeFlags]);
  }

  /** Returns the pids of the running nodes, by node ID. */
  async pids(): Promise<ReadonlyMap<string, number>> {
    const { nodes } = (await this.json(["status"])) as {
      readonly nodes: readonly { readonly id: string; readonly pid?: number }[];
    };
    const pids = new Map<string, number>();
    for (const { id, pid } of nodes) if (pid !== undefined) pids.set(id, pid);
    return pids;
  }

  /** Kills a node with SIGKILL. */
  async killNode(id: string): Promise<void> {
    process.kill((await this.pids()).get(id)!, "SIGKILL");
  }

  async stop(): Promise<void> {
    if (this.running.process.exitCode === null && this.running.process.signalCode === null) {
      await this.running.stop();
    }
  }
}

function start(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
  cwd?: string,
  cli: Program = CLI,
): ChildProcess {
  // Otherwise the nodes of all tests would share the default data directories in the checkout.
  const hasStorage = args.some((arg) => /^--(data-dir|memory|config|help|help-all)$/.test(arg));
  const isStart = args[0] === "start";
  const needsMemory = isStart && !hasStorage && !env["GRAMME_DATA_DIR"] && !cwd;
  const inherited = Object.entries(process.env).filter(
    ([name]) => !/^(GRAMME_|NODE_TEST|FORCE_COLOR|NO_COLOR|npm_)/.test(name),
  );
  recordCommand(args, env);
  const [command, ...prefix] = typeof cli === "string" ? [process.execPath, cli] : cli;
  return spawn(command!, [...prefix, ...args, ...(needsMemory ? ["--memory"] : [])], {
    cwd,
    stdio: ["pipe", "pipe", "pipe"],
    env: { ...Object.fromEntries(inherited), ...env },
  });
}

function listen(child: ChildProcess): () => { readonly stdout: string; readonly stderr: string } {
  const output = { stdout: "", stderr: "" };
  child.stdout!.setEncoding("utf8").on("data", (text: string) => (output.stdout += text));
  child.stderr!.setEncoding("utf8").on("data", (text: string) => (output.stderr += text));
  return () => ({ ...output });
}

/** Resolves with the exit code. Kills the process and rejects if it does not exit in time. */
function ended(child: ChildProcess, withinMs: number): Promise<number | null> {
  return new Promise((resolve, reject) => {
    if (child.exitCode !== null || child.signalCode !== null) return resolve(child.exitCode);
    const timer = setTimeout(() => {
      child.kill("SIGKILL");
      reject(new Error(`the process did not exit within ${withinMs} ms`));
    }, withinMs);
    child.once("close", (code) => {
      clearTimeout(timer);
      resolve(code);
    });
  });
}
