/**
 * Selects the type declarations that the package ships. The compiler's declaration files import
 * most of the source tree, but the entry points refer to only a part of it. The declarations that
 * they do refer to keep their files, names and comments.
 */
import { posix } from "node:path";
import { parseAst } from "rolldown/parseAst";

type Statement = ReturnType<typeof parseAst>["body"][number];

interface DeclarationFile {
  readonly code: string;
  readonly statements: readonly Statement[];
  /** The names that must be declared, imported or exported. */
  readonly needed: Set<string>;
}

const ALL = "*";
const COMMENT = /\/\*[^]*?\*\//g;
/** An inline import with its member, or any word. A word that is no name does no harm. */
const REFERENCE = /import\("(\.[^"]*)"\)\.([\w$]+)|[\w$]+/g;

/** Returns the content of each needed file by its path. */
export function pruneDeclarations(
  roots: readonly string[],
  read: (path: string) => string,
): Map<string, string> {
  const files = new Map<string, DeclarationFile>();
  const need = (path: string, name: string): void => {
    if (!files.has(path)) {
      const code = read(path);
      const statements = parseAst(code, { lang: "dts" }, path).body;
      files.set(path, { code, statements, needed: new Set() });
    }
    const { code, statements, needed } = files.get(path)!;
    if (needed.has(name)) return;
    needed.add(name);
    const needFrom = (source: string, imported: string): void => {
      if (!source.startsWith(".")) return;
      need(posix.join(posix.dirname(path), source.replace(/\.[jt]s$/, ".d.ts")), imported);
    };
    for (const statement of statements) {
      const source = sourceOf(statement);
      for (const { local, imported } of bindingsOf(statement)) {
        if (name === ALL && statement.type.startsWith("Export")) need(path, local);
        if (local !== name) continue;
        if (source !== undefined) needFrom(source, imported);
        else {
          const text = code.slice(statement.start, statement.end).replace(COMMENT, "");
          for (const [word, inline, member] of text.matchAll(REFERENCE)) {
            if (inline === undefined) need(path, word);
            else needFrom(inline, member!);
          }
        }
      }
      // Only entry points use `export *`, so all of its names are needed anyway.
      if (statement.type === "ExportAllDeclaration") needFrom(source!, ALL);
    }
  };
  for (const root of roots) need(root, ALL);
  return new Map([...files].map(([path, file]) => [path, print(file)]));
}

function print({ code, statements, needed }: DeclarationFile): string {
  const kept = statements.map((statement, index) => {
    const bindings = bindingsOf(statement);
    const used = bindings.filter(({ local }) => needed.has(local));
    if (used.length === 0 && statement.type !== "ExportAllDeclaration") return "";
    // The comment before the first import describes the module, which users cannot import.
    const start = statement.type === "ImportDeclaration" ? statement.start : undefined;
    const text = code.slice(start ?? statements[index - 1]?.end, statement.end).trim();
    if (used.length === bindings.length) return `${text}\n`;
    const list = used.map((binding) => code.slice(binding.start, binding.end));
    return `${text.replace(/\{[^{]*\}(?=[^{]*$)/, `{ ${list.join(", ")} }`)}\n`;
  });
  // Without this statement, a declaration file exports even its private declarations.
  return `${kept.join("")}export {};\n`;
}

function sourceOf(statement: Statement): string | undefined {
  return "source" in statement ? statement.source?.value : undefined;
}

/** Returns the names that a statement introduces, and their names in the module that it imports. */
function bindingsOf(
  statement: Statement,
): { local: string; imported: string; start: number; end: number }[] {
  const declaration = ("declaration" in statement ? statement.declaration : null) ?? statement;
  const named =
    "specifiers" in declaration
      ? declaration.specifiers
      : "declarations" in declaration
        ? declaration.declarations
        : [declaration];
  return named.flatMap((node) => {
    const names = node as Partial<
      Record<"id" | "local" | "imported" | "exported", { name: string }>
    >;
    const local = (names.exported ?? names.local ?? names.id)?.name;
    const imported = (names.exported === undefined ? names.imported : names.local)?.name ?? ALL;
    return local === undefined ? [] : [{ local, imported, start: node.start, end: node.end }];
  });
}
