/**
 * Runs the tarball in Next.js and Vite, without configuration files. The applications are in
 * fixtures/, and the frameworks come from the npm registry.
 *
 * Each application counts visits at /add and shows the count at /. The count must survive a hot
 * reload, a build and a restart.
 */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { eventually } from "../../support/eventually.ts";
import { freeBasePort } from "../../support/ports.ts";

const PACKAGES = ["next@16.5.3", "react@19.3.1", "react-dom@19.3.1", "vite@8.4.6"];
const NEXT = "../node_modules/next/dist/bin/next";
const VITE = "../node_modules/vite/bin/vite.js";
const COMPILE_TIMEOUT_MS = 180_000;

const FRAMEWORKS = [
  {
    name: "next",
    build: [NEXT, "build"],
    serve: (mode: string) => [NEXT, mode, "--hostname", "127.0.0.1", "--port"],
  },
  {
    name: "vite",
    build: [VITE, "build", "--ssr", "render.js"],
    serve: (mode: string) => ["server.js", mode],
  },
];

const root = mkdtempSync(join(tmpdir(), "gramme-frameworks-"));
// `npm test` exports the location of this repository to its child processes.
const inherited = Object.entries(process.env).filter(
  ([name]) => !/^(?:GRAMME_|NODE_(?:TEST|OPTIONS)|FORCE_COLOR|npm_config_local_prefix)/i.test(name),
);
const env = { ...Object.fromEntries(inherited), NO_COLOR: "1", NEXT_TELEMETRY_DISABLED: "1" };

describe("the npm package in frameworks", () => {
  before(async () => {
    const packed = await run("npm", ["pack", "--ignore-scripts", "--pack-destination", root], ".");
    const tarball = join(root, /gramme-\S+\.tgz/.exec(packed)![0]);
    writeFileSync(join(root, "package.json"), JSON.stringify({ type: "module" }));
    const flags = ["--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"];
    await run("npm", ["install", ...flags, tarball, ...PACKAGES], root);
  });
  after(() => rmSync(root, { recursive: true, force: true, maxRetries: 5 }));

  for (const { name, build, serve } of FRAMEWORKS) {
    test(`frameworks: ${name} keeps one store through an edit, a build and a start`, async () => {
      const cwd = join(root, name);
      cpSync(`test/nightly/package/fixtures/${name}`, cwd, { recursive: true });
      await withServer(serve("dev"), cwd, async (get) => {
        assert.equal(await get("/add"), "original: 1 visits");
        assert.match(await get("/"), /original: 1 visits/);
        const module = join(cwd, "db.js");
        writeFileSync(module, readFileSync(module, "utf8").replace("original", "edited"));
        const isReloaded = async (): Promise<void> => assert.match(await get("/"), /edited: 1 /);
        await eventually("the hot reload", isReloaded, COMPILE_TIMEOUT_MS, 500);
        assert.match(await get("/add"), /: 2 visits/);
      });
      // A warning about the package would name one of its files.
      assert.doesNotMatch(await run(process.execPath, build, cwd), /node_modules\/gramme/);
      await withServer(serve("start"), cwd, async (get) => {
        assert.equal(await get("/add"), "edited: 3 visits");
        assert.match(await get("/"), /edited: 3 visits/);
      });
    });
  }
});

async function run(program: string, args: readonly string[], cwd: string): Promise<string> {
  const { stdout, stderr } = await promisify(execFile)(program, args, { cwd, env });
  return stdout + stderr;
}

/** Runs a server in a process group of its own. Its last argument is a free port. */
async function withServer(
  args: readonly string[],
  cwd: string,
  use: (get: (path: string) => Promise<string>) => Promise<void>,
): Promise<void> {
  const port = await freeBasePort(1);
  const server = spawn(process.execPath, [...args, `${port}`], { cwd, env, detached: true });
  const closed = once(server, "close");
  let output = "";
  for (const stream of [server.stdout, server.stderr]) {
    stream.setEncoding("utf8").on("data", (text: string) => (output += text));
  }
  const get = async (path: string): Promise<string> => {
    // An idle connection can time out while the server compiles.
    const headers = { connection: "close" };
    return (await fetch(`http://127.0.0.1:${port}${path}`, { headers })).text();
  };
  try {
    await eventually("the first response", () => get("/"), COMPILE_TIMEOUT_MS);
    await use(get);
  } catch (cause) {
    throw new Error(`${args.join(" ")} failed. It printed:\n${output}`, { cause });
  } finally {
    if (server.exitCode === null) process.kill(-server.pid!, "SIGKILL");
    await closed;
  }
}
