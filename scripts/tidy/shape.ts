/** Rules for the form of a source file: line width, file name, header comment and exports. */
import { posix } from "node:path";
import { isTest, type Finding } from "./finding.ts";
import { lineOf, type SourceText } from "./source-text.ts";

const COLUMNS_MAX = 100;
const FOLDER_FILES_MAX = 40;

const VAGUE_NAMES = new Set("util utils helper helpers types manager common misc".split(" "));

export function findLongLines(source: SourceText): Finding[] {
  const text = isTest(source.path) ? withoutStrings(source) : source.text;
  return text.split("\n").flatMap((line, index) => {
    // A URL cannot be wrapped, so it does not count.
    const columns = Array.from(line.replace(/\bhttps?:\/\/\S+/g, "")).length;
    if (columns <= COLUMNS_MAX) return [];
    const message = `the line has ${columns} columns, and the limit is ${COLUMNS_MAX}`;
    return [{ path: source.path, line: index + 1, message }];
  });
}

/** Test titles and test vectors may be of any length. */
function withoutStrings({ text, code, comments }: SourceText): string {
  const shown = (char: string, at: number): boolean => char === code[at] || char === comments[at];
  return text.split("").filter(shown).join("");
}

export function findMissingHeader(source: SourceText): Finding[] {
  if (!/^(src|console)\//.test(source.path) || isTest(source.path)) return [];
  const body = source.text.replace(/^#!.*\n/, "");
  if (/^\/\*\*|^\/\/ ?\S/.test(body)) return [];
  const message = "the file must start with a comment that explains its purpose";
  return [{ path: source.path, line: 1, message }];
}

export function findBadName(source: SourceText): Finding[] {
  const parts = source.path.replace(/(\.test|\.fixture)?\.tsx?$/, "").split("/");
  return parts.flatMap((part) => {
    if (!/^[a-z0-9]+(-[a-z0-9]+)*$/.test(part)) {
      return [{ path: source.path, line: 1, message: `"${part}" is not kebab-case` }];
    }
    const vague = part.split("-").find((word) => VAGUE_NAMES.has(word));
    if (vague === undefined) return [];
    const message = `"${vague}" is too vague: name the file after the concept that it contains`;
    return [{ path: source.path, line: 1, message }];
  });
}

/** Reports type names that more than one file exports, so that each name has one meaning. */
export function findDuplicateTypeNames(sources: readonly SourceText[]): Finding[] {
  const exporters = new Map<string, string>();
  return sources
    .filter(({ path }) => path.startsWith("src/") && !isTest(path))
    .flatMap(({ path, code }) =>
      [...code.matchAll(/^export (?:abstract )?(?:class|interface|type) (\w+)/gm)].flatMap(
        (match) => {
          const other = exporters.get(match[1]!);
          exporters.set(match[1]!, path);
          if (other === undefined) return [];
          const message = `${other} also exports a type named ${match[1]}: rename one of them`;
          return [{ path, line: lineOf(code, match.index), message }];
        },
      ),
    );
}

/** Reports the folders of src/ and test/ that have too many files. Subfolders do not count. */
export function findLargeFolders(paths: readonly string[]): Finding[] {
  const counts = new Map<string, number>();
  for (const path of paths.filter((each) => /^(src|test)\//.test(each))) {
    const folder = posix.dirname(path);
    counts.set(folder, (counts.get(folder) ?? 0) + 1);
  }
  return [...counts].flatMap(([path, count]) => {
    if (count <= FOLDER_FILES_MAX) return [];
    const message = `the folder has ${count} files, and the limit is ${FOLDER_FILES_MAX}: split it`;
    return [{ path, line: 1, message }];
  });
}
