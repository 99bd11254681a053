/**
 * What is said to a node, and by whom: a flag wins over the environment, that over the file of
 * `--config`, and that over what is usual.
 *
 *     --listen 0.0.0.0:7400    GRAMME_LISTEN=…    listen: …     127.0.0.1:7400
 *
 * A file says nothing that flags could not say. So what it says is put among the flags, and nobody
 * further on has to know that there is one.
 */
import { readFileSync } from "node:fs";
import { Option, type Command } from "commander";
import {
  resolveSettings,
  type ResolvedSettings,
  type NodeSettings,
} from "../../server/config/node-settings.ts";
import { rejectInsecureListen } from "../../server/config/exposure.ts";
import { suggestSetting } from "../../server/config/schema/likely-meant.ts";
import type { Setting } from "../../server/config/schema/setting.ts";
import { SettingsFileError, parseSettings } from "../../server/config/schema/settings-file.ts";
import { SETTINGS } from "../../server/config/schema/table.ts";
import { SettingsError } from "../../server/config/settings-error.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { type SettingOverride, type NodeFlags, attributeOf } from "./node-flags.ts";

export interface ConfigFlag {
  readonly config?: string;
}

const SECTION_VARIABLE = /^GRAMME_(CONFIG|LIMITS|STORAGE)_/;
/** In this way Kubernetes tells of services, and one may be named gramme-storage. */
const SERVICE_VARIABLE = /_SERVICE_(HOST|PORT)|_PORT(_|$)/;

export function configFlag(command: Command): void {
  command.addOption(
    new Option("--config <path>", "a file of settings; what is said beside it wins").env(
      "GRAMME_CONFIG",
    ),
  );
}

/** What one setting was given, and where: `--listen`, `GRAMME_LISTEN` or `gramme.yaml:3`. */
interface ConfiguredValue {
  /** Nothing where it is a secret. */
  readonly value: unknown;
  readonly source: string;
}

/** Reads the file, if one is named. `given` are the flags of the command. */
export async function resolveConfig<Flags extends NodeFlags & ConfigFlag>(
  command: Command,
  cliFlags: Flags,
): Promise<ResolvedConfig<Flags>> {
  rejectUnknownVariables();
  const inFile = await readConfigFile(cliFlags.config);
  const configured = new Map<string, ConfiguredValue>();
  for (const setting of SETTINGS) {
    const { name } = setting;
    const entry =
      fromFlags(command, cliFlags, setting) ?? fromEnvironment(setting) ?? inFile.get(name);
    if (entry !== undefined) configured.set(name, entry);
  }
  return new ResolvedConfig(cliFlags, configured);
}

export class ResolvedConfig<Flags extends NodeFlags> {
  /** By the name of the setting. What is not in here is as usual. */
  readonly configured: ReadonlyMap<string, ConfiguredValue>;
  /** As if all had been said by flags. */
  readonly flags: Flags;

  constructor(cliFlags: Flags, configured: ReadonlyMap<string, ConfiguredValue>) {
    this.configured = configured;
    const flags = { ...cliFlags } as Record<string, unknown>;
    const set: SettingOverride[] = [];
    for (const { name, flag } of SETTINGS) {
      const entry = configured.get(name);
      if (entry === undefined) continue;
      const { value, source } = entry;
      if (flag === undefined || source === "--set") {
        set.push({ name, value: value as SettingOverride["value"] });
      } else {
        // A flag that is not given is not there, rather than false.
        flags[attributeOf(flag)] = value === false ? undefined : value;
      }
    }
    this.flags = { ...(flags as Flags), set };
  }

  /** What cannot be is refused together with the place where it was said. */
  check(settings: NodeSettings): ResolvedSettings {
    if (settings.id === undefined) {
      const hint = "say it with --id, GRAMME_ID, or id in the file of --config";
      throw new CommandError(EXIT.usage, "id: the node needs a name", hint);
    }
    try {
      const checked = resolveSettings(settings);
      rejectInsecureListen(settings);
      return checked;
    } catch (error) {
      if (!(error instanceof SettingsError)) throw error;
      const source = this.configured.get(error.field.replace(/\[.*/, ""))?.source ?? "--";
      if (source.startsWith("--")) throw error;
      throw new CommandError(EXIT.usage, `${source}: ${error.message}`, error.hint);
    }
  }
}

function fromFlags(
  command: Command,
  cliFlags: NodeFlags,
  { name, flag }: Setting,
): ConfiguredValue | undefined {
  const override = cliFlags.set?.findLast((each) => each.name === name);
  if (override !== undefined) return { value: override.value, source: "--set" };
  if (flag === undefined) return undefined;
  const attribute = attributeOf(flag);
  if (command.getOptionValueSource(attribute) !== "cli") return undefined;
  return { value: cliFlags[attribute as keyof NodeFlags], source: flag.split(" ")[0]! };
}

function fromEnvironment({ variable, secretVariable, kind }: Setting): ConfiguredValue | undefined {
  const text = variable === undefined ? undefined : process.env[variable];
  if (variable !== undefined && text !== undefined) {
    const value = kind.ofWord(text);
    if (value !== undefined) return { value, source: variable };
    const problem = `must be ${kind.allowed} (got ${JSON.stringify(text)})`;
    throw new CommandError(EXIT.usage, `${variable}: ${problem}`);
  }
  if (secretVariable === undefined || process.env[secretVariable] === undefined) return undefined;
  return { value: undefined, source: secretVariable };
}

function rejectUnknownVariables(): void {
  const known = new Set(SETTINGS.map(({ variable }) => variable));
  for (const name of Object.keys(process.env)) {
    if (!SECTION_VARIABLE.test(name) || SERVICE_VARIABLE.test(name) || known.has(name)) continue;
    const text = name.replace(SECTION_VARIABLE, "");
    const hint = suggestSetting(text, (setting) => setting.variable ?? setting.name);
    throw new CommandError(EXIT.usage, `${name}: there is no such setting`, hint);
  }
}

async function readConfigFile(
  path: string | undefined,
): Promise<ReadonlyMap<string, ConfiguredValue>> {
  if (path === undefined) return new Map();
  try {
    const parsed = await parseSettings(readFileSync(path, "utf8"));
    return new Map(
      [...parsed].map(([name, { value, line }]) => [name, { value, source: `${path}:${line}` }]),
    );
  } catch (error) {
    if (error instanceof SettingsFileError) {
      throw new CommandError(EXIT.usage, `${path}:${error.line}: ${error.message}`, error.hint);
    }
    if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    throw new CommandError(EXIT.usage, `--config ${path}: ${(error as Error).message}`);
  }
}
