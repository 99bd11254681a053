/** The section `storage`. It applies only to a node that has a data directory. */
import { resolve } from "node:path";
import type { BuiltInEngineKind } from "../../core/storage/engine.ts";
import type { StorageEngine } from "../disk/engines/storage-engine.ts";
import {
  CUSTOM_ENGINE_NAME,
  ENGINE_KINDS,
  STORAGE_DEFAULTS as DEFAULTS,
  type StorageSettings,
  SYNC_KINDS,
} from "../disk/resolved-storage.ts";
import { section, setting } from "./setting.ts";
import { SettingsError } from "./settings-error.ts";
import {
  BOOLEAN,
  duration,
  GIB,
  KIB,
  MINUTE,
  oneOf,
  type SettingSchema,
  size,
} from "./value-schemas.ts";

/** The section in a file or in flags, which cannot hold a custom engine. */
export interface StorageSection extends Omit<StorageSettings, "dir"> {
  /** The storage engine. Default: `"log"`. */
  readonly engine: BuiltInEngineKind;
}
export type StorageOptions = Partial<Omit<StorageSettings, "dir">>;

const LOG_FIELDS = ["segmentBytes", "tailCacheBytes"] as const;

export const STORAGE: SettingSchema<StorageSection> = section<StorageSection>({
  engine: setting(oneOf(ENGINE_KINDS), DEFAULTS.engine, "Storage engine", {
    flag: "--engine <name>",
    help: "Storage",
    howToChange: "stop the node, and run gramme convert",
  }),
  sync: setting(
    oneOf(SYNC_KINDS),
    DEFAULTS.sync,
    "When to sync writes to disk; only always syncs a write before acknowledging it",
    { flag: "--sync <policy>", helpAll: "Storage" },
  ),
  syncIntervalMs: setting(
    duration(1, 10 * MINUTE),
    DEFAULTS.syncIntervalMs,
    "Time between syncs when the sync policy is interval",
  ),
  segmentBytes: setting(
    size(64 * KIB, GIB),
    DEFAULTS.segmentBytes,
    "Size of one segment file of the log engine",
  ),
  reserveBytes: setting(
    size(64 * KIB, 64 * GIB),
    DEFAULTS.reserveBytes,
    "Most disk space that is reserved for deletes and compaction on a full disk",
  ),
  tailCacheBytes: setting(
    size(64 * KIB, 64 * GIB),
    DEFAULTS.tailCacheBytes,
    "Amount of recently written data that the log engine caches, up to 1/64 of `maxMemory`",
  ),
  restored: setting(
    BOOLEAN,
    DEFAULTS.restored,
    "Declare that the data directory was restored from a backup, so the node takes a new identity",
    { flag: "--restored", helpAll: "Storage", isFlagOnly: true },
  ),
  trustRestoredData: setting(
    BOOLEAN,
    DEFAULTS.trustRestoredData,
    "Accept a restored data directory without checking with other nodes; deleted keys may reappear",
    { flag: "--trust-restored-data", helpAll: "Storage", isFlagOnly: true },
  ),
  discardRestoredData: setting(
    BOOLEAN,
    DEFAULTS.discardRestoredData,
    "Move restored data aside if it is too old, and refill the node from the other nodes",
    { flag: "--discard-restored-data", helpAll: "Storage", isFlagOnly: true },
  ),
});

/**
 * Checks the rules that involve several settings. `provided` is the section before its defaults
 * were filled in. Returns undefined for a node that stores its data in memory.
 */
export function resolveStorage(
  dataDir: string | undefined,
  storage: StorageSection,
  provided: StorageOptions = {},
): StorageSettings | undefined {
  const reject = (field: keyof StorageSection, problem: string, remedy: string): never => {
    const value = field === "engine" && isCustom(provided.engine) ? undefined : storage[field];
    throw new SettingsError(`storage.${field}`, value, problem, remedy);
  };
  const fields = (Object.keys(provided) as (keyof StorageSection)[]).filter(
    (field) => provided[field] !== undefined,
  );
  if (dataDir === undefined) {
    // An in-memory node is refilled too, and this flag ends the waits of a refill.
    const unused = fields.find((field) => field !== "trustRestoredData");
    if (unused === undefined) return undefined;
    return reject(unused, "requires a data directory", "set --data-dir (dataDir)");
  }
  const { sync } = storage;
  const engine = isCustom(provided.engine) ? checkCustomEngine(provided.engine) : storage.engine;
  if (isCustom(engine) && sync !== "always") {
    reject("sync", "a custom engine always syncs", "remove it");
  }
  if (storage.trustRestoredData && storage.discardRestoredData) {
    reject("discardRestoredData", "conflicts with trustRestoredData", "remove one of the two");
  }
  if (engine === "lmdb" && sync !== "always") {
    const remedy = "remove it: without syncs, a power failure can make an LMDB file unreadable";
    reject("sync", "the engine lmdb always syncs", remedy);
  }
  if (sync !== "interval" && fields.includes("syncIntervalMs")) {
    const remedy = "remove it, or set --sync interval (storage.sync)";
    reject("syncIntervalMs", "applies only to the sync policy interval", remedy);
  }
  const logField = LOG_FIELDS.find((field) => fields.includes(field));
  if (engine !== "log" && logField !== undefined) {
    reject(logField, "applies only to the engine log", "remove it, or choose the engine log");
  }
  return { ...storage, engine, dir: resolve(dataDir) };
}

/** Hides a custom engine from the schema, which knows only names. `resolveStorage` validates it. */
export function withoutCustomEngine<Input extends { readonly storage?: StorageOptions }>(
  input: Input,
): Input {
  if (!isCustom(input?.storage?.engine)) return input;
  return { ...input, storage: { ...input.storage, engine: undefined } };
}

/** Throws a SettingsError. It does not show the engine, whose fields may include secrets. */
export function checkCustomEngine(engine: unknown): StorageEngine {
  const { name, open } = (engine ?? {}) as Partial<Record<keyof StorageEngine, unknown>>;
  const remedy = "see docs/how-to/write-a-storage-engine.md";
  if (typeof open !== "function") {
    const problem = `must be ${ENGINE_KINDS.join(", ")} or an object with an open method`;
    throw new SettingsError("storage.engine", undefined, problem, remedy);
  }
  if (typeof name !== "string" || !CUSTOM_ENGINE_NAME.test(name)) {
    const problem = "must be 1 to 32 characters of a-z 0-9 -";
    throw new SettingsError("storage.engine.name", name, problem, remedy);
  }
  return engine as StorageEngine;
}

function isCustom(engine: StorageOptions["engine"]): engine is StorageEngine {
  return (typeof engine === "object" && engine !== null) || typeof engine === "function";
}
