/**
 * Packs the repository, installs the tarball into an empty project, and uses it from every
 * supported runtime. The programs are in fixtures/.
 *
 * The test downloads its runtimes and linters from the npm registry. They are too large to be
 * development dependencies.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { after, before, describe, test } from "node:test";
import { eventually } from "../../support/eventually.ts";
import { freeBasePort } from "../../support/ports.ts";

const { platform, arch } = process;
/** The packages `node`, `bun` and `deno` need install scripts, but their binary packages do not. */
const NODE_PACKAGE = platform === "darwin" && arch === "arm64" ? "node-bin" : "node";
const TOOLS = {
  "node-oldest": `npm:${NODE_PACKAGE}-${platform}-${arch}@20.19.0`,
  "node-newest": `npm:${NODE_PACKAGE}-${platform}-${arch}@24.9.0`,
  "bun-binary": `npm:@oven/bun-${platform}-${arch === "arm64" ? "aarch64" : arch}@1.5.0`,
  "deno-binary": `npm:@deno/${platform}-${arch}${platform === "linux" ? "-glibc" : ""}@2.9.6`,
  "@arethetypeswrong/cli": "0.18.5",
  esbuild: "0.28.2",
  publint: "0.3.25",
};
const INSTALL = ["install", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"];
const TARBALL_BYTES_MAX = 2_000_000;
const COMMAND_TIMEOUT_MS = 280_000;
/** A program that leaves a socket or a timer open does not exit, and fails after this time. */
const PROGRAM_TIMEOUT_MS = 60_000;

const manifest = JSON.parse(readFileSync("package.json", "utf8")) as {
  readonly version: string;
  readonly exports: Readonly<Record<string, unknown>>;
};
const entryPoints = Object.keys(manifest.exports)
  .filter((subpath) => subpath !== "./package.json")
  .map((subpath) => `gramme${subpath.slice(1)}`);

const root = mkdtempSync(join(tmpdir(), "gramme-package-"));
const project = join(root, "project");
const tarball = join(root, `gramme-${manifest.version}.tgz`);
const tool = (path: string): string => join(root, "tools/node_modules", path);
const oldestNode = tool("node-oldest/bin/node");
const newestNode = tool("node-newest/bin/node");

describe("the npm package", () => {
  before(async () => {
    // Both must end before `after` removes their folders.
    for (const result of await Promise.allSettled([installTools(), installPackage()])) {
      if (result.status === "rejected") throw result.reason;
    }
  });
  after(() => rmSync(root, { recursive: true, force: true }));

  test("package: the tarball is under 2 MB and has no tests, sources or source maps", async () => {
    assert.ok(statSync(tarball).size < TARBALL_BYTES_MAX, `${statSync(tarball).size} bytes`);
    const expected = [
      /^(LICENSE|README\.md|package\.json|gramme\.example\.yaml|proto\/.*\.proto)$/,
      /^dist\/(gramme\.schema\.json|bin\/gramme\.js|bundle\/[^/]+\.js)$/,
      /^dist\/gramme-(console|playground)\/[^/]+\.(html|js|css|svg|json)$/,
      /^dist\/types\/(?!test\/|bench\/|examples\/|scripts\/).*(?<!\.test|\.fixture)\.d\.ts$/,
    ];
    const listing = await run("tar", ["-tzf", tarball]);
    const paths = listing
      .trim()
      .replaceAll(/^package\//gm, "")
      .split("\n");
    const others = paths.filter((path) => !expected.some((pattern) => pattern.test(path)));
    assert.deepEqual(others, []);
    for (const path of ["LICENSE", "dist/gramme.schema.json", "proto/gramme/v1/kv.proto"]) {
      assert.ok(paths.includes(path), path);
    }
  });

  test("package: publint and Are the Types Wrong report no problems", async () => {
    await run(tool(".bin/publint"), ["run", tarball, "--strict"]);
    await run(tool(".bin/attw"), [tarball, "--no-definitely-typed"], { cwd: "." });
  });

  test("package: the types of every entry point compile without skipLibCheck", async () => {
    const lines = entryPoints.map((name, index) => `export * as entry${index} from "${name}";\n`);
    for (const name of ["types.mts", "types.cts"]) {
      writeFileSync(join(project, name), lines.join(""));
    }
    const flags = "--noEmit --strict --module nodenext --target es2023 --types node".split(" ");
    const typeRoots = ["--typeRoots", resolve("node_modules/@types")];
    await run(resolve("node_modules/.bin/tsc"), [...flags, ...typeRoots, "types.mts", "types.cts"]);
  });

  test("package: every entry point has the same exports as its source", async () => {
    for (const name of entryPoints) {
      const program = `console.log(Object.keys(require("${name}")).sort().join())`;
      const names = Object.keys((await import(name)) as object).toSorted();
      const shipped = (await run(oldestNode, ["--eval", program])).trim().split(",");
      // `require` adds this marker to a module that has a default export.
      assert.deepEqual(
        shipped.filter((each) => each !== "__esModule"),
        names,
      );
    }
  });

  test("package: the first program of the README runs on the oldest Node.js", async () => {
    const [, language, source] = /^```(.*)\n([^]*?)^```/m.exec(readFileSync("README.md", "utf8"))!;
    assert.equal(language, "js");
    assert.ok(readFileSync("README.md", "utf8").includes(basename(tarball)));
    writeFileSync(join(project, "readme.mjs"), source!);
    const output = source!.match(/(?<=^console\.log\(.*\); \/\/ ).*/gm)!;
    assert.equal(await run(oldestNode, ["readme.mjs"]), `${output.join("\n")}\n`);
  });

  test("package: the command starts a node with gRPC, and runs simulator workers", async () => {
    const gramme = join(project, "node_modules/.bin/gramme");
    assert.equal((await run(gramme, ["--version"])).trim(), manifest.version);

    const port = await freeBasePort(2);
    const flags = ["--listen", `127.0.0.1:${port}`, "--grpc", `127.0.0.1:${port + 1}`];
    writeFileSync(join(project, "gramme.yaml"), "id: n1\n");
    const stop = new AbortController();
    const node = run(gramme, ["start", "--config", "gramme.yaml", ...flags], { stop: stop.signal });
    const client = ["--node", `127.0.0.1:${port}`];
    try {
      const put = eventually("put", () => run(gramme, ["put", "greeting", "hello", ...client]));
      await Promise.race([node, put]);
      assert.equal((await run(gramme, ["get", "greeting", ...client])).trim(), "hello");
    } finally {
      stop.abort();
      await node;
    }
  });

  for (const [name, program, args] of [
    ["Node.js 20", oldestNode, ["main.mjs"]],
    ["Node.js 24", newestNode, ["main.mjs"]],
    ["Node.js 20 from CommonJS", oldestNode, ["main.cjs"]],
    ["Node.js 24 from CommonJS", newestNode, ["main.cjs"]],
    ["Bun", tool("bun-binary/bin/bun"), ["--no-install", "main.mjs"]],
    ["Deno", tool("deno-binary/deno"), ["run", "--allow-all", "main.mjs"]],
  ] as const) {
    test(`package: it runs on ${name}`, () => exercise(program, args, project));
  }

  for (const [format, file] of [
    ["esm", "main.mjs"],
    ["cjs", "main.cjs"],
  ] as const) {
    test(`package: it runs after esbuild has bundled it as ${format}`, async () => {
      // This folder has no package.json and no node_modules.
      const folder = join(root, format);
      const flags = ["--bundle", "--platform=node", `--format=${format}`, "--log-level=warning"];
      const outfile = `--outfile=${join(folder, file)}`;
      assert.equal(await run(tool(".bin/esbuild"), [file, ...flags, outfile]), "");
      await exercise(oldestNode, [file], folder);
    });
  }
});

async function installTools(): Promise<void> {
  const cwd = join(root, "tools");
  mkdirSync(cwd);
  writeFileSync(join(cwd, "package.json"), JSON.stringify({ dependencies: TOOLS }));
  await run("npm", INSTALL, { cwd });
}

async function installPackage(): Promise<void> {
  // A fresh clone has no dist/, so `npm pack` must run the build.
  const output = await run("npm", ["pack", "--pack-destination", root], { cwd: "." });
  assert.match(output, /^> npm run build/m, "npm skipped prepack; is ignore-scripts set?");

  cpSync("test/long/package/fixtures", project, { recursive: true });
  writeFileSync(join(project, "package.json"), "{}");
  await run("npm", [...INSTALL, tarball]);
}

/** Runs fixtures/exercise.cjs twice. The second process must find the data of the first. */
async function exercise(program: string, args: readonly string[], cwd: string): Promise<void> {
  const dataDir = join(mkdtempSync(join(root, "data-")), "data");
  const port = String(await freeBasePort(3));
  for (const visits of [1, 2]) {
    const options = { cwd, timeout: PROGRAM_TIMEOUT_MS };
    const output = await run(program, [...args, dataDir, port], options);
    // An application's bundle does not contain the Lua interpreter.
    const script = cwd === project ? `+${visits}e-99` : "npm install wasmoon";
    assert.equal(output, `visits: ${visits}\nscript: ${script}\nclosed\n`);
  }
}

/** Returns the standard output, followed by the standard error. `stop` sends SIGTERM. */
function run(
  program: string,
  args: readonly string[],
  options: { readonly cwd?: string; readonly timeout?: number; readonly stop?: AbortSignal } = {},
): Promise<string> {
  const { cwd = project, timeout = COMMAND_TIMEOUT_MS, stop } = options;
  // `npm test` exports the location of this repository to its child processes.
  const inherited = Object.entries(process.env).filter(
    ([name]) => !/^(?:GRAMME_|NODE_TEST|FORCE_COLOR|npm_config_local_prefix)/i.test(name),
  );
  const env = { ...Object.fromEntries(inherited), NO_COLOR: "1", DENO_DIR: join(root, "deno") };
  return new Promise((succeed, fail) => {
    const settings = { cwd, env, timeout, killSignal: "SIGKILL" } as const;
    const child = execFile(program, args, settings, (error, stdout, stderr) => {
      if (error === null) succeed(stdout + stderr);
      else fail(new Error(`${error.message}\n${stdout}`, { cause: error }));
    });
    stop?.addEventListener("abort", () => child.kill("SIGTERM"));
  });
}
