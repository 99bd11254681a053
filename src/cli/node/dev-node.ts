/**
 * One node of a local cluster: a child process that runs `gramme start`.
 *
 *     stopped ──start──▶ starting ──logs `ready`────▶ running ◀──▶ paused
 *        ▲─────────────────┴────────────exits────────────┴───────────┘
 *
 * The child stops when its IPC channel closes, so killing the parent leaves no orphans. The
 * warnings and errors in its log are printed with the node id as a prefix.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { once, setMaxListeners } from "node:events";
import { createInterface } from "node:readline";
import { stripVTControlCharacters } from "node:util";
import { type NodeLogEntry, parseLogLine } from "../../server/runtime/node-log.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { colorize, printStderr } from "../shared/output.ts";
import type { DevNodeState } from "../shared/dev-api.ts";
import { grammeCommand } from "./shell-command.ts";
import { StartupProgress } from "./startup-progress.ts";

/** A stopping node waits up to `limits.drainMs` for open requests. After this time it is killed. */
const STOP_TIMEOUT_MS = 8_000;
const FILTER_TIMEOUT_MS = 2_000;
const ERROR_PREFIX = /^(?:error|remedy): +/;

export class DevNode {
  readonly id: string;
  readonly address: string;
  readonly #args: () => readonly string[];
  #errors: string[] = [];
  #process: ChildProcess | undefined = undefined;
  #exited: Promise<void> = Promise.resolve();
  #exitCode: number | null = 0;
  #exitStatus = "";
  #progress: StartupProgress | undefined = undefined;
  #isReady = false;
  #isStopping = false;
  #isPaused = false;
  /** Resumes a paused node if this process dies, so that the node can notice and stop. */
  #guard: ChildProcess | undefined = undefined;
  #interruption: AbortController = new AbortController();
  /** Undefined if the process runs without the link filter. */
  #blockedPorts: readonly number[] | undefined = undefined;

  constructor(id: string, address: string, args: () => readonly string[]) {
    this.id = id;
    this.address = address;
    this.#args = () => ["start", "--id", id, "--listen", address, ...args()];
  }

