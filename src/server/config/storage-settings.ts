/** The storage among the settings of a node, checked. Without it rows are kept in memory alone. */
import { resolve } from "node:path";
import {
  ENGINE_KINDS,
  STORAGE_DEFAULTS,
  type StorageSettings,
  SYNC_KINDS,
} from "../disk/storage-settings.ts";
import { rejectUnknownFields, requireInteger, SettingsError } from "./settings-error.ts";

export type StorageOptions = Partial<StorageSettings> & Pick<StorageSettings, "dir">;

const KIB = 1024;
const GIB = 1024 * 1024 * 1024;
const FIELDS: ReadonlySet<string> = new Set<keyof StorageSettings>([
  "dir",
  "engine",
  "sync",
  "syncIntervalMs",
  "segmentBytes",
  "reserveBytes",
  "tailCacheBytes",
  "restored",
  "trustRestoredData",
  "discardRestoredData",
]);
const LOG_FIELDS = ["segmentBytes", "reserveBytes", "tailCacheBytes"] as const;
type NumericField = "syncIntervalMs" | (typeof LOG_FIELDS)[number];
interface Bound {
  readonly min: number;
  readonly max: number;
  readonly hint: string;
}
export const STORAGE_BOUNDS: Readonly<Record<NumericField, Bound>> = {
  syncIntervalMs: { min: 1, max: 600_000, hint: "1000 is usual: what a power failure may take" },
  segmentBytes: { min: 64 * KIB, max: GIB, hint: "32 MiB is usual" },
  reserveBytes: { min: 64 * KIB, max: 64 * GIB, hint: "64 MiB is usual: twice a segment" },
  tailCacheBytes: { min: 64 * KIB, max: 64 * GIB, hint: "32 MiB is usual" },
};

export function validateStorage(input: StorageOptions): StorageSettings {
  rejectUnknownFields("storage.", input, FIELDS);
  const settings: StorageSettings = { ...STORAGE_DEFAULTS, ...input };
  const { dir, engine, sync, restored, trustRestoredData, discardRestoredData } = settings;
  if (typeof dir !== "string" || dir === "") {
    throw new SettingsError("storage.dir", dir, "must be a path", "like /var/lib/gramme");
  }
  if (typeof restored !== "boolean") {
    const hint = "true for a directory that comes from a backup";
    throw new SettingsError("storage.restored", restored, "must be true or false", hint);
  }
  if (typeof trustRestoredData !== "boolean") {
    const hint = "true for rows that were put back and are to count";
    throw new SettingsError(
      "storage.trustRestoredData",
      trustRestoredData,
      "must be true or false",
      hint,
    );
  }
  if (typeof discardRestoredData !== "boolean") {
    const hint = "true for rows that were put back and may be moved aside";
    throw new SettingsError(
      "storage.discardRestoredData",
      discardRestoredData,
      "must be true or false",
      hint,
    );
  }
  if (trustRestoredData && discardRestoredData) {
    const hint = "leave one of them out";
    throw new SettingsError(
      "storage.discardRestoredData",
      discardRestoredData,
      "trustRestoredData says the opposite",
      hint,
    );
  }
  requireOneOf("engine", engine, ENGINE_KINDS);
  requireOneOf("sync", sync, SYNC_KINDS);
  if (engine === "lmdb" && sync !== "always") {
    const hint = "leave it out: without syncs a power failure can make an LMDB file unreadable";
    throw new SettingsError("storage.sync", sync, "the engine lmdb always syncs", hint);
  }
  if (engine === "level" && sync === "interval") {
    const hint = "choose always or never";
    throw new SettingsError("storage.sync", sync, "the engine level does not sync by time", hint);
  }
  for (const field of LOG_FIELDS) {
    if (engine === "log" || input[field] === undefined) continue;
    const hint = "leave it out, or choose the engine log";
    throw new SettingsError(`storage.${field}`, input[field], "is for the engine log only", hint);
  }
  for (const [field, bound] of Object.entries(STORAGE_BOUNDS)) {
    requireInteger(`storage.${field}`, settings[field as NumericField], bound);
  }
  return { ...settings, dir: resolve(dir) };
}

function requireOneOf(field: "engine" | "sync", value: string, known: readonly string[]): void {
  if (known.includes(value)) return;
  const problem = `must be ${known.slice(0, -1).join(", ")} or ${known.at(-1)!}`;
  throw new SettingsError(`storage.${field}`, value, problem, `${known[0]!} is usual`);
}
