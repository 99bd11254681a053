/**
 * Tracks the keys of a connection's in-flight commands. Pipelined commands may run concurrently,
 * but commands that share a key run in the order sent, unless they only read it.
 *
 * A client that waits for each reply never has two commands in flight. Its only cost is one stored
 * reference.
 */
import { randomInt } from "node:crypto";
import { hash32 } from "../../../core/base/hash.ts";
import { type Invocation, commandKeys, ONE_KEY } from "./command-spec.ts";

const KEYS_MAX = 4_096;
const SLOTS_MIN = 64;
/** The low bits of a slot. A slot without them is free. */
const READ = 1;
const WRITTEN = 2;
const USES = READ | WRITTEN;

export class InFlightKeys {
  /** The only in-flight command. Its keys are extracted only when a second command arrives. */
  #only: Invocation | undefined = undefined;
  #isExclusive = false;
  /**
   * An open-addressing table with the hash of each key in use, and the kind of use. A collision of
   * hashes only makes a command wait.
   */
  #slots: Int32Array = new Int32Array(SLOTS_MIN);
  #count = 0;

  /** Registers a command when no other command is in flight. */
  start(invocation: Invocation): void {
    this.#clear();
    this.#only = invocation;
    this.#isExclusive = invocation.command.isExclusive === true;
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
  tryAdd(invocation: Invocation): boolean {
    if (this.#isExclusive || invocation.command.isExclusive === true) return false;
    if (this.#only !== undefined) this.#addIfFree(this.#only);
    this.#only = undefined;
    return this.#count <= KEYS_MAX && this.#addIfFree(invocation);
  }

  #addIfFree(invocation: Invocation): boolean {
    const { command, args } = invocation;
    const use = command.flags.includes("write") ? WRITTEN : READ;
    if (command.keys === ONE_KEY) {
      const hash = hashOf(args[1]!);
      if (!this.#isFree(hash, use)) return false;
      this.#add(hash | use);
      return true;
    }
    const hashes = commandKeys(invocation).map(hashOf);
    if (!hashes.every((hash) => this.#isFree(hash, use))) return false;
    for (const hash of hashes) this.#add(hash | use);
    return true;
  }

  #isFree(hash: number, use: number): boolean {
    const before = this.#slots[this.#slotOf(hash)]!;
    return before === 0 || ((before | use) & WRITTEN) === 0;
  }

  #add(entry: number): void {
    const slot = this.#slotOf(entry & ~USES);
    if (this.#slots[slot] === 0) this.#count++;
    this.#slots[slot] = entry;
    if (this.#count * 2 <= this.#slots.length) return;
    const before = this.#slots;
    this.#slots = new Int32Array(before.length * 4);
    for (const each of before) if (each !== 0) this.#slots[this.#slotOf(each & ~USES)] = each;
  }

  /** Returns the slot with this hash, or the free slot for it. */
  #slotOf(hash: number): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    let slot = (hash >>> 2) & mask;
    while (slots[slot] !== 0 && (slots[slot]! & ~USES) !== hash) slot = (slot + 1) & mask;
    return slot;
  }

  #clear(): void {
    if (this.#count === 0) return;
    if (this.#slots.length === SLOTS_MIN) this.#slots.fill(0);
    else this.#slots = new Int32Array(SLOTS_MIN);
    this.#count = 0;
  }
}

/** A client must not be able to put the keys of one large command into a single probe run. */
const SEED = randomInt(2 ** 32);

function hashOf(key: Uint8Array): number {
  return hash32(key, 0, key.length, SEED) & ~USES;
}
