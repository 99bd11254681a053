/**
 * Puts the compiled command line into a few files: `dist/bin/gramme.js` and what its verbs load.
 *
 * A node is made of hundreds of modules, and to find and read each took longer than to run them.
 * The library stays as it was compiled: whoever embeds it has a bundler, or starts once.
 *
 * Every script of package.json builds first, also while nodes and tests run from this folder: a
 * file is replaced in one step, and one that would be the same is left alone.
 *
 * Beside them it writes `dist/gramme.schema.json`, by which editors know the settings of a node.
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
import { settingsSchema } from "#src/server/config/schema/settings-schema.ts";

const FOLDER = "dist/bin";
const PACKAGE = /^.*[/\\]node_modules[/\\](@[^/\\]+[/\\])?[^/\\]+/;

/** So that a stack names the lines that somebody wrote, not what the compiler made of them. */
const loadSourceMaps: Plugin = {
  name: "with-maps",
  load(id) {
    if (!existsSync(`${id}.map`)) return null;
    return { code: readFileSync(id, "utf8"), map: readFileSync(`${id}.map`, "utf8") };
  },
};

/** Code of others is copied with its licence only. */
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
  // What few load, or what is installed beside us only for some.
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
// Npm does this when it links the command, and not again for a file that was made anew.
chmodSync(join(FOLDER, "gramme.js"), 0o755);
replace("dist/gramme.schema.json", `${JSON.stringify(settingsSchema(), undefined, 2)}\n`);
