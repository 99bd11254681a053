/**
 * One node of a chaos cluster: a `gramme start` process with its own namespace and disk.
 *
 *     host 2   namespace gramme-chaos-PID-s2, 10.213.0.12:7400
 *     disk     a small tmpfs: `data` is the data directory, `ballast` fills the disk
 *
 * The node has an IPC channel to this process, so it stops by itself if this process dies. Every
 * unexpected exit is recorded as a problem, with the end of the node's stderr.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, openSync, rmSync, statfsSync, writeSync } from "node:fs";
import { join } from "node:path";
import { CLI } from "../support/cli.ts";
import { addressOf } from "./link-condition.ts";

const SLOW_DISK = new URL("slow-disk.js", import.meta.url).href;
const EVENT_RECORDER = new URL("event-recorder.js", import.meta.url).href;
const STORAGE_EXIT = 5;
const PORT = 7_400;
const KIB = 1024;
export const DISK_MIB = 24;
const UNEXPLAINED = /damaged|were lost|new identity|connection-rejected|state is unknown/;
/**
 * Small sizes, so that segments are sealed and compacted constantly and a full disk is hit quickly.
 */
const SIZES = [
  ...["--set", `storage.segmentBytes=${64 * KIB}`],
  ...["--set", `storage.reserveBytes=${64 * KIB}`],
];

export interface NodeLocation {
  readonly host: number;
  readonly hostCount: number;
  readonly namespace: string;
  readonly disk: string;
}

export class ChaosNode {
  readonly location: NodeLocation;
  /** The stderr output of all boots of this node. */
  stderrText = "";
  /** Unexpected exits and spawn errors. */
  readonly problems: string[] = [];
  /** While the disk is full, an exit with a storage error is expected. */
  isFull = false;
  /** Called whenever the process exits, for any reason. */
  onEnd: (() => void) | undefined = undefined;
  #child: ChildProcess | undefined = undefined;
  #isExpectedToEnd = false;

  constructor(location: NodeLocation) {
    this.location = location;
  }

  get id(): string {
    return `n${this.location.host}`;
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
    const { namespace, host, hostCount } = this.location;
    const peers = Array.from({ length: hostCount }, (_, each) => `n${each}=${nodeAddress(each)}`);
    const args = [
      ...["start", "--id", this.id, "--listen", nodeAddress(host), "--peers", peers.join(",")],
      "--allow-insecure",
      ...["--data-dir", this.#directory, "--engine", "log", "--sync", "always", ...SIZES],
    ];
    const program = [
      process.execPath,
      "--import",
      SLOW_DISK,
      "--import",
      EVENT_RECORDER,
      CLI,
      ...args,
    ];
    const child = spawn("ip", ["netns", "exec", namespace, ...program], {
      stdio: ["ignore", "ignore", "pipe", "ipc"],
      env: { ...childEnvironment(), CHAOS_EVENT_LOG: this.eventLogFile },
    });
    this.#child = child;
    this.#isExpectedToEnd = false;
    child.on("error", (error) => this.problems.push(`${this.id}: ${error.message}`));
    child.stderr!.setEncoding("utf8").on("data", (text: string) => (this.stderrText += text));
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

  pause(): void {
    this.#child?.kill("SIGSTOP");
  }

  resume(): void {
    this.#child?.kill("SIGCONT");
  }

  /** Delays every sync by `syncMs`; 0 removes the delay. The delay does not survive a restart. */
  slowSyncs(syncMs: number): void {
    const child = this.#child;
    if (child?.connected === true) child.send({ syncMs }, () => {});
  }

  get freeBytes(): number {
    const { bavail, bsize } = statfsSync(this.location.disk);
    return bavail * bsize;
  }

  /** Fills the disk until only `leftBytes` are free. May be called repeatedly. */
  fill(leftBytes: number): void {
    this.isFull = true;
    const file = openSync(join(this.location.disk, "ballast"), "a");
    const piece = new Uint8Array(64 * KIB);
    try {
      for (let left = this.freeBytes - leftBytes; left > 0; left -= piece.length) {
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
    this.isFull = false;
  }

  removeData(): void {
    rmSync(this.#directory, { recursive: true });
  }

  /** Returns log lines that no injected fault explains, since no disk is corrupted or replaced. */
  warnings(): readonly string[] {
    const lines = this.stderrText.split("\n").filter((line) => UNEXPLAINED.test(line));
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
    if (this.#isExpectedToEnd && (signal !== null || code === 0)) return;
    if (this.isFull && code === STORAGE_EXIT) return;
    const last = this.stderrText.trimEnd().split("\n").slice(-6).join(" | ");
    this.problems.push(`${this.id} exited unexpectedly with ${code ?? signal}: ${last}`);
  }
}

export function nodeAddress(host: number): string {
  return `${addressOf(host)}:${PORT}`;
}

/** Returns the environment for child processes, without variables that would configure them. */
export function childEnvironment(): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(([name]) => {
    return !/^(GRAMME_|NODE_TEST|NODE_OPTIONS|FORCE_COLOR|NO_COLOR)/.test(name);
  });
  return Object.fromEntries(kept);
}
