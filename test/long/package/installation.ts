/** Installs the tarball and the tools that are too large to be development dependencies. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before } from "node:test";
import { freeBasePort } from "../../support/ports.ts";

/** The packages `node`, `bun` and `deno` need install scripts, but their binary packages do not. */
const NODE_PACKAGE =
  process.platform === "darwin" && process.arch === "arm64" ? "node-bin" : "node";
const TOOLS = {
  "node-oldest": `npm:${NODE_PACKAGE}-${process.platform}-${process.arch}@26.0.0`,
};
const INSTALL = ["install", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"];
const COMMAND_TIMEOUT_MS = 280_000;
/** A program that leaves a socket or a timer open does not exit, and fails after this time. */
const PROGRAM_TIMEOUT_MS = 60_000;

export const manifest = JSON.parse(readFileSync("package.json", "utf8")) as {
  readonly version: string;
  readonly exports: Readonly<Record<string, unknown>>;
};

export const root: string = mkdtempSync(join(tmpdir(), "gramme-package-"));
export const project: string = join(root, "project");
export const tarball: string = join(root, `gramme-${manifest.version}.tgz`);
export const tool = (path: string): string => join(root, "tools/node_modules", path);
export const oldestNode: string = tool("node-oldest/bin/node");

/** Installs the tarball, the oldest Node.js and these further packages before the tests. */
export function installForSuite(tools: Readonly<Record<string, string>>): void {
  before(async () => {
    // Both must end before `after` removes their folders.
    for (const result of await Promise.allSettled([installTools(tools), installPackage()])) {
      if (result.status === "rejected") throw result.reason;
    }
  });
  after(() => rmSync(root, { recursive: true, force: true }));
}

async function installTools(tools: object): Promise<void> {
  const cwd = join(root, "tools");
  mkdirSync(cwd);
  writeFileSync(
    join(cwd, "package.json"),
    JSON.stringify({ dependencies: { ...TOOLS, ...tools } }),
  );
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
export async function exercise(
  program: string,
  args: readonly string[],
  cwd: string,
): Promise<void> {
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
export function run(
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
