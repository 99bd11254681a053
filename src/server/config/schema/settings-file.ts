/**
 * A file of settings, read and held against the table:
 *
 *     id: n0
 *     peers: [n0=db0:7400, n1=db1:7400, n2=db2:7400]
 *     config:
 *       requestTimeoutMs: 500 ms
 *
 * It is YAML, and so may be JSON. What the table does not know, or knows otherwise, is refused with
 * its line: a setting that silently does nothing is the dearest kind of mistake. The value of an
 * unknown setting is not repeated, since it may be a secret that stands in the wrong place.
 */
import type { Document } from "yaml";
import { SettingsError } from "../settings-error.ts";
import { suggestSetting } from "./likely-meant.ts";
import { isForOneStart, settingPath } from "./setting.ts";
import { SETTINGS } from "./table.ts";

export interface ConfiguredValue {
  readonly value: unknown;
  readonly line: number;
}

/** What is wrong with a file, where, and what to do. */
export class SettingsFileError extends Error {
  override readonly name = "SettingsFileError";
  readonly line: number;
  readonly hint: string;

  constructor(line: number, message: string, hint: string) {
    super(message);
    this.line = line;
    this.hint = hint;
  }
}

const SECTIONS: ReadonlySet<string> = new Set(
  SETTINGS.map((setting) => settingPath(setting)[0]).filter((section) => section !== ""),
);

/** By name. Throws a FileProblem for the first thing that cannot be. */
export async function parseSettings(text: string): Promise<ReadonlyMap<string, ConfiguredValue>> {
  // Only who has a file waits for this to be loaded.
  const { isNode, LineCounter, parseDocument } = await import("yaml");
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines, prettyErrors: false });
  for (const { message, pos } of [...document.errors, ...document.warnings]) {
    const { line } = lines.linePos(pos[0]);
    throw new SettingsFileError(
      line,
      `this is no YAML: ${message}`,
      "see docs/reference/configuration.md",
    );
  }
  const lineOf = (path: readonly string[]): number => {
    const node = document.getIn(path, true);
    if (isNode(node) && node.range) return lines.linePos(node.range[0]).line;
    // What stands elsewhere, under an anchor, was asked for by the name above it.
    return path.length > 1 ? lineOf(path.slice(0, -1)) : 1;
  };
  const configured = new Map<string, ConfiguredValue>();
  for (const [word, value] of entriesOf("the file", contentOf(document), 1)) {
    if (!SECTIONS.has(word)) {
      const line = lineOf([word]);
      configured.set(word, { value: valueOf(word, value, line), line });
      continue;
    }
    for (const [field, inner] of entriesOf(word, value, lineOf([word]))) {
      const line = lineOf([word, field]);
      configured.set(`${word}.${field}`, { value: valueOf(`${word}.${field}`, inner, line), line });
    }
  }
  return configured;
}

/** An anchor that is not there, or that is used without end, is only noticed now. */
function contentOf(document: Document): unknown {
  try {
    return document.toJS();
  } catch (error) {
    throw new SettingsFileError(
      1,
      `this is no YAML: ${(error as Error).message}`,
      "see its anchors",
    );
  }
}

/** Of what has settings below it, or nothing yet. */
function entriesOf(what: string, input: unknown, line: number): readonly [string, unknown][] {
  if (input === null) return [];
  if (typeof input === "object" && !Array.isArray(input)) return Object.entries(input);
  throw new SettingsFileError(
    line,
    `${what} holds names and their values`,
    "write them like id: n0",
  );
}

function valueOf(name: string, input: unknown, line: number): unknown {
  const setting = SETTINGS.find((each) => each.name === name);
  if (setting === undefined) {
    throw new SettingsFileError(line, `${name}: there is no such setting`, suggestSetting(name));
  }
  if (isForOneStart(setting)) {
    const hint = `say it with ${setting.flag!} when it is needed`;
    throw new SettingsFileError(
      line,
      `${name}: is said for one start, and a file is for all`,
      hint,
    );
  }
  const value = setting.kind.ofFile(input);
  if (value !== undefined) return value;
  const { message } = new SettingsError(name, input, `must be ${setting.kind.allowed}`, "");
  throw new SettingsFileError(line, message, `gramme config explain ${name} says what it is for`);
}
