/** The commands that a connection has queued between `MULTI` and `EXEC`. */
import type { Invocation, RunnableCommand } from "./command-spec.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";

const ARG_OVERHEAD_BYTES = 64;
const QUEUED_BYTES_MAX = 64 * 1024 * 1024;

export class MultiBlock<S> {
  readonly queued: Invocation<RunnableCommand<S>>[] = [];
  #bytes = 0;
  /** Set if a command was rejected while queuing. `EXEC` then runs none of the commands. */
  isAborted = false;
  /** Whether a queued `SELECT` changes the bucket of the later commands. */
  hasSelect = false;

  get length(): number {
    return this.queued.length;
  }

  get bytes(): number {
    return this.#bytes;
  }

  enqueue(invocation: Invocation<RunnableCommand<S>>): void {
    let bytes = this.#bytes;
    for (const arg of invocation.args) bytes += arg.length + ARG_OVERHEAD_BYTES;
    if (bytes > QUEUED_BYTES_MAX) {
      throw new CommandFailure(
        `ERR the transaction exceeds the limit of ${QUEUED_BYTES_MAX / 2 ** 20} MiB of ` +
          "queued commands; run DISCARD and split it into smaller transactions",
      );
    }
    this.#bytes = bytes;
    this.queued.push(invocation);
  }
}
