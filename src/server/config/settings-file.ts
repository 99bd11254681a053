/**
 * Reads a configuration file. The format is YAML, so JSON also works:
 *
 *     id: n0
 *     peers: [n0=db0:7400, n1=db1:7400, n2=db2:7400]
 *     request:
 *       timeoutMs: 500 ms
 *
 * An unknown key or an invalid value is rejected with its line number. The value of an unknown key
 * is not shown, because it may be a misplaced secret.
 */
import type { Document } from "yaml";
import { SETTINGS, validateSetting } from "./process-settings.ts";
import { type Setting, suggestSetting, UNKNOWN_SETTING } from "./setting.ts";
import { SettingsError } from "./settings-error.ts";

export interface ConfiguredValue {
  readonly value: unknown;
  readonly line: number;
}

/** An error in a configuration file, with its line number and a remedy. */
export class SettingsFileError extends Error {
  override readonly name = "SettingsFileError";
  readonly line: number;
  readonly remedy: string;

  constructor(line: number, message: string, remedy: string) {
    super(message);
    this.line = line;
    this.remedy = remedy;
  }
}

/** Returns the values by setting name. Throws a SettingsFileError for the first problem. */
export async function parseSettings(
  text: string,
  settings: readonly Setting[] = SETTINGS,
): Promise<ReadonlyMap<string, ConfiguredValue>> {
  // Imported lazily, so that nodes without a configuration file start faster.
  const { isNode, LineCounter, parseDocument } = await import("yaml");
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines, prettyErrors: false });
  for (const { message, pos } of [...document.errors, ...document.warnings]) {
    const { line } = lines.linePos(pos[0]);
    throw new SettingsFileError(
      line,
      `invalid YAML: ${message}`,
      "see docs/reference/configuration.md",
    );
  }
  const lineOf = (path: readonly string[]): number => {
    const node = document.getIn(path, true);
    if (isNode(node) && node.range) return lines.linePos(node.range[0]).line;
    // A value reached through an alias has no node of its own, so use the line of its parent.
    return path.length > 1 ? lineOf(path.slice(0, -1)) : 1;
  };
  const configured = new Map<string, ConfiguredValue>();
  for (const [word, value] of entriesOf("the file", contentOf(document), 1)) {
    if (word === "" || !settings.some(({ section }) => section === word)) {
      const line = lineOf([word]);
      configured.set(word, { value: valueOf(word, value, line, settings), line });
      continue;
    }
    for (const [field, inner] of entriesOf(word, value, lineOf([word]))) {
      const line = lineOf([word, field]);
      configured.set(`${word}.${field}`, {
        value: valueOf(`${word}.${field}`, inner, line, settings),
        line,
      });
    }
  }
  return configured;
}

/**
 * Converts the document to plain values. YAML aliases that are unresolved or expand excessively are
 * detected only at this step.
 */
function contentOf(document: Document): unknown {
  try {
    return document.toJS();
  } catch (error) {
    throw new SettingsFileError(
      1,
      `invalid YAML: ${(error as Error).message}`,
      "check the anchors and aliases",
    );
  }
}

/** Returns the entries of a mapping. An empty section has none. */
function entriesOf(label: string, input: unknown, line: number): readonly [string, unknown][] {
  if (input === null) return [];
  if (typeof input === "object" && !Array.isArray(input)) return Object.entries(input);
  throw new SettingsFileError(
    line,
    `${label} must be a mapping of keys to values`,
    "write each setting as key: value",
  );
}

function valueOf(
  name: string,
  input: unknown,
  line: number,
  settings: readonly Setting[],
): unknown {
  const setting = settings.find((each) => each.name === name);
  if (setting === undefined) {
    throw new SettingsFileError(
      line,
      `${name}: ${UNKNOWN_SETTING}`,
      suggestSetting(name, settings),
    );
  }
  if (setting.isFlagOnly) {
    const problem = `${name}: applies to one start only, so it cannot be set in a file`;
    throw new SettingsFileError(line, problem, `pass ${setting.flag!} when you need it`);
  }
  try {
    return validateSetting(setting, input);
  } catch (error) {
    if (!(error instanceof SettingsError)) throw error;
    throw new SettingsFileError(line, error.message, error.remedy);
  }
}
