/**
 * Tracks the hash slots of a connection's in-flight commands. Pipelined commands may run
 * concurrently, but those that share a slot run in the order sent, unless they only read. Scripts
 * and batched commands need not wait for each other, because `ProgramBatches` keeps their order. In
 * a grouped bucket, a script may use any key, so it runs alongside other scripts only.
 *
 * A client that waits for each reply never has two commands in flight. Its only cost is one stored
 * reference.
 */
import { slotOfBytes } from "../../../core/model/ring/slot.ts";
import { type Invocation, commandKeys, ONE_KEY } from "./command-spec.ts";

const KEYS_MAX = 4_096;
const ENTRIES_MIN = 64;
/** The low bits of an entry. An entry without them is free. */
const READ = 1;
const WRITTEN = 2;
const QUEUED = 3;
const USES = 3;

export class InFlightKeys {
  /** The only in-flight command. Its keys are extracted only when a second command arrives. */
  #only: Invocation | undefined = undefined;
  #isExclusive = false;
  /** Whether the first command is a script. */
  #isScript: true | undefined = undefined;
  /** An open-addressing table with each slot in use, and the kind of use. */
  #entries: Int32Array = new Int32Array(ENTRIES_MIN);
  #count = 0;

  /** Registers a command when no other command is in flight. */
  start(invocation: Invocation): void {
    this.#clear();
    this.#only = invocation;
    this.#isScript = invocation.command.isScript;
    this.#isExclusive = isExclusive(invocation);
  }

  /**
   * Call this when no command is in flight, so that an idle connection does not retain a large
   * command.
   */
  end(): void {
    this.#clear();
    this.#only = undefined;
  }

  /** Registers the command and returns true if it can run alongside the in-flight commands. */
  tryAdd(invocation: Invocation, isSharded: boolean): boolean {
    if (this.#isExclusive || isExclusive(invocation)) return false;
    if (!isSharded && this.#isScript !== invocation.command.isScript) return false;
    if (this.#only !== undefined) this.#addIfFree(this.#only);
    this.#only = undefined;
    return this.#count <= KEYS_MAX && this.#addIfFree(invocation);
  }

  #addIfFree(invocation: Invocation): boolean {
    const { command, args } = invocation;
    const isQueued = command.isScript ?? command.needsIsolation ?? invocation.isBatched;
    const use = isQueued ? QUEUED : command.flags.includes("write") ? WRITTEN : READ;
    if (command.keys === ONE_KEY) {
      const hash = hashOf(args[1]!);
      if (!this.#isFree(hash, use)) return false;
      this.#add(hash | use);
      return true;
    }
    const hashes = [...new Set(commandKeys(invocation).map(hashOf))];
    if (!hashes.every((hash) => this.#isFree(hash, use))) return false;
    for (const hash of hashes) this.#add(hash | use);
    return true;
  }

  #isFree(hash: number, use: number): boolean {
    const before = this.#entries[this.#indexOf(hash)]!;
    return before === 0 || ((before & USES) === use && use !== WRITTEN);
  }

  #add(entry: number): void {
    const index = this.#indexOf(entry & ~USES);
    if (this.#entries[index] === 0) this.#count++;
    this.#entries[index] = entry;
    if (this.#count * 2 <= this.#entries.length) return;
    const before = this.#entries;
    this.#entries = new Int32Array(before.length * 4);
    for (const each of before) if (each !== 0) this.#entries[this.#indexOf(each & ~USES)] = each;
  }

  /** Returns the index of the entry with this hash, or of the free one for it. */
  #indexOf(hash: number): number {
    const entries = this.#entries;
    const mask = entries.length - 1;
    let index = (hash >>> 2) & mask;
    while (entries[index] !== 0 && (entries[index]! & ~USES) !== hash) index = (index + 1) & mask;
    return index;
  }

  #clear(): void {
    if (this.#count === 0) return;
    if (this.#entries.length === ENTRIES_MIN) this.#entries.fill(0);
    else this.#entries = new Int32Array(ENTRIES_MIN);
    this.#count = 0;
  }
}

/** The slot of a script without keys is not known in advance. */
function isExclusive(invocation: Invocation): boolean {
  const { command } = invocation;
  if (command.isScript) return commandKeys(invocation).length === 0;
  return command.isExclusive === true;
}

function hashOf(key: Uint8Array): number {
  return slotOfBytes(key) << 2;
}
