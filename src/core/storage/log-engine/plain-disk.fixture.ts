/**
 * An in-memory disk for the tests in this folder. Each file is an array, and callbacks are deferred
 * until `settle`.
 */
import assert from "node:assert/strict";
import type { Disk, FileEntry } from "../disk.ts";
import { UNREADABLE } from "../disk.ts";
import type { Key } from "../../model/keys/key.ts";
import { DAMAGED } from "../engine.ts";
import { LogEngine } from "./log-engine.ts";
import type { LogEngineOptions } from "./options.ts";
import type { RecoveredSegments } from "./recovery.ts";
import { recoverSegments } from "./recovery.ts";

export const STORE: Uint8Array = Uint8Array.of(0x10, 0x21, 0x32, 0x43, 0x54, 0x65, 0x76, 0x87);

export const OPTIONS: LogEngineOptions = {
  segmentBytes: 4096,
  reserveBytes: 16,
  reserveBytesMin: 1024 * 1024,
  tailCacheBytes: 1024,
  chunkBytes: 512,
  savedIndexKeysMin: Infinity,
  sync: "always",
  hashSecret: { high: 1, low: 2 },
  newStoreId: STORE,
};

export class PlainDisk implements Disk {
  readonly files: Map<string, Uint8Array> = new Map();
  /** The names of files for which every read fails. */
  readonly broken: Set<string> = new Set();
  /** The total number of bytes requested by reads. */
  bytesRequested = 0;
  #callbacks: (() => void)[] = [];

  list(): readonly FileEntry[] {
    return [...this.files.keys()].sort().map((name) => ({ name, bytes: this.bytes(name).length }));
  }

  read(file: string, offset: number, length: number): Uint8Array | typeof UNREADABLE {
    this.bytesRequested += length;
    if (this.broken.has(file)) return UNREADABLE;
    return (this.files.get(file) ?? new Uint8Array()).slice(offset, offset + length);
  }

  append(file: string, pieces: readonly Uint8Array[], result: (result: "done") => void): void {
    const all = [this.files.get(file) ?? new Uint8Array(), ...pieces];
    const bytes = new Uint8Array(all.reduce((sum, piece) => sum + piece.length, 0));
    let at = 0;
    for (const piece of all) {
      bytes.set(piece, at);
      at += piece.length;
    }
    this.files.set(file, bytes);
    this.#callbacks.push(() => result("done"));
  }

  sync(_file: string, result: (result: "done") => void): void {
    this.#callbacks.push(() => result("done"));
  }

  resize(file: string, bytes: number): boolean {
    const resized = new Uint8Array(bytes);
    resized.set(this.bytes(file).subarray(0, bytes));
    this.files.set(file, resized);
    return true;
  }

  remove(file: string, from: number, result: (result: "done") => void): void {
    if (from === 0) this.files.delete(file);
    else if (this.files.has(file)) this.files.set(file, this.bytes(file).slice(0, from));
    this.#callbacks.push(() => result("done"));
  }

  bytes(file: string): Uint8Array {
    const bytes = this.files.get(file);
    assert.ok(bytes !== undefined, `no file ${file}`);
    return bytes;
  }

  /** Corrupts `count` bytes at an offset. */
  corrupt(file: string, at: number, count = 1): void {
    const bytes = this.bytes(file);
    for (let i = at; i < at + count; i++) bytes[i]! ^= 0x5a;
  }

  copy(): PlainDisk {
    const copy = new PlainDisk();
    for (const [name, bytes] of this.files) copy.files.set(name, bytes.slice());
    return copy;
  }

  /** Implements `LogEngineOptions.pause`. */
  readonly pause = (resume: () => void): void => void this.#callbacks.push(resume);

  settle(): void {
    for (
      let result = this.#callbacks.shift();
      result !== undefined;
      result = this.#callbacks.shift()
    ) {
      result();
    }
  }
}

/** Runs work that yields the cost of its slices to its end. */
export function finish<Result>(work: Generator<number, Result, unknown>): Result {
  let step = work.next();
  while (step.done !== true) step = work.next();
  return step.value;
}

export function recover(
  disk: PlainDisk,
  options: Partial<LogEngineOptions> = {},
): RecoveredSegments | { readonly problem: string } {
  let log: RecoveredSegments | { readonly problem: string } | undefined = undefined;
  recoverSegments(disk, { ...OPTIONS, ...options }, (found) => (log = found));
  disk.settle();
  assert.ok(log !== undefined, "recovery never completed");
  return log;
}

export function recovered(
  disk: PlainDisk,
  options: Partial<LogEngineOptions> = {},
): RecoveredSegments {
  const log = recover(disk, options);
  assert.ok(!("problem" in log), "problem" in log ? log.problem : "");
  return log;
}

/** A recovered engine that fails the test on any disk error or rejected write. */
export class OpenedEngine {
  readonly disk: PlainDisk;
  readonly log: RecoveredSegments;
  readonly engine: LogEngine;
  completed = 0;

  constructor(disk: PlainDisk, options: Partial<LogEngineOptions> = {}) {
    this.disk = disk;
    this.log = recovered(disk, options);
    this.engine = new LogEngine(disk, { ...OPTIONS, ...options }, this.log, {
      completed: (_token, result) => {
        assert.equal(result, "durable");
        this.completed++;
      },
      failed: (problem) => assert.fail(problem),
    });
  }

  put(partition: number, key: Key, row: Uint8Array): void {
    this.engine.write([{ partition, key, row }], 0);
  }

  settle(): void {
    this.engine.flush();
    this.disk.settle();
  }

  /** Runs background work until none remains. */
  drain(): void {
    for (let round = 0; round < 1000; round++) {
      this.settle();
      if (!this.engine.work(1 << 20)) return;
    }
    assert.fail("background work did not finish");
  }

  close(): void {
    this.engine.close(() => {});
    this.disk.settle();
  }

  isDamaged(partition: number, key: Key): boolean {
    return this.engine.get(partition, key) === DAMAGED;
  }
}
