/**
 * Records the flags and settings that tests use, in the file that GRAMME_TEST_USAGE names. After
 * all suites have run, `scripts/untested.ts` lists those that no test has used.
 */
import { appendFileSync } from "node:fs";

/** One line of the file. It has the names of flags and settings, but not their values. */
export interface Usage {
  /** The arguments of the CLI, without the values after `=`. */
  readonly args?: readonly string[];
  /** Environment variables, keys of settings, and fields of the core's `NodeConfig`. */
  readonly names: readonly string[];
}

/** No name is longer, and a short line is appended in one piece while other processes append. */
const ARG_LENGTH_MAX = 60;
const recorded = new Set<string>();

/** Records a run of the CLI. */
export function recordCommand(args: readonly string[], env: object = {}): void {
  const words = args.flatMap((arg) => {
    return arg.slice(0, ARG_LENGTH_MAX).split("=", arg.startsWith("--set=") ? 2 : 1);
  });
  record({ args: words, names: Object.keys(env).filter((name) => name.startsWith("GRAMME_")) });
}

/** Records the settings of a node in this process, or a partial `NodeConfig`, and returns them. */
export function recordSettings<Settings extends object | undefined>(settings: Settings): Settings {
  const names = Object.entries(settings ?? {}).flatMap(([name, value]: [string, unknown]) => {
    const isSection = typeof value === "object" && value?.constructor === Object;
    return isSection ? Object.keys(value).map((field) => `${name}.${field}`) : name;
  });
  record({ names });
  return settings;
}

function record(usage: Usage): void {
  const path = process.env["GRAMME_TEST_USAGE"];
  if (path === undefined) return;
  const line = `${JSON.stringify(usage)}\n`;
  if (!recorded.has(line)) appendFileSync(path, line);
  recorded.add(line);
}
