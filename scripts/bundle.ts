/**
 * Turns the compiler's output in dist/ into the npm package. It writes:
 *
 *     bundle/              the entry points in "exports" of package.json, and the shared chunks
 *     bin/gramme.js        the CLI, which uses the same chunks
 *     types/               the declarations that the entry points refer to
 *     gramme-console/      the web console, from the sources in console/
 *     gramme-playground/   the page of the playground, whose thread is in bundle/
 *     gramme.schema.json   the JSON Schema of the configuration file
 *     .npmignore           the list of the files in dist/ that `npm pack` includes
 *     package.json         maps "gramme" to the unbundled modules, for tests and benchmarks
 *
 * A node consists of hundreds of modules, and loading them one by one dominates its startup time.
 * See docs/internals/decisions.md#packaging-and-tools.
 *
 * Every npm script builds first, possibly while nodes or tests run from this folder. Each file is
 * therefore replaced atomically, and only if its content has changed.
 */
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { builtinModules } from "node:module";
import { basename, dirname, join, posix, resolve } from "node:path";
import { type Plugin, rolldown } from "rolldown";
import { esmExternalRequirePlugin } from "rolldown/plugins";
import * as realTimers from "#src/net/real-timers.ts";
import { settingsJsonSchema } from "#src/server/config/json-schema.ts";
import { pruneDeclarations } from "./declarations.ts";
import { withSettingInterfaces } from "./setting-interfaces.ts";

interface PackageManifest {
  readonly name: string;
  readonly exports: Readonly<Record<string, string | { types: string; default: string }>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
}

const FOLDERS = ["bin", "bundle", "gramme-console", "gramme-playground"];
const PACKAGE = /^.*[/\\]node_modules[/\\](@[^/\\]+[/\\])?[^/\\]+/;

/** Chains the compiler's source maps, so that stack traces point to the TypeScript sources. */
const loadSourceMaps: Plugin = {
  name: "with-maps",
  load(id) {
    if (!existsSync(`${id}.map`)) return null;
    return { code: readFileSync(id, "utf8"), map: readFileSync(`${id}.map`, "utf8") };
  },
};

/** Returns the license texts of the third-party packages in a chunk. */
function licensesOf(modules: readonly string[]): string {
  return [...new Set(modules.flatMap((id) => PACKAGE.exec(id)?.[0] ?? []))]
    .map((folder) => `/*!\n${readFileSync(licensePath(folder), "utf8").trim()}\n*/`)
    .join("\n");
}

function licensePath(folder: string): string {
  const name = readdirSync(folder).find((each) => /^license/i.test(each));
  if (name === undefined) throw new Error(`${folder} has no license file, so it cannot be bundled`);
  return join(folder, name);
}

function replace(path: string, content: string | Uint8Array): void {
  if (existsSync(path) && readFileSync(path).equals(Buffer.from(content))) return;
  const written = `dist/.tsbuild/${process.pid}-${basename(path)}`;
  writeFileSync(written, content);
  renameSync(written, path);
}

/** Returns the roots and everything that they import, directly or indirectly. */
function reachable(roots: readonly string[], importsOf: (id: string) => string[]): Set<string> {
  const found = new Set(roots);
  for (const id of found) for (const imported of importsOf(id)) found.add(imported);
  return found;
}

function formatJson(value: unknown): string {
  return `${JSON.stringify(value, undefined, 2)}\n`;
}

async function bundleScript(input: string): Promise<string> {
  const build = await rolldown({ input, platform: "browser", logLevel: "warn" });
  const { output: chunks } = await build.generate({
    minify: true,
    codeSplitting: false,
    postBanner: ({ moduleIds }) => licensesOf(moduleIds),
  });
  await build.close();
  return chunks[0].code;
}

