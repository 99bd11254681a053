/**
 * Follows the startup of one node of a local cluster, from its log. The parent process waits for
 * as long as `mark` changes, and reports `state` while it waits and when it gives up.
 */
import { readFileSync } from "node:fs";
import type { NodeLogEntry } from "../../server/runtime/node-log.ts";

/** Each of these entries shows that the node has finished one more step of its startup. */
const STEP_KINDS: ReadonlySet<string> = new Set([
  "storage-opened",
  "listening",
  "peer-connected",
  "ready",
]);
/** Each of these entries says what the node waits for. */
const WAIT_KINDS: ReadonlySet<string> = new Set([
  "join-waiting",
  "restore-check-waiting",
  "not-ready",
]);

export class StartupProgress {
  readonly #id: string;
  readonly #pid: number | undefined;
  /** A step that is repeated, such as a connection that keeps breaking, counts only once. */
  readonly #steps: Set<string> = new Set();
  #refilled = 0;
  #waitMessage: string | undefined = undefined;
  #loadMessage: string | undefined = undefined;

  constructor(id: string, pid: number | undefined) {
    this.#id = id;
    this.#pid = pid;
  }

  onEntry({ kind, message, refilled }: NodeLogEntry): void {
    if (STEP_KINDS.has(kind)) this.#steps.add(message);
    if (WAIT_KINDS.has(kind)) this.#waitMessage = message;
    if (kind === "storage-opening") this.#loadMessage = message;
    if (typeof refilled === "number") this.#refilled = refilled;
  }

  /** A value that changes whenever the node makes progress. */
  get mark(): string {
    return this.#isLoading ? cpuTimeOf(this.#pid) : `${this.#steps.size} ${this.#refilled}`;
  }

  /** A sentence that says what the node is doing. */
  get state(): string {
    if (this.#isLoading) {
      return this.#loadMessage ?? `${this.#id} has not finished loading its program and its data.`;
    }
    return this.#waitMessage ?? `${this.#id} is waiting for its peers.`;
  }

  /** Loading can take minutes with much data or little CPU. Only the log engine reports on it. */
  get #isLoading(): boolean {
    return this.#steps.size === 0 && this.#waitMessage === undefined;
  }
}

/** Only Linux has this file. Elsewhere, the clock stands in, so loading has no time limit. */
function cpuTimeOf(pid: number | undefined): string {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "latin1");
    // The user time and the system time are the 12th and 13th fields after the program's name.
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return `${fields[11]}+${fields[12]}`;
  } catch {
    return String(performance.now());
  }
}
