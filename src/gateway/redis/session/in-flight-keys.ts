/**
 * Tracks the keys of a connection's in-flight commands. Pipelined commands may run concurrently,
 * but commands that share a key run in the order sent, unless they only read it.
 *
 * A client that waits for each reply never has two commands in flight. Its only cost is one stored
 * reference.
 */
import { hash32 } from "../../../core/base/hash.ts";
import { type Invocation, commandKeys, ONE_KEY } from "./command-spec.ts";

const KEYS_MAX = 4_096;

export class InFlightKeys {
  /** The only in-flight command. Its keys are extracted only when a second command arrives. */
  #only: Invocation | undefined = undefined;
  #isExclusive = false;
  /**
   * Maps the hash of each key in use to whether an in-flight command writes it. A collision only
   * makes a command wait.
   */
  readonly #keys: Map<number, boolean> = new Map();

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
      this.#add(hashesOf(this.#only), isWrite(this.#only));
      this.#only = undefined;
    }
    if (this.#keys.size > KEYS_MAX) return false;
    const isWriting = isWrite(invocation);
    const hashes = hashesOf(invocation);
    for (const hash of hashes) {
      const isWritten = this.#keys.get(hash);
      if (isWritten === true || (isWritten === false && isWriting)) return false;
    }
    this.#add(hashes, isWriting);
    return true;
  }

  #add(hashes: readonly number[], isWriting: boolean): void {
    for (const hash of hashes) this.#keys.set(hash, isWriting);
  }
}

function hashesOf(invocation: Invocation): readonly number[] {
  if (invocation.command.keys === ONE_KEY) return [hashOf(invocation.args[1]!)];
  return commandKeys(invocation).map(hashOf);
}

/** Has 30 bits, so that V8 does not box it. */
function hashOf(key: Uint8Array): number {
  return hash32(key, 0, key.length, 0) >>> 2;
}

function isWrite({ command }: Invocation): boolean {
  return command.flags.includes("write");
}
