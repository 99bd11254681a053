/**
 * A fake disk for the identity tests. It completes or fails operations on demand, and loses
 * unsynced data in a crash.
 */
import assert from "node:assert/strict";
import type { AppendResult, Disk, DiskError, FileEntry } from "../../storage/disk.ts";
import { UNREADABLE } from "../../storage/disk.ts";

export type Call = "append" | "sync" | "remove";

export class ScriptedDisk implements Disk {
  files: Map<string, Uint8Array> = new Map();
  /** The worst-case state after a crash: removals apply at once, appends only after a sync. */
  durable: Map<string, Uint8Array> = new Map();
  readonly unreadable: Set<string> = new Set();
  /** Every call with its file name, in order. */
  readonly calls: string[] = [];
  /** The result that the next call of each kind returns instead of taking effect. */
  readonly faults: Map<Call, AppendResult> = new Map();
  #answers: (() => void)[] = [];

  list(): readonly FileEntry[] {
    const names = [...this.files.keys()].sort();
    return names.map((name) => ({ name, bytes: this.files.get(name)!.length }));
  }

  read(file: string, offset: number, length: number): Uint8Array | typeof UNREADABLE {
    if (this.unreadable.has(file)) return UNREADABLE;
    return (this.files.get(file) ?? new Uint8Array()).slice(offset, offset + length);
  }

  append(file: string, pieces: readonly Uint8Array[], answer: (a: AppendResult) => void): void {
    this.#later("append", file, answer, () => {
      const before = this.files.get(file) ?? new Uint8Array();
      this.files.set(file, Uint8Array.from([before, ...pieces].flatMap((piece) => [...piece])));
    });
  }

  sync(file: string, answer: (answer: "done" | DiskError) => void): void {
    this.#later("sync", file, answer as (a: AppendResult) => void, () => {
      const bytes = this.files.get(file);
      if (bytes !== undefined) this.durable.set(file, bytes);
    });
  }

  resize(): never {
    throw new Error("an identity file is never resized");
  }

  remove(file: string, from: number, answer: (answer: "done" | DiskError) => void): void {
    this.#later("remove", file, answer as (a: AppendResult) => void, () => {
      assert.equal(from, 0);
      this.files.delete(file);
      this.durable.delete(file);
    });
  }

  /** Completes one operation. Returns false if none is pending. */
  step(): boolean {
    const answer = this.#answers.shift();
    answer?.();
    return answer !== undefined;
  }

  run(): void {
    while (this.step());
  }

  /** Simulates a power failure. Pending operations never complete. */
  crash(): ScriptedDisk {
    const after = new ScriptedDisk();
    after.files = new Map(this.durable);
    after.durable = new Map(this.durable);
    return after;
  }

  #later(call: Call, file: string, answer: (a: AppendResult) => void, effect: () => void): void {
    this.calls.push(`${call} ${file}`);
    const fault = this.faults.get(call);
    this.faults.delete(call);
    if (fault === undefined) effect();
    this.#answers.push(() => answer(fault ?? "done"));
  }
}
