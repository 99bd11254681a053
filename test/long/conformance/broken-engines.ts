/** Variants of the example engine that each break one rule of the contract. */
import type { EngineChange, EngineDatabase, StorageEngine } from "gramme";
import { parseKey } from "#src/server/disk/engines/database-keys.ts";
import { fileEngine } from "../../../examples/file-engine.ts";

/** Returns the example engine with some methods of its database replaced. */
export function modifiedEngine(
  override: (database: EngineDatabase) => Partial<EngineDatabase>,
): StorageEngine {
  return {
    name: fileEngine.name,
    open: async (directory) => {
      const database = await fileEngine.open(directory);
      return { ...database, ...override(database) };
    },
  };
}

/** Resolves a write at once, and stores it only when it closes. */
export const buffering: StorageEngine = modifiedEngine((database) => {
  const buffered: EngineChange[] = [];
  return {
    write: (changes) => void buffered.push(...changes),
    close: async () => {
      await database.write(buffered);
      await database.close();
    },
  };
});

/** Postpones the first row of each write until the next one, so a kill always splits a write. */
export const nonAtomic: StorageEngine = modifiedEngine((database) => {
  let postponed: EngineChange[] = [];
  return {
    write: async (changes) => {
      const row = changes.find(({ key }) => parseKey(Buffer.from(key).toString("latin1")).isRow);
      await database.write([...postponed, ...changes.filter((change) => change !== row)]);
      postponed = row === undefined ? [] : [row];
    },
  };
});

export const forwardOnly: StorageEngine = modifiedEngine((database) => ({
  entries: (range) => database.entries({ ...range, reverse: false }),
}));
