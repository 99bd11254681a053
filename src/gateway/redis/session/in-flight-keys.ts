/**
 * Tracks the keys of a connection's in-flight commands. Pipelined commands may run concurrently,
 * but commands that share a key run in the order sent, unless they only read it.
 *
 * A client that waits for each reply never has two commands in flight. Its only cost is one stored
 * reference.
 */
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import { type Invocation, commandKeys } from "./command-spec.ts";

const KEYS_MAX = 4_096;

export class InFlightKeys {
  /** The only in-flight command. Its keys are extracted only when a second command arrives. */
  #only: Invocation | undefined = undefined;
  #isExclusive = false;
  /** Maps each key in use to whether an in-flight command writes it. */
  readonly #keys: Map<string, boolean> = new Map();

  /** Registers a command when no other command is in flight. */
  start(invocation: Invocation): void {
    if (this.#keys.size > 0) this.#keys.clear();
    this.#only = invocation;
    this.#isExclusive = invocation.command.isExclusive === true;
  }

  /**
   * Call this when no command is in flight, so that an idle connection does not retain a large
   * command.
   */
  end(): void {
    this.#only = undefined;
  }

  /** Registers the command and returns true if it can run alongside the in-flight commands. */
  tryAdd(invocation: Invocation): boolean {
    if (this.#isExclusive || invocation.command.isExclusive === true) return false;
    if (this.#only !== undefined) {
      this.#add(this.#only);
      this.#only = undefined;
    }
    if (this.#keys.size > KEYS_MAX) return false;
    const isWriting = isWrite(invocation);
    for (const key of commandKeys(invocation)) {
      const isWritten = this.#keys.get(decodeBinaryString(key, 0, key.length));
      if (isWritten === true || (isWritten === false && isWriting)) return false;
    }
    this.#add(invocation);
    return true;
  }

  #add(invocation: Invocation): void {
    const isWriting = isWrite(invocation);
    for (const key of commandKeys(invocation)) {
      const binary = decodeBinaryString(key, 0, key.length);
      if (isWriting || !this.#keys.has(binary)) this.#keys.set(binary, isWriting);
    }
  }
}

function isWrite({ command }: Invocation): boolean {
  return command.flags.includes("write");
}