/** Returns the Markdown of each entry, by the name of its alert. */
function readRunbook(): Record<string, string> {
  const page = readFileSync("docs/reference/alerts.md", "utf8").replaceAll("\r", "");
  const entries = page.split(/^#+ /m).filter((section) => section.startsWith("Gramme"));
  return Object.fromEntries(
    entries.map((entry) => [entry.slice(0, entry.indexOf("\n")), entry.replace(/.*/, "").trim()]),
  );
}

/** Returns the files of both web pages by path. Style sheets are joined, shared ones first. */
async function bundlePages(): Promise<Record<string, string>> {
  const sheets = readdirSync("console", { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(".css"))
    .toSorted();
  const shared = sheets.filter((path) => path.startsWith("styles"));
  const playground = sheets.filter((path) => path.startsWith("playground"));
  const views = sheets.filter((path) => !shared.includes(path) && !playground.includes(path));
  const read = (...paths: string[]): string =>
    paths.map((path) => readFileSync(join("console", path), "utf8")).join("\n");
  const charts = "../node_modules/uplot/dist/uPlot.min.css";
  return {
    "gramme-console/index.html": read("index.html"),
    "gramme-console/icon.svg": read("icon.svg"),
    "gramme-console/console.js": await bundleScript("console/main.tsx"),
    "gramme-console/console.css": read(charts, ...shared, ...views),
    "gramme-console/runbook.json": JSON.stringify(readRunbook()),
    "gramme-playground/index.html": read("playground/index.html"),
    "gramme-playground/icon.svg": read("icon.svg"),
    "gramme-playground/playground.js": await bundleScript("console/playground/main.tsx"),
    "gramme-playground/playground.css": read(...shared, ...playground),
  };
}

const manifest = JSON.parse(readFileSync("package.json", "utf8")) as PackageManifest;
/** The source of an entry point has the same path in dist/ as its types have in dist/types/. */
const entryPoints = Object.entries(manifest.exports).flatMap(([subpath, target]) => {
  if (typeof target === "string") return [];
  if (posix.dirname(target.default) !== "./dist/bundle") {
    throw new Error(`package.json: the default of "${subpath}" must be a file in ./dist/bundle`);
  }
  const types = posix.relative("dist/types", target.types);
  const name = posix.relative("dist", target.default).replace(/\.js$/, "");
  return [{ subpath, types, name, source: types.replace(/\.d\.ts$/, ".js") }];
});

/** A key command such as `gramme get`, another program that stores no rows, and a node. */
const PROGRAMS = ["command", "tool", "node"] as const;

let clientModules = new Set<string>();
let simModules = new Set<string>();
/** The modules that `open` loads, by the smallest kind of program that needs them too. */
const nodeModules = new Map<string, (typeof PROGRAMS)[number]>();
const findModuleGroups: Plugin = {
  name: "find-module-groups",
  buildEnd() {
    const importsOf = (id: string): string[] => this.getModuleInfo(id)?.importedIds ?? [];
    clientModules = reachable([resolve("dist/client/index.js")], importsOf);
    simModules = reachable([resolve("dist/app-sim/index.js")], importsOf);
    const tools = [...this.getModuleIds()].filter((id) => {
      const { isEntry, dynamicImporters } = this.getModuleInfo(id)!;
      const isRoot = isEntry || dynamicImporters.some((by) => by.startsWith(resolve("dist/cli")));
      return isRoot && !reachable([id], importsOf).has(resolve("dist/core/storage/row.js"));
    });
    const ofTools = reachable(tools, importsOf);
    const commands = [resolve("dist/cli/main.js"), resolve("dist/cli/kv/key-commands.js")];
    const ofCommands = reachable(commands, importsOf);
    for (const id of reachable([resolve("dist/embedded/open.js")], importsOf)) {
      nodeModules.set(id, ofCommands.has(id) ? "command" : ofTools.has(id) ? "tool" : "node");
    }
  },
};

// One build covers all entry points, so that each class exists once and `instanceof` works.
const bundle = await rolldown({
  input: {
    ...Object.fromEntries(entryPoints.map(({ name, source }) => [name, `dist/${source}`])),
    "bin/gramme": "dist/cli/main.js",
    "bundle/link-filter": "dist/cli/node/link-filter.js",
    "bundle/playground-thread": "dist/cli/dev/playground-thread.js",
  },
  platform: "node",
  // These packages are optional or loaded on demand.
  external: [...Object.keys(manifest.peerDependencies), "yaml", /^@(bufbuild|connectrpc)\//],
  treeshake: { moduleSideEffects: "no-external" },
  // The fake timers of an application's tests must not stop a store.
  transform: {
    inject: Object.fromEntries(
      Object.keys(realTimers).map((name) => [name, [resolve("dist/net/real-timers.js"), name]]),
    ),
  },
  logLevel: "warn",
  checks: { pluginTimings: false },
  // By default, a comment with its path precedes each module.
  experimental: { attachDebugInfo: "none" },
  plugins: [
    loadSourceMaps,
    findModuleGroups,
    // Some bundled packages are CommonJS. See `polyfillRequire` below.
    esmExternalRequirePlugin({ external: [/^node:/, ...builtinModules] }),
  ],
});
const { output } = await bundle.generate({
  dir: "dist",
  chunkFileNames: "bundle/[name].js",
  sourcemap: true,
  // The polyfill uses `import.meta.url`, which is empty in an application's CommonJS bundle.
  polyfillRequire: false,
  keepNames: true,
  comments: { jsdoc: false },
  // Parsing dominates the import time. Public names and line breaks stay for readable errors.
  minify: {
    compress: { target: "es2025", sequences: false, keepNames: { function: true, class: true } },
    mangle: { keepNames: true },
    codegen: { removeWhitespace: false, asciiOnly: true },
  },
  // Automatic splitting would spread the client over more than 40 files. Its part of the core and
  // its API are separate chunks, because `gramme/sim` must not import Node.js modules.
  codeSplitting: {
    groups: [
      {
        name: "client-core",
        priority: 2,
        test: (id) => clientModules.has(id) && id.startsWith(resolve("dist/core")),
      },
      {
        name: "client-api",
        priority: 1,
        test: (id) => clientModules.has(id) && simModules.has(id),
      },
      { name: "client-remote", test: (id) => clientModules.has(id) },
      // It would spread a node over more than 100 files. Each group imports only earlier ones.
      ...PROGRAMS.flatMap((program) =>
        Object.entries({ core: "dist/core", server: "." }).map(([layer, folder]) => ({
          name: `${program}-${layer}`,
          test: (id: string) => nodeModules.get(id) === program && id.startsWith(resolve(folder)),
        })),
      ),
    ],
  },
  postBanner: ({ moduleIds }) => licensesOf(moduleIds),
});
await bundle.close();

for (const folder of FOLDERS) mkdirSync(join("dist", folder), { recursive: true });
for (const file of output) {
  replace(join("dist", file.fileName), file.type === "chunk" ? file.code : file.source);
}
const generated = new Set(output.map(({ fileName }) => fileName));
for (const [path, content] of Object.entries(await bundlePages())) {
  replace(join("dist", path), content);
  generated.add(path);
}
for (const folder of FOLDERS) {
  for (const name of readdirSync(join("dist", folder))) {
    if (!generated.has(`${folder}/${name}`)) rmSync(join("dist", folder, name), { force: true });
  }
}
// npm sets this bit when it links the command, but a rebuilt file loses it.
chmodSync("dist/bin/gramme.js", 0o755);
replace("dist/gramme.schema.json", formatJson(settingsJsonSchema()));

const declarations = pruneDeclarations(
  entryPoints.map(({ types }) => types),
  (path) => withSettingInterfaces(readFileSync(join("dist", path), "utf8")),
);
for (const [path, content] of declarations) {
  mkdirSync(dirname(join("dist/types", path)), { recursive: true });
  replace(join("dist/types", path), content);
}
const shipped = ["/gramme.schema.json", "/bin/gramme.js", "/bundle/*.js", "/gramme-*/*"];
shipped.push(...[...declarations.keys()].map((path) => `/types/${path}`));
replace("dist/.npmignore", ["*", "!*/", ...shipped.map((path) => `!${path}`), ""].join("\n"));

// Node.js resolves "gramme" and "#src/" with the nearest package.json. A test that imports both
// must get the same classes from them, so programs in dist/ do not use the bundle.
replace(
  "dist/package.json",
  formatJson({
    name: manifest.name,
    type: "module",
    sideEffects: false,
    exports: Object.fromEntries(entryPoints.map(({ subpath, source }) => [subpath, `./${source}`])),
    imports: { "#src/*.ts": "./*.js" },
  }),
);
