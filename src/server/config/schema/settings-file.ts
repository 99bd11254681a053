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
import { likelyMeant } from "./likely-meant.ts";
import { isForOneStart, placeOf } from "./setting.ts";
import { SETTINGS } from "./table.ts";

export interface Said {
  readonly value: unknown;
  readonly line: number;
}

/** What is wrong with a file, where, and what to do. */
export class FileProblem extends Error {
  override readonly name = "FileProblem";
  readonly line: number;
  readonly hint: string;

  constructor(line: number, message: string, hint: string) {
    super(message);
    this.line = line;
    this.hint = hint;
  }
}

const ROOMS: ReadonlySet<string> = new Set(
  SETTINGS.map((setting) => placeOf(setting)[0]).filter((room) => room !== ""),
);

/** By name. Throws a FileProblem for the first thing that cannot be. */
export async function parseSettings(text: string): Promise<ReadonlyMap<string, Said>> {
  // Only who has a file waits for this to be loaded.
  const { isNode, LineCounter, parseDocument } = await import("yaml");
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines, prettyErrors: false });
  for (const { message, pos } of [...document.errors, ...document.warnings]) {
    const { line } = lines.linePos(pos[0]);
    throw new FileProblem(line, `this is no YAML: ${message}`, "see docs/configuration.md");
  }
  const lineOf = (path: readonly string[]): number => {
    const node = document.getIn(path, true);
    if (isNode(node) && node.range) return lines.linePos(node.range[0]).line;
    // What stands elsewhere, under an anchor, was asked for by the name above it.
    return path.length > 1 ? lineOf(path.slice(0, -1)) : 1;
  };
  const said = new Map<string, Said>();
  for (const [word, value] of entriesOf("the file", contentOf(document), 1)) {
    if (!ROOMS.has(word)) {
      const line = lineOf([word]);
      said.set(word, { value: valueOf(word, value, line), line });
      continue;
    }
    for (const [field, inner] of entriesOf(word, value, lineOf([word]))) {
      const line = lineOf([word, field]);
      said.set(`${word}.${field}`, { value: valueOf(`${word}.${field}`, inner, line), line });
    }
  }
  return said;
}

/** An anchor that is not there, or that is used without end, is only noticed now. */
function contentOf(document: Document): unknown {
  try {
    return document.toJS();
  } catch (error) {
    throw new FileProblem(1, `this is no YAML: ${(error as Error).message}`, "see its anchors");
  }
}

/** Of what has settings below it, or nothing yet. */
function entriesOf(what: string, given: unknown, line: number): readonly [string, unknown][] {
  if (given === null) return [];
  if (typeof given === "object" && !Array.isArray(given)) return Object.entries(given);
  throw new FileProblem(line, `${what} holds names and their values`, "write them like id: n0");
}

function valueOf(name: string, given: unknown, line: number): unknown {
  const setting = SETTINGS.find((each) => each.name === name);
  if (setting === undefined) {
    throw new FileProblem(line, `${name}: there is no such setting`, likelyMeant(name));
  }
  if (isForOneStart(setting)) {
    const hint = `say it with ${setting.flag!} when it is needed`;
    throw new FileProblem(line, `${name}: is said for one start, and a file is for all`, hint);
  }
  const value = setting.kind.ofFile(given);
  if (value !== undefined) return value;
  const { message } = new SettingsError(name, given, `must be ${setting.kind.allowed}`, "");
  throw new FileProblem(line, message, `gramme config explain ${name} says what it is for`);
}
