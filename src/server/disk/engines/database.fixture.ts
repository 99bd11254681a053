/** A test helper: an ordered database in memory, whose entries a test can inspect and corrupt. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { KeyBounds } from "../../../core/model/keys/key.ts";
import type { EngineDatabase, StorageEngine } from "./storage-engine.ts";

export class MemoryDatabase implements StorageEngine {
  readonly name = "in-memory";
  /** The keys are binary strings. The entries survive a close. */
  readonly stored: Map<string, Uint8Array> = new Map();
  /** The keys that `get` was asked for, and those that `entries` has returned. */
  readonly readKeys: string[] = [];
  hasChecksums = false;
  onGet = (): void => {};
  onEntries = (): void => {};
  readonly compacted: string[] = [];
  /** Delays a call of `getLater` that has already read its value. */
  onGetLater = async (): Promise<void> => {};

  keysIn({ from, to }: KeyBounds): string[] {
    return [...this.stored.keys()].filter((key) => key >= from && key < to).sort();
  }

  corrupt(key: string): void {
    const value = Uint8Array.from(this.stored.get(key)!);
    value[value.length - 1]! ^= 1;
    this.stored.set(key, value);
  }

  open(directory: string): EngineDatabase {
    // A store with rows is rejected if its directory is empty.
    writeFileSync(join(directory, "data"), "");
    return {
      get: (key) => {
        this.onGet();
        this.readKeys.push(textOf(key));
        return this.stored.get(textOf(key));
      },
      getLater: async (key) => {
        const value = this.stored.get(textOf(key));
        await this.onGetLater();
        return value;
      },
      entries: ({ gte, lt, reverse, limit }) => {
        this.onEntries();
        const all = this.keysIn({ from: textOf(gte), to: textOf(lt) });
        const keys = (reverse ? all.reverse() : all).slice(0, limit);
        this.readKeys.push(...keys);
        return keys.map((key) => ({
          key: Buffer.from(key, "latin1"),
          value: this.stored.get(key)!,
        }));
      },
      write: (changes) => {
        for (const change of changes) {
          assert.ok(change.key.length <= 1_900, `a key has ${change.key.length} bytes`);
          if (change.type === "put") this.stored.set(textOf(change.key), change.value);
          else this.stored.delete(textOf(change.key));
        }
      },
      compact: async (gte) => void this.compacted.push(textOf(gte)),
      hasChecksums: this.hasChecksums,
      close: () => {},
    };
  }
}

function textOf(key: Uint8Array): string {
  return Buffer.from(key).toString("latin1");
}
