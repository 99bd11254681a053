/**
 * Decides when the next command of a connection may start. Its runs (`runs.ts`) keep the order of
 * the requests that have joined them, so most commands start at once. A command waits only if it
 * could overtake a request that has not joined a run yet, or that is in another queue.
 */
import { commandKeys, type CommandSpec, type Invocation } from "./command-spec.ts";
import type { Runs } from "./runs.ts";

export class CommandOrder {
  readonly #runs: Runs;
  /** The commands that must wait until all open replies are written. */
  #barred: "none" | "writes" | "all" = "none";

  constructor(runs: Runs) {
    this.#runs = runs;
  }

  /** If this returns true, the command must start. `isIdle` is true if no reply is open. */
  tryStart(invocation: Invocation, isIdle: boolean): boolean {
    const isAlone = isExclusive(invocation);
    if (isIdle) {
      // Rule R15: Later commands wait for an exclusive one.
      this.#barred = isAlone ? "all" : "none";
      return true;
    }
    // Rule R15: An exclusive command waits for the earlier ones.
    if (isAlone || this.#barred === "all") return false;
    // Rule R13: After a bucket move, a command may use keys that have different queues.
    if (this.#runs.isOutdated) return false;
    return this.#barred === "none" || !invocation.command.flags.includes("write");
  }

  /** Call this for a command that has returned a promise, and so may send more requests. */
  onPending({ isScript, needsIsolation, flags }: CommandSpec): void {
    // A script and a command that needs isolation have joined a run by now.
    if (isScript || needsIsolation) return;
    // Rule R14: A later command could overtake the requests that this one has not sent yet.
    if (flags.includes("write")) this.#barred = "all";
    else if (flags.includes("readonly") && this.#barred === "none") this.#barred = "writes";
  }

  /** Call this for a write whose request waits for the lock of its key. */
  onLocked(): void {
    // Rule R14: The request has not joined a run yet.
    this.#barred = "all";
  }
}

/** The partition of a script without keys is not known in advance. */
function isExclusive(invocation: Invocation): boolean {
  const { command } = invocation;
  return command.isScript ? commandKeys(invocation).length === 0 : command.isExclusive === true;
}
