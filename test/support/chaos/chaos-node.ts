/**
 * One node of a chaos cluster: a `gramme start` process with its own namespace and disk.
 *
 *     host 2   namespace gramme-chaos-PID-s2, 10.213.0.12:7400
 *     disk     a small file system: `data` is the data directory, `ballast` fills the disk
 *
 * The node has an IPC channel to this process, so it stops by itself if this process dies. Every
 * unexpected exit is recorded as a problem, with the end of the node's stderr.
 */
import { type ChildProcess, spawn } from "node:child_process";
import {
  closeSync,
  fstatSync,
  openSync,
  readFileSync,
  rmSync,
  statfsSync,
  writeSync,
} from "node:fs";
import { join } from "node:path";
import { CLI } from "../clusters/cli.ts";
import { addressOf } from "./link-condition.ts";
import type { ProcessFaults } from "./process-faults.ts";
import { run } from "./test-network.ts";

const PROCESS_FAULTS = new URL("./process-faults.js", import.meta.url).href;
const EVENT_RECORDER = new URL("./event-recorder.js", import.meta.url).href;
const STORAGE_EXIT = 5;
const PORT = 7_400;
const KIB = 1024;
/** The free space beyond this is allocated instead of written, which is much faster. */
const WRITTEN_BYTES_MAX = 24 * 1024 * KIB;
/** On a full disk, more free space than this can only come from the reserve. */
const COMPACTED_BYTES_MAX = 768 * KIB;

export interface NodeSettings {
  /** The directory that receives the stderr output of each node. */
  readonly folder: string;
  /** Further flags of `gramme start`. */
  readonly flags: (node: ChaosNode) => readonly string[];
  /** Whether the node writes `eventLogFile`, which grows with every delete. */
  readonly recordsEvents: boolean;
  /**
   * Whether a full disk also loses the reserve once the node has released it. The node may then
   * exit with a storage error.
   */
  readonly losesReserve: boolean;
}

export interface NodeLocation {
  readonly host: number;
  /** The number of initial members, which are the first hosts. */
  readonly memberCount: number;
  readonly namespace: string;
  readonly disk: string;
}

export class ChaosNode {
  readonly location: NodeLocation;
  readonly #settings: NodeSettings;
  /** Unexpected exits and spawn errors. */
  readonly problems: string[] = [];
  /** The member through which the node joins. It is undefined for an initial member. */
  joinsThrough: ChaosNode | undefined = undefined;
  /** Called whenever the process exits, for any reason. */
  onEnd: (() => void) | undefined = undefined;
  #child: ChildProcess | undefined = undefined;
  #isExpectedToEnd = false;
  #isFull = false;

  constructor(location: NodeLocation, settings: NodeSettings) {
    this.location = location;
    this.#settings = settings;
  }

  get id(): string {
    return `n${this.location.host}`;
  }

