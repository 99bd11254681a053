/**
 * Which keys the open commands of a connection touch: what a client sends together may be done at
 * the same time, but for one key in the order in which it was sent.
 *
 * A client that waits for each reply never has two open commands, and pays for nothing but the
 * remembering of one.
 */
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import { type Invocation, commandKeys } from "./command-spec.ts";

const KEYS_MAX = 4_096;

export class InFlightKeys {
  /** The only open command: its keys are looked at when there is a second. */
  #only: Invocation | undefined = undefined;
  #isExclusive = false;
  /** And whether one of those commands writes it. */
  readonly #keys: Map<string, boolean> = new Map();

  /** Nothing else is open. */
  start(invocation: Invocation): void {
    if (this.#keys.size > 0) this.#keys.clear();
    this.#only = invocation;
    this.#isExclusive = invocation.command.isExclusive === true;
  }

  /** Nothing is open any more: an idle connection keeps no command, which may be large. */
  end(): void {
    this.#only = undefined;
  }

  /** Whether it may run beside those that are open; then it counts among them. */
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