  get state(): DevNodeState {
    if (this.#process === undefined) return "stopped";
    if (this.#isPaused) return "paused";
    return this.#isReady ? "running" : "starting";
  }

  get pid(): number | undefined {
    return this.#process?.pid;
  }

  /** Undefined unless the node is starting. */
  get progress(): StartupProgress | undefined {
    return this.state === "starting" ? this.#progress : undefined;
  }

  /** Whether the last process exited with an error before it was ready. */
  get hasFailed(): boolean {
    const hasExited = this.#process === undefined && !this.#isStopping;
    return hasExited && !this.#isReady && this.#exitCode !== 0;
  }

  /** Aborts when the node is next paused, after which its requests would hang. */
  get interrupted(): AbortSignal {
    setMaxListeners(0, this.#interruption.signal);
    return this.#interruption.signal;
  }

  get commandLine(): string {
    return grammeCommand(this.#args());
  }

  /** `onExit` receives the signal or exit code, unless `stop` or `kill` ended the process. */
  start(onExit: (status: string) => void): void {
    const args = [...process.execArgv, ...this.#filterArgs(), process.argv[1]!, ...this.#args()];
    const child = spawn(process.execPath, args, { stdio: ["ignore", "ignore", "pipe", "ipc"] });
    [this.#process, this.#errors, this.#isReady, this.#isStopping] = [child, [], false, false];
    this.#progress = new StartupProgress(this.id, child.pid);
    createInterface({ input: child.stderr! }).on("line", (line) => this.#onStderrLine(line));
    child.on("error", (error) => this.#errors.push(error.message));
    this.#exited = new Promise((resolve) => {
      // Use `close` instead of `exit`, which can fire before the last output has been read.
      child.once("close", (code, signal) => {
        this.#exitCode = code;
        this.#exitStatus = signal ?? `exit code ${code}`;
        this.#process = undefined;
        this.resume();
        resolve();
        if (!this.#isStopping) onExit(this.#exitStatus);
      });
    });
  }

  /** Returns the error for a node that exited before it was ready. */
  failure(): CommandError {
    const [problem = `it ended with ${this.#exitStatus} and no error message`, nodeRemedy = ""] =
      this.#errors;
    const isUsageError = this.#exitCode === EXIT.usage;
    // The node's own remedy for a port names a flag of `gramme start`.
    const remedy = /^port \d+ is in use/.test(problem)
      ? "stop that process, or choose other ports for gramme dev with --base-port, " +
        "--http-port, --grpc-port or --redis-port"
      : nodeRemedy;
    const exitCode = isUsageError ? EXIT.usage : EXIT.unavailable;
    return new CommandError(exitCode, `${this.id} could not start: ${problem}`, remedy);
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#process?.kill("SIGTERM");
    this.resume();
    const timer = setTimeout(() => this.#process?.kill("SIGKILL"), STOP_TIMEOUT_MS);
    await this.#exited;
    clearTimeout(timer);
  }

  async kill(): Promise<void> {
    this.#isStopping = true;
    this.#process?.kill("SIGKILL");
    await this.#exited;
  }

  pause(): void {
    if (this.#process === undefined || this.#isPaused) return;
    const script = `read line; kill -CONT ${this.pid}`;
    this.#guard = spawn("sh", ["-c", script], { stdio: ["pipe", "ignore", "ignore"] });
    this.#guard.on("error", (error) => printStderr(`warning: ${error.message}`));
    this.#process.kill("SIGSTOP");
    this.#isPaused = true;
    this.#interruption.abort();
    this.#interruption = new AbortController();
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#process?.kill("SIGCONT");
    this.#guard?.kill();
  }

  /**
   * Sets the ports that the node cannot connect to (see `link-filter.ts`). The first call must
   * precede `start`. A paused node applies the list when it resumes.
   */
  async block(ports: readonly number[]): Promise<void> {
    const isChanged = ports.join() !== this.#blockedPorts?.join();
    this.#blockedPorts = ports;
    const child = this.#process;
    if (child === undefined || !isChanged) return;
    child.send(ports, () => {});
    if (this.#isPaused) return;
    // A node that does not respond in time has exited, or applies the list when it gets to it.
    const signal = AbortSignal.timeout(FILTER_TIMEOUT_MS);
    await once(child, "message", { signal }).catch(() => {});
  }

  #filterArgs(): readonly string[] {
    if (this.#blockedPorts === undefined) return [];
    const url = new URL("./link-filter.js", import.meta.url);
    for (const port of this.#blockedPorts) url.searchParams.append("block", `${port}`);
    return [`--import=${url.href}`];
  }

  /** Startup errors are collected instead of printed, so that `failure` reports them only once. */
  #onStderrLine(line: string): void {
    const plain = stripVTControlCharacters(line);
    if (plain.trim() === "" || this.#isStopping) return;
    const entry = parseLogLine(plain);
    if (entry !== undefined) return this.#onEntry(entry);
    // An invalid flag is reported before the log starts.
    if (ERROR_PREFIX.test(plain)) this.#errors.push(plain.replace(ERROR_PREFIX, ""));
    else this.#print(line);
  }

  #onEntry(entry: NodeLogEntry): void {
    const { level, kind, message, problem, remedy = "", stack } = entry;
    this.#progress!.onEntry(entry);
    if (kind === "ready") this.#isReady = true;
    if (kind === "node-failed" && !this.#isReady) {
      this.#errors.push(problem as string, remedy as string);
    } else if (level === "warn" || level === "error") this.#print(message);
    if (typeof stack === "string") this.#print(stack);
  }

  #print(text: string): void {
    printStderr(`${colorize("dim", `${this.id} |`, process.stderr)} ${text}`);
  }
}
