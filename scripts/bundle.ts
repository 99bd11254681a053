/**
 * Bundles the compiled CLI into `dist/bin/gramme.js` and a few chunks, and writes the JSON Schema
 * of the configuration file to `dist/gramme.schema.json`.
 *
 * A node consists of hundreds of modules, and loading them one by one dominates its startup time.
 * The library is not bundled.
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
import { basename, join } from "node:path";
import { type Plugin, rolldown } from "rolldown";
import { settingsJsonSchema } from "#src/server/config/json-schema.ts";

const FOLDER = "dist/bin";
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

const bundle = await rolldown({
  input: { gramme: "dist/cli/main.js", "sim-worker": "dist/cli/sim/sim-worker.js" },
  platform: "node",
  // These packages are optional or loaded on demand.
  external: ["lmdb", "classic-level", "pino", /^@(bufbuild|connectrpc|opentelemetry)\//],
  logLevel: "warn",
  checks: { pluginTimings: false },
  plugins: [loadSourceMaps],
});
const { output } = await bundle.generate({
  dir: FOLDER,
  sourcemap: true,
  keepNames: true,
  chunkFileNames: "[name].js",
  banner: ({ moduleIds }) => licensesOf(moduleIds),
});
await bundle.close();
mkdirSync(FOLDER, { recursive: true });
for (const file of output) {
  replace(join(FOLDER, file.fileName), file.type === "chunk" ? file.code : file.source);
}
const made = new Set(output.map(({ fileName }) => fileName));
for (const name of readdirSync(FOLDER)) {
  if (!made.has(name)) rmSync(join(FOLDER, name), { force: true });
}
// npm sets this bit when it links the command, but a rebuilt file loses it.
chmodSync(join(FOLDER, "gramme.js"), 0o755);
replace("dist/gramme.schema.json", `${JSON.stringify(settingsJsonSchema(), undefined, 2)}\n`);
