import assert from "node:assert/strict";
import { test } from "node:test";
import { findBannedWords } from "./tidy/bans.ts";
import type { Finding } from "./tidy/finding.ts";
import { findForbiddenImports, listImports } from "./tidy/imports.ts";
import { findDeadLinks } from "./tidy/links.ts";
import {
  findMissingEntryPoints,
  findInstallScripts,
  findLockedHosts,
  findLooseVersions,
  findMissingPlatforms,
  findOtherPeerVersions,
  findUndeniedScripts,
} from "./tidy/manifest.ts";
import * as shape from "./tidy/shape.ts";
import { lineOf, readSource, type SourceText } from "./tidy/source-text.ts";

type Rule = (source: SourceText) => Finding[];

function rejects(rule: Rule, path: string, ...texts: string[]): void {
  for (const text of texts) {
    assert.equal(rule(readSource(path, text)).length, 1, `${path} should be refused: ${text}`);
  }
}

function accepts(rule: Rule, path: string, ...texts: string[]): void {
  for (const text of texts) {
    assert.deepEqual(rule(readSource(path, text)), [], `${path} should be accepted: ${text}`);
  }
}

test("source text: the code view blanks comments and strings", () => {
  const cases: readonly (readonly [text: string, code: string])[] = [
    ["a // b\nc", "a     \nc"],
    ["a /* b\nb */ c", "a     \n     c"],
    ["/*/ a */ b", "         b"],
    ['a("// b") // c', 'a("    ")     '],
    ["a('it\\'s') + b", "a('     ') + b"],
    ["`a ${b(`c ${d}`)} e` + f", "`  ${b(`  ${d}`)}  ` + f"],
    ["`a ${{ b: {} }} c`; d", "`  ${{ b: {} }}  `; d"],
    ["`\\` \\${a}` + b", "`        ` + b"],
    ["a = b / c / d", "a = b / c / d"],
    ["x = /[/'\"]\\/b/g.test(a)", "x = /        /g.test(a)"],
    ["return /a'/.test(b) ? '1' : c", "return /  /.test(b) ? ' ' : c"],
    ["(a) / b; // '", "(a) / b;     "],
  ];
  for (const [text, code] of cases) assert.equal(readSource("a.ts", text).code, code);
});

test("source text: the comments view contains only comments", () => {
  const source = readSource("a.ts", 'let a = "b"; // c\n/* d */ e("/* f */");');
  assert.equal(source.comments.replace(/ +/g, " "), " // c\n/* d */ ");
  assert.equal(source.comments.length, source.text.length);
});

test("source text: scanning terminates on unfinished input", () => {
  for (const text of ["/* a", "'a", "`a ${", "`a", "/a", "'\\", "`\\", "}"]) {
    assert.equal(readSource("a.ts", text).code.length, text.length);
  }
});

test("source text: line numbers start at 1", () => {
  assert.deepEqual(
    [0, 1, 2, 3].map((at) => lineOf("a\nb\nc", at)),
    [1, 1, 2, 2],
  );
});

test("bans: nondeterministic features are rejected in the core", () => {
  rejects(
    findBannedWords,
    "src/core/replica/replica.ts",
    "const now = Date.now();",
    "Math.random();",
    "function a(): Promise<void> {}",
    "async function a() {}",
    "await a();",
    "new WeakRef(a);",
    "new Intl.Collator();",
    "a.localeCompare(b);",
    "a.toLocaleUpperCase();",
    "Math.log(2);",
    "Math.log2(a);",
    "Math . pow(2, 3);",
    "Math.sin(1);",
    "Math.atan2(a, b);",
    "a ** 2;",
    "2 ** a;",
    "a1 **= 2;",
    'Buffer.from("a");',
    "globalThis.a;",
  );
});

