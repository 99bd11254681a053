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
  checkSettings,
  type CheckedSettings,
  type NodeSettings,
} from "../../server/config/cluster-settings.ts";
import { SettingsError } from "../../server/config/settings-error.ts";
import { likelyMeant } from "../../server/config/schema/likely-meant.ts";
import type { Setting } from "../../server/config/schema/setting.ts";
import { FileProblem, parseSettings } from "../../server/config/schema/settings-file.ts";
import { SETTINGS } from "../../server/config/schema/table.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import type { Knob, NodeFlags } from "./node-flags.ts";
import { attributeOf } from "./setting-flags.ts";
import { refuseExposure } from "../../server/config/exposure.ts";

export interface ConfigFlag {
  readonly config?: string;
}

const ROOM_VARIABLE = /^GRAMME_(CONFIG|LIMITS|STORAGE)_/;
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
interface Saying {
  /** Nothing where it is a secret. */
  readonly value: unknown;
  readonly place: string;
}

/** Reads the file, if one is named. `given` are the flags of the command. */
export async function toldBy<Flags extends NodeFlags & ConfigFlag>(
  command: Command,
  given: Flags,
): Promise<Told<Flags>> {
  refuseUnknownVariables();
  const inFile = await sayingsIn(given.config);
  const sayings = new Map<string, Saying>();
  for (const setting of SETTINGS) {
    const { name } = setting;
    const saying = inWords(command, given, setting) ?? inVariable(setting) ?? inFile.get(name);
    if (saying !== undefined) sayings.set(name, saying);
  }
  return new Told(given, sayings);
}

export class Told<Flags extends NodeFlags> {
  /** By the name of the setting. What is not in here is as usual. */
  readonly sayings: ReadonlyMap<string, Saying>;
  /** As if all had been said by flags. */
  readonly flags: Flags;

  constructor(given: Flags, sayings: ReadonlyMap<string, Saying>) {
    this.sayings = sayings;
    const flags = { ...given } as Record<string, unknown>;
    const set: Knob[] = [];
    for (const { name, flag } of SETTINGS) {
      const saying = sayings.get(name);
      if (saying === undefined) continue;
      const { value, place } = saying;
      if (flag === undefined || place === "--set") {
        set.push({ name, value: value as Knob["value"] });
      } else {
        // A flag that is not given is not there, rather than false.
        flags[attributeOf(flag)] = value === false ? undefined : value;
      }
    }
    this.flags = { ...(flags as Flags), set };
  }

  /** What cannot be is refused together with the place where it was said. */
  check(settings: NodeSettings): CheckedSettings {
    if (settings.id === undefined) {
      const hint = "say it with --id, GRAMME_ID, or id in the file of --config";
      throw new CommandError(EXIT.usage, "id: the node needs a name", hint);
    }
    try {
      const checked = checkSettings(settings);
      refuseExposure(settings);
      return checked;
    } catch (error) {
      if (!(error instanceof SettingsError)) throw error;
      const place = this.sayings.get(error.field.replace(/\[.*/, ""))?.place ?? "--";
      if (place.startsWith("--")) throw error;
      throw new CommandError(EXIT.usage, `${place}: ${error.message}`, error.hint);
    }
  }
}

function inWords(command: Command, given: NodeFlags, { name, flag }: Setting): Saying | undefined {
  const knob = given.set?.findLast((each) => each.name === name);
  if (knob !== undefined) return { value: knob.value, place: "--set" };
  if (flag === undefined) return undefined;
  const attribute = attributeOf(flag);
  if (command.getOptionValueSource(attribute) !== "cli") return undefined;
  return { value: given[attribute as keyof NodeFlags], place: flag.split(" ")[0]! };
}

function inVariable({ variable, secretVariable, kind }: Setting): Saying | undefined {
  const word = variable === undefined ? undefined : process.env[variable];
  if (variable !== undefined && word !== undefined) {
    const value = kind.ofWord(word);
    if (value !== undefined) return { value, place: variable };
    const problem = `must be ${kind.allowed} (got ${JSON.stringify(word)})`;
    throw new CommandError(EXIT.usage, `${variable}: ${problem}`);
  }
  if (secretVariable === undefined || process.env[secretVariable] === undefined) return undefined;
  return { value: undefined, place: secretVariable };
}

function refuseUnknownVariables(): void {
  const known = new Set(SETTINGS.map(({ variable }) => variable));
  for (const name of Object.keys(process.env)) {
    if (!ROOM_VARIABLE.test(name) || SERVICE_VARIABLE.test(name) || known.has(name)) continue;
    const word = name.replace(ROOM_VARIABLE, "");
    const hint = likelyMeant(word, (setting) => setting.variable ?? setting.name);
    throw new CommandError(EXIT.usage, `${name}: there is no such setting`, hint);
  }
}

async function sayingsIn(path: string | undefined): Promise<ReadonlyMap<string, Saying>> {
  if (path === undefined) return new Map();
  try {
    const said = await parseSettings(readFileSync(path, "utf8"));
    return new Map(
      [...said].map(([name, { value, line }]) => [name, { value, place: `${path}:${line}` }]),
    );
  } catch (error) {
    if (error instanceof FileProblem) {
      throw new CommandError(EXIT.usage, `${path}:${error.line}: ${error.message}`, error.hint);
    }
    if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    throw new CommandError(EXIT.usage, `--config ${path}: ${(error as Error).message}`);
  }
}
