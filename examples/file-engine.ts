/**
 * A custom storage engine: a Map, and a file with one line of JSON per write. It shows the contract
 * and is not meant for production, because it never compacts the file and has no ordered index. See
 * docs/how-to/write-a-storage-engine.md.
 */
import { open } from "node:fs/promises";
import { join } from "node:path";
import type { StorageEngine } from "gramme";

/** A key and its value in hexadecimal, which sorts like the bytes. Null deletes the key. */
type Change = [key: string, value: string | null];

const toHex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");
const fromHex = (hex: string): Uint8Array => Buffer.from(hex, "hex");

export const fileEngine: StorageEngine = {
  name: "file",

  async open(directory) {
    const rows = new Map<string, string>();
    const apply = (changes: Change[]): void => {
      for (const [key, value] of changes) {
        if (value === null) rows.delete(key);
        else rows.set(key, value);
      }
    };

    const file = await open(join(directory, "rows.jsonl"), "a+");
    try {
      const content = await file.readFile("latin1");
      const lines = content.split("\n");
      // A line without a newline is a write that a crash interrupted. Dropping it keeps writes
      // atomic. A corrupt line before it makes `open` fail.
      const incomplete = lines.pop()!;
      for (const line of lines) apply(JSON.parse(line) as Change[]);
      await file.truncate(content.length - incomplete.length);
      // The last write before a crash may not have been synced, and is about to become visible.
      await file.sync();
    } catch (error) {
      await file.close();
      throw error;
    }

    return {
      get(key) {
        const value = rows.get(toHex(key));
        return value === undefined ? undefined : fromHex(value);
      },

      async write(changes) {
        const line = changes.map((change): Change => [
          toHex(change.key),
          change.type === "put" ? toHex(change.value) : null,
        ]);
        await file.appendFile(`${JSON.stringify(line)}\n`);
        // Gramme acknowledges the write when this method resolves, so it must be on disk first.
        await file.datasync();
        apply(line);
      },

      entries({ gte, lt, reverse, limit }) {
        const [low, high] = [toHex(gte), toHex(lt)];
        const keys = [...rows.keys()].filter((key) => key >= low && key < high).sort();
        return (reverse ? keys.reverse() : keys)
          .slice(0, limit)
          .map((key) => ({ key: fromHex(key), value: fromHex(rows.get(key)!) }));
      },

      close: () => file.close(),
    };
  },
};