test("bans: identifiers, strings, comments, tests and server code are exempt", () => {
  accepts(
    findBannedWords,
    "src/core/replica/replica.ts",
    "// a Promise made to the client, see Math.random",
    'throw new Error("no Date here");',
    "const dateless = update.promised; Math.floor(a); Math.clz32(a); Math.imul(a, b);",
    "const EPOCH_MAX = 2 ** 48 - 1;",
    "/** a drawing ** of stars */",
  );
  accepts(findBannedWords, "src/core/replica/replica.test.ts", "await a();");
  accepts(findBannedWords, "src/host/loop.ts", "await Promise.resolve(Date.now());");
  rejects(findBannedWords, "src/sim/scheduler.ts", "await a();");
});

test("imports: only imports in code are listed", () => {
  const text = [
    'import { a } from "./a.ts";',
    "import {\n  type B,\n  c,\n} from './b.ts';",
    'export * from "./c.ts";',
    'import "./d.ts";',
    'const e = await import("./e.ts");',
    '// import "./f.ts"',
    'const g = `import "./g.ts"`;',
  ].join("\n");
  assert.deepEqual(listImports(readSource("a.ts", text)), [
    { specifier: "./a.ts", line: 1 },
    { specifier: "./b.ts", line: 5 },
    { specifier: "./c.ts", line: 6 },
    { specifier: "./d.ts", line: 7 },
    { specifier: "./e.ts", line: 8 },
  ]);
});

test("imports: core layers import only lower layers", () => {
  const rule = findForbiddenImports;
  const replica = "src/core/replica/a.ts";
  rejects(rule, "src/core/base/a.ts", 'import "../model/ring/b.ts";', 'import "../protocol/b.ts";');
  rejects(rule, "src/core/model/causality/a.ts", 'import "../ring/b.ts";');
  rejects(rule, "src/core/storage/a.ts", 'import type { B } from "../replica/b.ts";');
  rejects(rule, replica, 'import "../dynamo/handoff/b.ts";', 'import "../node/b.ts";');
  rejects(rule, replica, 'import "../cluster/membership/b.ts";');
  rejects(rule, replica, 'import "node:fs";', 'import "commander";');
  rejects(rule, "src/core/node/a.ts", 'import "../wire/b.ts";', 'import "../../sim/b.ts";');
  rejects(rule, "src/core/unlisted/a.ts", 'import "../base/b.ts";');
  accepts(rule, "src/core/base/a.ts", 'import "./b.ts";');
  accepts(rule, "src/core/wire/a.ts", 'import "../node/b.ts"; import "../model/ring/b.ts";');
  accepts(rule, replica, 'import "../storage/b.ts"; import "../protocol/b.ts";');
  accepts(rule, "src/core/node/a.test.ts", 'import "../../sim/b.ts"; import "node:test";');
});

test("imports: top-level layers import only lower layers", () => {
  const rule = findForbiddenImports;
  rejects(rule, "src/sim/a.ts", 'import "../net/b.ts";', 'import "node:fs";');
  rejects(rule, "console/a.tsx", 'import { b } from "#src/core/b.ts";');
  rejects(rule, "src/server/a.ts", 'import "../sim/b.ts";', 'import "commander";');
  rejects(rule, "src/server/a.ts", 'import "../client/b.ts";', 'import "../gateway/http/b.ts";');
  rejects(rule, "src/client/a.ts", 'import "../server/b.ts";', 'import "../cli/b.ts";');
  rejects(rule, "src/net/tcp/a.ts", 'import "../../server/b.ts";');
  rejects(rule, "src/index.ts", 'import "./cli/b.ts";', 'import "./sim/b.ts";');
  rejects(rule, "src/server/a.ts", 'import "./b";', 'import "./b.js";');
  rejects(rule, "examples/a.ts", 'import "#src/b.ts";', 'import "../src/b.ts";');
  accepts(rule, "src/sim/a.ts", 'import "../core/node/b.ts"; import "./b.ts";');
  accepts(rule, "src/server/a.ts", 'import "node:net"; import "../core/node/b.ts";');
  accepts(rule, "src/cli/a.ts", 'import "commander"; import "../sim/b.ts"; import "../b.ts";');
  accepts(rule, "examples/a.ts", 'import "gramme"; import "gramme/sim"; import "node:fs";');
  accepts(rule, "test/a.test.ts", 'import "#src/sim/b.ts"; import "fast-check";');
});

