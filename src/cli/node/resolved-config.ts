/**
 * Collects the settings of a node and records the source of each. A flag overrides an environment
 * variable, which overrides the file named by `--config`, which overrides the default.
 */
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { type Command, InvalidArgumentError, Option } from "commander";
import { requireLoopback } from "../../gateway/backend/gateway-settings.ts";
import { rejectInsecureListen } from "../../server/config/exposure.ts";
import {
  type NodeSettings,
  type ResolvedSettings,
  resolveSettings,
  SINGLE_NODE_ID,
} from "../../server/config/node-settings.ts";
import {
  checkGateways,
  checkStatefulSet,
  PROCESS,
  PROCESS_SETTINGS,
  type ProcessSettings,
  SETTINGS,
  validateSetting,
} from "../../server/config/process-settings.ts";
import {
  flagName,
  formatDefault,
  MISSING_SETTING,
  type Setting,
  suggestSetting,
  UNKNOWN_SETTING,
  validate,
} from "../../server/config/setting.ts";
import { SettingsError } from "../../server/config/settings-error.ts";
import { parseSettings, SettingsFileError } from "../../server/config/settings-file.ts";
import { checkProcesses } from "../../server/config/divide-settings.ts";
import { hasIdentityFile } from "../../server/disk/directory/data-directory.ts";
import { storedEngines } from "../../server/disk/stored-engines.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { type FlagGroup, groupFlags } from "../shared/help.ts";
import { rejectFlags } from "../shared/ignored-input.ts";
import { printStderr } from "../shared/output.ts";

interface SourcedValue {
  /** Undefined for a secret. */
  readonly value: unknown;
  /** For example `--listen`, `GRAMME_LISTEN` or `gramme.yaml:3`. */
  readonly source: string;
  /** The entry of the file, if a flag or a variable overrides it. */
  readonly overridden?: SourcedValue;
}

/** The settings that the user has set, by name. */
export type ConfiguredSettings = ReadonlyMap<string, SourcedValue>;

export interface ResolvedConfig {
  readonly configured: ConfiguredSettings;
  /** The argument for `startNode`. */
  readonly node: NodeSettings;
  readonly resolved: ResolvedSettings;
  readonly process: ProcessSettings;
}

type Override = readonly [name: string, text: string];

const NODE_SECTIONS =
  "REQUEST|HINTS|TOMBSTONES|GOSSIP|ANTI_ENTROPY|REPLACEMENT|LIMITS|STORAGE|OVERLAY";
const SECTION_VARIABLE = new RegExp(`^GRAMME_(${NODE_SECTIONS})_`);
/** A secret has no flag, because other users can list command lines. */
const SECRET_VARIABLE = "GRAMME_SECRET";
const MEMBERSHIP_SETTINGS = ["peers", "seeds", "join", "bootstrapExpect"];

/** Adds the flags of `gramme start`. */
export function addStartFlags(command: Command): Command {
  const description = "YAML configuration file; flags and environment variables override it";
  command.addOption(new Option("--config <path>", description).env("GRAMME_CONFIG"));
  command.option("--memory", "store all data in memory, and lose it when the node stops");
  return addSettingFlags(command, SETTINGS);
}

/** Resolves the flags of `addStartFlags`. The node is durable unless it has `--memory`. */
export async function readStartConfig(command: Command): Promise<ResolvedConfig> {
  const configured = new Map(await readSettings(command));
  const isMemory = command.getOptionValue("memory") === true;
  if (isMemory) {
    rejectFlags(command, ["--data-dir"], "has no effect with --memory");
    configured.delete("dataDir");
  }
  const file = command.getOptionValue("config") as string | undefined;
  if (
    Number(configured.get("processes")?.value) > 1 &&
    file !== undefined &&
    !statSync(file).isFile()
  ) {
    const problem = `--config ${file}: every process reads it, so it must be a regular file`;
    throw new CommandError(EXIT.usage, problem);
  }
  addStoredEngine(configured);
  const id = configured.get("id")?.value ?? defaultIdOf(configured);
  if (typeof id !== "string") return checkSettings(configured);
  if (isMemory || configured.has("dataDir")) return checkSettings(configured, { id });
  return checkSettings(configured, { id, dataDir: join(".gramme", `node-${id}`) });
}

