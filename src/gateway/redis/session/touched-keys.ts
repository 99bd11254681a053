/**
 * Which keys the open commands of a connection touch: what a client sends together may be done at
 * the same time, but for one key in the order in which it was sent.
 *
 * A client that waits for each reply never has two open commands, and pays for nothing but the
 * remembering of one.
 */
import { binaryOf } from "../../../core/base/bytes.ts";
import { type Given, keysIn } from "./command.ts";

const KEYS_MAX = 4_096;

export class TouchedKeys {
  /** The only open command: its keys are looked at when there is a second. */
  #only: Given | undefined = undefined;
  #isAlone = false;
  /** And whether one of those commands writes it. */
  readonly #keys: Map<string, boolean> = new Map();

  /** Nothing else is open. */
  start(given: Given): void {
    if (this.#keys.size > 0) this.#keys.clear();
    this.#only = given;
    this.#isAlone = given.command.isAlone === true;
  }

  /** Nothing is open any more: an idle connection keeps no command, which may be large. */
  end(): void {
    this.#only = undefined;
  }

  /** Whether it may run beside those that are open; then it counts among them. */
  admits(given: Given): boolean {
    if (this.#isAlone || given.command.isAlone === true) return false;
    if (this.#only !== undefined) {
      this.#add(this.#only);
      this.#only = undefined;
    }
    if (this.#keys.size > KEYS_MAX) return false;
    const isWriting = writes(given);
    for (const key of keysIn(given)) {
      const isWritten = this.#keys.get(binaryOf(key, 0, key.length));
      if (isWritten === true || (isWritten === false && isWriting)) return false;
    }
    this.#add(given);
    return true;
  }

  #add(given: Given): void {
    const isWriting = writes(given);
    for (const key of keysIn(given)) {
      const binary = binaryOf(key, 0, key.length);
      if (isWriting || !this.#keys.has(binary)) this.#keys.set(binary, isWriting);
    }
  }
}

function writes({ command }: Given): boolean {
  return command.flags.includes("write");
}