test("shape: only one file may export a given type name", () => {
  const count = (...texts: string[]): number =>
    shape.findDuplicateTypeNames(texts.map((text, index) => readSource(`src/${index}.ts`, text)))
      .length;
  assert.equal(count("export interface A {}", "export class A {}"), 1);
  assert.equal(count("export type A = 1;", "type A = 2;", 'export type { A } from "./0.ts";'), 0);
});

test("shape: lines are limited to 100 columns, not counting URLs", () => {
  rejects(shape.findLongLines, "src/host/host.ts", "a".repeat(101));
  rejects(shape.findLongLines, "src/host/host.ts", `${"a".repeat(101)} http://b`);
  accepts(shape.findLongLines, "src/host/host.ts", "─".repeat(100), "🂡".repeat(100));
  accepts(shape.findLongLines, "src/host/host.ts", `// https://a/${"b".repeat(100)}`);
});

test("shape: strings in tests do not count toward the column limit", () => {
  const line = (length: number): string => `is("${"a".repeat(length)}"); // b`;
  rejects(shape.findLongLines, "src/host/host.ts", line(100));
  accepts(shape.findLongLines, "src/host/host.test.ts", line(100));
  rejects(shape.findLongLines, "src/host/host.test.ts", `${line(9)} ${"b ".repeat(50)}`);
});

test("shape: a source file must start with a comment", () => {
  rejects(shape.findMissingHeader, "src/host/host.ts", 'import "node:fs";\n/** Late. */', "");
  accepts(shape.findMissingHeader, "src/host/host.ts", "/**\n * Early.\n */\n", "// Early.\n");
  accepts(shape.findMissingHeader, "src/cli/main.ts", "#!/usr/bin/env node\n/** Early. */\n");
  accepts(shape.findMissingHeader, "src/host/host.test.ts", 'import "node:test";');
});

test("shape: file names are kebab-case and specific", () => {
  const rule = shape.findBadName;
  for (const name of ["utils", "byte-helpers", "types", "node-manager", "util.test", "common/a"]) {
    rejects(rule, `src/core/${name}.ts`, "");
  }
  rejects(rule, "src/core/keyQueue.ts", "");
  rejects(rule, "src/core/KeyQueue.ts", "");
  rejects(rule, "src/core/key_queue.ts", "");
  accepts(rule, "src/core/ring/preference-list.ts", "");
  accepts(rule, "src/core/base/crc32c.test.ts", "");
  accepts(rule, "src/core/wire/mutator.fixture.ts", "");
});

test("manifest: every entry point exists", () => {
  const manifest = {
    exports: { ".": { types: "./dist/a.d.ts", default: "./dist/a.js" }, "./b": "./b.json" },
    bin: { a: "dist/cli.js" },
  };
  const files = new Set(["dist/a.d.ts", "dist/a.js", "b.json", "dist/cli.js"]);
  assert.deepEqual(
    findMissingEntryPoints(manifest, (path) => files.has(path)),
    [],
  );
  assert.equal(findMissingEntryPoints(manifest, () => false).length, 4);
});

test("manifest: versions are exact", () => {
  const exact = { dependencies: { a: "1.2.3" }, devDependencies: { b: "1.0.0-rc.1" } };
  assert.deepEqual(findLooseVersions(exact), []);
  for (const version of ["^1.2.3", "~1.2.3", "1.2", "*", "latest", ">=1.0.0", "file:../a"]) {
    assert.equal(findLooseVersions({ dependencies: { a: version } }).length, 1, version);
  }
});