  get address(): string {
    return nodeAddress(this.location.host);
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** The GC events of all boots. The file is outside the node's disk, which may be full. */
  get eventLogFile(): string {
    return `${this.location.disk}-events.jsonl`;
  }

  get isRunning(): boolean {
    return this.#child !== undefined;
  }

  /** Does not wait for readiness, because the node cannot become ready while its peers are down. */
  start(): void {
    const { namespace, memberCount } = this.location;
    const peers = Array.from({ length: memberCount }, (_, each) => `n${each}=${nodeAddress(each)}`);
    const { joinsThrough } = this;
    const program = [
      ...[process.execPath, "--import", PROCESS_FAULTS],
      ...(this.#settings.recordsEvents ? ["--import", EVENT_RECORDER] : []),
      ...[CLI, "start", "--id", this.id, "--listen", this.address, "--allow-insecure"],
      ...(joinsThrough ? ["--join", joinsThrough.address] : ["--peers", peers.join(",")]),
      ...["--data-dir", this.#directory, ...this.#settings.flags(this)],
    ];
    const stderr = openSync(this.#stderrFile, "a");
    const child = spawn("ip", ["netns", "exec", namespace, ...program], {
      stdio: ["ignore", "ignore", stderr, "ipc"],
      env: { ...childEnvironment(), CHAOS_EVENT_LOG: this.eventLogFile },
    });
    closeSync(stderr);
    this.#child = child;
    this.#isExpectedToEnd = false;
    child.on("error", (error) => this.problems.push(`${this.id}: ${error.message}`));
    child.once("exit", (code, signal) => this.#onExit(child, code, signal));
  }

  /** Sends SIGKILL and resolves when the process has exited. */
  async kill(): Promise<void> {
    await this.#end("SIGKILL");
  }

  /** Shuts the node down gracefully. */
  async stop(): Promise<void> {
    await this.#end("SIGTERM");
  }

  /** Declares that the node will exit with code 0 by itself, as a removed member does. */
  expectEnd(): void {
    this.#isExpectedToEnd = true;
  }

  pause(): void {
    this.#child?.kill("SIGSTOP");
  }

  resume(): void {
    this.#child?.kill("SIGCONT");
  }

  /** Sets the faults inside the process. They do not survive a restart. */
  setFaults(faults: ProcessFaults): void {
    const child = this.#child;
    if (child?.connected === true) child.send(faults, () => {});
  }

  get freeBytes(): number {
    const { bavail, bsize } = statfsSync(this.location.disk);
    return bavail * bsize;
  }

  /** Fills the disk until only `leftBytes` are free. May be called repeatedly. */
  fill(leftBytes: number): void {
    const { freeBytes } = this;
    if (this.#isFull && !this.#settings.losesReserve && freeBytes > COMPACTED_BYTES_MAX) return;
    this.#isFull = true;
    const ballast = join(this.location.disk, "ballast");
    const file = openSync(ballast, "a");
    const piece = new Uint8Array(64 * KIB);
    try {
      const allocated = Math.max(0, freeBytes - WRITTEN_BYTES_MAX);
      if (allocated > 0) {
        const offset = fstatSync(file).size;
        run("fallocate", ["--offset", `${offset}`, "--length", `${allocated}`, ballast]);
      }
      for (let left = freeBytes - allocated - leftBytes; left > 0; left -= piece.length) {
        writeSync(file, piece, 0, Math.min(left, piece.length));
      }
    } catch (error) {
      // The node writes concurrently. ENOSPC means that the disk is full, which is the goal.
      if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
    } finally {
      closeSync(file);
    }
  }

  empty(): void {
    rmSync(join(this.location.disk, "ballast"), { force: true });
    this.#isFull = false;
  }

  removeData(): void {
    rmSync(this.#directory, { recursive: true, force: true });
  }

  /** Describes the log lines of all boots that match the pattern. */
  logged(pattern: RegExp): readonly string[] {
    const lines = this.#stderrLines().filter((line) => pattern.test(line));
    return lines.map((line) => `${this.id} logged: ${line}`);
  }

  /** Kills the process in any state, without waiting. Used for final cleanup. */
  destroy(): void {
    this.#isExpectedToEnd = true;
    this.#child?.kill("SIGKILL");
  }

  get #directory(): string {
    return join(this.location.disk, "data");
  }

  get #stderrFile(): string {
    return join(this.#settings.folder, `${this.id}.stderr`);
  }

  /** A spare node that has never run has no file yet, so the flag creates it. */
  #stderrLines(): readonly string[] {
    return readFileSync(this.#stderrFile, { encoding: "utf8", flag: "a+" }).trimEnd().split("\n");
  }

  #end(signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    const child = this.#child;
    if (child === undefined) return Promise.resolve();
    this.#isExpectedToEnd = true;
    return new Promise((resolve) => {
      child.once("exit", () => resolve());
      child.kill(signal);
    });
  }

  #onExit(child: ChildProcess, code: number | null, signal: NodeJS.Signals | null): void {
    if (this.#child === child) this.#child = undefined;
    this.onEnd?.();
    if (this.#isExpectedToEnd && (code === 0 || (signal !== null && child.killed))) return;
    if (this.#isFull && this.#settings.losesReserve && code === STORAGE_EXIT) return;
    const last = this.#stderrLines().slice(-6).join(" | ");
    this.problems.push(`${this.id} exited unexpectedly with ${code ?? signal}: ${last}`);
  }
}

function nodeAddress(host: number): string {
  return `${addressOf(host)}:${PORT}`;
}

/** Returns the environment for child processes, without variables that would configure them. */
export function childEnvironment(): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(([name]) => {
    return !/^(GRAMME_|NODE_TEST|NODE_OPTIONS|FORCE_COLOR|NO_COLOR)/.test(name);
  });
  return Object.fromEntries(kept);
}