/** A directory that is named explicitly keeps its engine, unless the settings specify one. */
function addStoredEngine(configured: Map<string, SourcedValue>): void {
  const dataDir = configured.get("dataDir")?.value;
  if (typeof dataDir !== "string" || configured.has("storage.engine")) return;
  let stored: string | undefined;
  try {
    stored = hasIdentityFile(dataDir) ? storedEngines(dataDir)[0] : undefined;
  } catch {
    // The node reports an unreadable directory when it opens it.
  }
  if (stored !== "lmdb" && stored !== "rocksdb") return;
  configured.set("storage.engine", { value: stored, source: dataDir });
}

/** With another default, a node could take the place of an existing member. */
function defaultIdOf(configured: ConfiguredSettings): string | undefined {
  if (configured.get("kademlia")?.value !== true) {
    return MEMBERSHIP_SETTINGS.some((name) => configured.has(name)) ? undefined : SINGLE_NODE_ID;
  }
  const given = configured.get("advertise") ?? configured.get("listen");
  const address = (given?.value ?? findSetting("listen")!.default) as string;
  return address.endsWith(":0") ? undefined : address.replace(/^\[/, "").replace(/[^\w.]+/g, "-");
}

export function addSettingFlags(command: Command, settings: readonly Setting[]): Command {
  for (const setting of settings) {
    if (setting.flag !== undefined) command.addOption(createOption(setting, setting.flag));
  }
  command.option(
    "--set <name=value>",
    "set any setting by its key, for example request.timeoutMs=500; can be repeated",
    (text, previous?: readonly Override[]) => [...(previous ?? []), parseOverride(text, settings)],
  );
  groupFlags(command, SETTINGS.flatMap(flagGroupOf));
  return command;
}

function flagGroupOf(setting: Setting): FlagGroup[] {
  const { help, helpAll } = setting;
  if (help !== undefined) return [{ heading: help, common: flagName(setting)! }];
  return helpAll === undefined ? [] : [{ heading: helpAll, rare: flagName(setting)! }];
}

/** Reads and validates each of the settings on its own. `checkSettings` validates them together. */
export async function readSettings(
  command: Command,
  settings: readonly Setting[] = SETTINGS,
): Promise<ConfiguredSettings> {
  rejectUnknownVariables();
  const file = await readConfigFile(
    command.getOptionValue("config") as string | undefined,
    settings,
  );
  const configured = new Map<string, SourcedValue>();
  for (const setting of settings) {
    const inFile = file.get(setting.name);
    const override = fromFlags(command, setting) ?? fromEnvironment(setting);
    const entry = override && inFile ? { ...override, overridden: inFile } : (override ?? inFile);
    if (entry !== undefined) configured.set(setting.name, entry);
  }
  // The container image sets the variable of the engine, and must also run a node in memory.
  if (command.getOptionValue("memory") && command.getOptionValueSource("engine") === "env") {
    configured.delete("storage.engine");
  }
  return configured;
}

/** Throws an error that names the source of an invalid setting. `extra` adds node settings. */
export function checkSettings(
  configured: ConfiguredSettings,
  extra: Partial<NodeSettings> = {},
): ResolvedConfig {
  try {
    const processSettings = toProcessSettings(configured);
    const nodeSettings = SETTINGS.filter((setting) => !PROCESS_SETTINGS.includes(setting));
    const node = {
      listen: findSetting("listen")!.default,
      secret: readSecret(processSettings.secretFile),
      ...(processSettings.tokens && { tokens: processSettings.tokens }),
      ...toObject(configured, nodeSettings),
      ...extra,
    } as NodeSettings;
    const resolved = resolveSettings(node, processSettings.processes);
    checkProcesses(processSettings, resolved);
    rejectInsecureListen(node);
    rejectExposedGateways(processSettings);
    checkStatefulSet(processSettings, resolved);
    if (processSettings.statefulset === undefined && configured.has("serviceAccountDir")) {
      const remedy = "set --statefulset, or remove serviceAccountDir";
      throw new SettingsError("serviceAccountDir", undefined, "requires --statefulset", remedy);
    }
    return { configured, node, resolved, process: processSettings };
  } catch (error) {
    throw toUsageError(error, configured);
  }
}

/** Adds the source of an invalid setting to its SettingsError. Returns other errors unchanged. */
export function toUsageError(error: unknown, configured: ConfiguredSettings): unknown {
  if (!(error instanceof SettingsError)) return error;
  const name = error.field.replace(/\[.*/, "");
  const source = configured.get(name)?.source;
  if (source !== undefined) return withSource(source, error);
  const setting = findSetting(name);
  if (setting === undefined || !error.message.endsWith(MISSING_SETTING)) return error;
  const remedy = `set it with ${flagName(setting)!}, ${setting.variable!}, or ${name} in a file`;
  return new CommandError(EXIT.usage, error.message, remedy);
}

/** Throws a SettingsError if a gateway has options but no address. */
export function toProcessSettings(configured: ConfiguredSettings): ProcessSettings {
  const settings = validate(PROCESS, toObject(configured, PROCESS_SETTINGS));
  checkGateways(settings);
  return settings;
}

/** Converts settings with scalar values back to command-line arguments. */
export function toArgs(configured: ConfiguredSettings): readonly string[] {
  return [...configured].flatMap(([name, { value: given }]) => {
    const value = Array.isArray(given) ? given.join() : given;
    if (typeof value !== "string" && typeof value !== "number" && typeof value !== "boolean") {
      return [];
    }
    const flag = flagName(findSetting(name)!);
    if (flag === undefined || value === false) return ["--set", `${name}=${value}`];
    return value === true ? [flag] : [flag, `${value}`];
  });
}

/** Returns the environment variables that can set a setting. */
export function variablesOf({ name, variable }: Setting): readonly string[] {
  if (variable === undefined) return [];
  return name === "secretFile" ? [variable, SECRET_VARIABLE] : [variable];
}

function findSetting(name: string): Setting | undefined {
  return SETTINGS.find((setting) => setting.name === name);
}

/** Nests the values by section. False counts as not set, unless the default is true. */
export function toObject(configured: ConfiguredSettings, settings: readonly Setting[]): object {
  const root: Record<string, unknown> = {};
  for (const { name, section, field, default: defaultValue } of settings) {
    const value = configured.get(name)?.value;
    if (value === undefined || (value === false && defaultValue !== true)) continue;
    if (section === "") root[field] = value;
    else root[section] = { ...(root[section] as object | undefined), [field]: value };
  }
  return root;
}

function createOption(setting: Setting, flag: string): Option {
  const description = setting.description.replace(/^(?!Kubernetes|Redis)./, (first) =>
    first.toLowerCase(),
  );
  const option = new Option(flag, description);
  if (setting.variable !== undefined) option.env(setting.variable);
  if (option.isBoolean()) return option;
  // This default only appears in the help. The schema supplies the actual value.
  const defaultText = formatDefault(setting);
  if (defaultText !== undefined) option.default(defaultText, defaultText);
  if (setting.choices !== undefined) return option.choices(setting.choices);
  return option.argParser((text, previous: unknown) => {
    const value = setting.fromText(text);
    // Repeating the flag of a list extends the list.
    return Array.isArray(value) && Array.isArray(previous) ? [...previous, ...value] : value;
  });
}

function parseOverride(text: string, settings: readonly Setting[]): Override {
  const [, name, value] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  if (name === undefined || value === undefined) {
    throw new InvalidArgumentError("Write it as name=value, for example request.timeoutMs=500.");
  }
  if (settings.some((setting) => setting.name === name)) return [name, value];
  throw new InvalidArgumentError(`There is no setting ${name}; ${suggestSetting(name, settings)}`);
}

function fromFlags(command: Command, setting: Setting): SourcedValue | undefined {
  const overrides = command.getOptionValue("set") as readonly Override[] | undefined;
  const texts = (overrides ?? []).filter(([name]) => name === setting.name).map(([, text]) => text);
  const attribute = setting.flag === undefined ? "" : new Option(setting.flag).attributeName();
  const hasFlag = command.getOptionValueSource(attribute) === "cli";
  const text = texts.at(-1);
  if (text === undefined) {
    if (!hasFlag) return undefined;
    return validated(setting, command.getOptionValue(attribute), flagName(setting)!);
  }
  if (hasFlag) {
    const problem = `${setting.name} is set by both --set and ${flagName(setting)!}`;
    throw new CommandError(EXIT.usage, problem, "remove one of the two");
  }
  if (new Set(texts).size > 1) {
    printStderr(`warning: --set ${setting.name} is repeated, so only its last value is used`);
  }
  return validated(setting, setting.fromText(text), "--set");
}

function fromEnvironment(setting: Setting): SourcedValue | undefined {
  const { name, variable } = setting;
  const text = variable === undefined ? undefined : process.env[variable];
  if (text !== undefined) return validated(setting, setting.fromText(text), variable!);
  if (name !== "secretFile" || process.env[SECRET_VARIABLE] === undefined) return undefined;
  return { value: undefined, source: SECRET_VARIABLE };
}

function validated(setting: Setting, input: unknown, source: string): SourcedValue {
  try {
    return { value: validateSetting(setting, input), source };
  } catch (error) {
    throw error instanceof SettingsError ? withSource(source, error) : error;
  }
}

function withSource(source: string, { message, remedy }: SettingsError): CommandError {
  return new CommandError(EXIT.usage, `${source}: ${message}`, remedy);
}

function rejectUnknownVariables(): void {
  const known = new Set(SETTINGS.map(({ variable }) => variable));
  for (const name of Object.keys(process.env)) {
    if (!SECTION_VARIABLE.test(name) || known.has(name)) continue;
    const field = name.replace(SECTION_VARIABLE, "");
    const remedy = suggestSetting(field, SETTINGS, (setting) => setting.variable ?? setting.name);
    throw new CommandError(EXIT.usage, `${name}: ${UNKNOWN_SETTING}`, remedy);
  }
}

function readSecret(path: string | undefined): string | undefined {
  if (path === undefined) return process.env[SECRET_VARIABLE];
  try {
    return readFileSync(path, "utf8").trim();
  } catch (error) {
    throw new CommandError(EXIT.usage, `--secret-file ${path}: ${(error as Error).message}`);
  }
}

async function readConfigFile(
  path: string | undefined,
  settings: readonly Setting[],
): Promise<ConfiguredSettings> {
  if (path === undefined) return new Map();
  try {
    const parsed = await parseSettings(readFileSync(path, "utf8"), settings);
    return new Map(
      [...parsed].map(([name, { value, line }]) => [name, { value, source: `${path}:${line}` }]),
    );
  } catch (error) {
    if (error instanceof SettingsFileError) {
      throw new CommandError(EXIT.usage, `${path}:${error.line}: ${error.message}`, error.remedy);
    }
    if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    throw new CommandError(EXIT.usage, `--config ${path}: ${(error as Error).message}`);
  }
}

/** Applies the gateways' own address check without opening a port. */
export function rejectExposedGateways(settings: ProcessSettings): void {
  if (settings.tokens !== undefined) return;
  const { http, grpc, redis } = settings;
  const listeners = [
    ["http", http.listen],
    ["grpc", grpc.listen],
    ["redis", redis.listen],
    ["redis", redis.cluster],
  ] as const;
  for (const [name, listen] of listeners) {
    if (listen !== undefined && !settings[name].allowAnonymous) requireLoopback(name, listen);
  }
}