test("manifest: a script or a package installs the declared version of a peer dependency", () => {
  const root = { peerDependencies: { "@a/b": "1.2.3" } };
  const count = (install: string): number =>
    findOtherPeerVersions({ scripts: { install } }, root).length;
  const commands = ["@a/b@1.2.3", "other@1", "@a/b@1.2.30", "@a/b"].map((each) => `npm i ${each}`);
  assert.deepEqual(commands.map(count), [0, 0, 1, 1]);
  assert.equal(findOtherPeerVersions({ dependencies: { "@a/b": "1.2.3" } }, root).length, 0);
  assert.equal(findOtherPeerVersions({ dependencies: { "@a/b": "1.2.4" } }, root).length, 1);
});

test("manifest: runtime packages have no install scripts, and the lock file names no host", () => {
  const lock = {
    packages: {
      "node_modules/a": { hasInstallScript: true },
      "node_modules/b": { hasInstallScript: true, dev: true },
      "node_modules/c": { resolved: "https://host/c.tgz" },
    },
  };
  assert.deepEqual(
    findInstallScripts(lock).map(({ message }) => message.split(" ")[0]),
    ["node_modules/a"],
  );
  assert.deepEqual(
    findLockedHosts(lock).map(({ message }) => message.split(" ")[0]),
    ["node_modules/c"],
  );
  assert.deepEqual(findInstallScripts({}), []);
});

test("manifest: every install script is denied", () => {
  const script = { hasInstallScript: true };
  const packages = { "node_modules/a": script, "node_modules/a/node_modules/@b/c": script };
  const count = (allowScripts: Record<string, boolean>): number =>
    findUndeniedScripts({ allowScripts }, { packages }).length;
  assert.equal(count({ a: true }), 2);
  assert.equal(count({ a: false, "@b/c": false }), 0);
});

test("manifest: the lock file lists the optional packages of every platform", () => {
  const a = { optionalDependencies: { "a-linux": "1.0.0", "a-darwin": "1.0.0" } };
  const linux = { "node_modules/a": a, "node_modules/a-linux": {} };
  const nested = { "node_modules/a/node_modules/a-darwin": {} };
  assert.equal(findMissingPlatforms({ packages: linux }).length, 1);
  assert.deepEqual(findMissingPlatforms({ packages: { ...linux, ...nested } }), []);
  assert.deepEqual(findMissingPlatforms({}), []);
});

test("links: relative links must point to existing files and headings", () => {
  const files = new Set(["README.md", "docs/wire.md", "docs", "docs/a b.md"]);
  const dead = (path: string, text: string): number[] =>
    findDeadLinks(path, text, (file) =>
      files.has(file) ? "# Frames\n## Right `here`!" : undefined,
    ).map(({ line }) => line);
  assert.deepEqual(dead("README.md", "[a](docs/wire.md#frames) [b](docs/) [c](#right-here)"), []);
  assert.deepEqual(dead("docs/wire.md", "[a](../README.md) [b](wire.md) [c](/docs)"), []);
  assert.deepEqual(dead("README.md", "[a](https://a.example/b) [b](mailto:c@d)"), []);
  assert.deepEqual(dead("README.md", "[a](<docs/a%20b.md>)"), []);
  assert.deepEqual(dead("README.md", "```\n[a](gone.md)\n```\n`[a](gone.md)`"), []);
  assert.deepEqual(dead("README.md", "a\n[b](gone.md)\n\n[c]: docs/gone.md"), [2, 4]);
  assert.deepEqual(dead("README.md", '<img src="gone.png"> <a href="docs/wire.md">'), [1]);
  assert.deepEqual(dead("README.md", "[a](docs/wire.md#gone)\n[b](#gone)"), [1, 2]);
  assert.deepEqual(dead("docs/wire.md", "[out](../../README.md)"), [1]);
});

test("shape: a folder of src/ or test/ has at most 40 files", () => {
  const counts = { "src/a": 40, "src/a/b": 41, test: 41, docs: 41 };
  const paths = Object.entries(counts).flatMap(([folder, length]) => {
    return Array.from({ length }, (_, index) => `${folder}/${index}.ts`);
  });
  assert.deepEqual(
    shape.findLargeFolders(paths).map(({ path }) => path),
    ["src/a/b", "test"],
  );
});
