/** The options on which all opens of one data directory must agree. */
import { DirectoryError } from "../disk/directory/directory-error.ts";
import { engineKindOf, STORAGE_DEFAULTS } from "../disk/resolved-storage.ts";
import { type NodeSettings, SHARED_ENTRIES } from "./node-settings.ts";
import { section, validate } from "./setting.ts";

export type StoreSettings = Pick<
  NodeSettings,
  "storage" | "maxMemory" | "request" | "hints" | "tombstones" | "background"
>;

/** The options that were given, by names such as `request.timeoutMs`. The values are JSON. */
export type SharedOptions = Readonly<Record<string, unknown>>;

/** These apply to one boot. */
const BOOT_OPTION = /^storage\.(restored|trustRestoredData|discardRestoredData)$/;

/** `engine` and `sync` always count as given, so that no open silently loses durability. */
export function toSharedOptions(settings: StoreSettings): SharedOptions {
  const { engine = STORAGE_DEFAULTS.engine, sync = STORAGE_DEFAULTS.sync } = settings.storage ?? {};
  const storage = { ...settings.storage, engine: engineKindOf(engine), sync };
  const entries = Object.entries(flatten({ ...settings, storage }));
  return Object.fromEntries(entries.filter(([name]) => !BOOT_OPTION.test(name)));
}

export function fromSharedOptions(options: SharedOptions): StoreSettings {
  const settings: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(options)) {
    const [first, field] = name.split(".") as [string, string?];
    settings[first] = field ? { ...(settings[first] as object), [field]: value } : value;
  }
  return settings;
}

/** Throws if a wanted option has another value in the store that the process `pid` has open. */
export function rejectConflicts(
  directory: string,
  wanted: SharedOptions,
  { options, pid }: { readonly options: SharedOptions; readonly pid: number },
): void {
  const actual = { ...flatten(validate(section(SHARED_ENTRIES), {})), ...options };
  const name = Object.keys(wanted).find((each) => wanted[each] !== actual[each]);
  if (name === undefined) return;
  const holder = pid === process.pid ? "this process" : `process ${pid}`;
  const [has, wants] = [actual[name], wanted[name]].map((value) => JSON.stringify(value));
  const option = name.replace("storage.", "");
  throw new DirectoryError(
    directory,
    `${holder} has it open with ${option} ${has ?? "unset"}, but this open asks for ${wants}`,
    "pass the same options to every open, or close the other stores first",
  );
}

function flatten(settings: object): SharedOptions {
  const entries = Object.entries(settings).flatMap(([name, value]: [string, unknown]) => {
    if (typeof value !== "object" || value === null) return [[name, value] as const];
    return Object.entries(value).map(([field, each]) => [`${name}.${field}`, each] as const);
  });
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}
