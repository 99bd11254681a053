/** Lints the tarball, and runs it on Bun, on Deno and in a bundle. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { describe, test } from "node:test";
import {
  exercise,
  installForSuite,
  oldestNode,
  project,
  root,
  run,
  tarball,
  tool,
} from "../../long/package/installation.ts";

describe("the npm package with other tools", () => {
  const { platform, arch } = process;
  installForSuite({
    "bun-binary": `npm:@oven/bun-${platform}-${arch === "arm64" ? "aarch64" : arch}@1.5.0`,
    "deno-binary": `npm:@deno/${platform}-${arch}${platform === "linux" ? "-glibc" : ""}@2.9.10`,
    "@arethetypeswrong/cli": "0.18.6",
    esbuild: "0.28.2",
    publint: "0.3.25",
  });

  test("package: publint and Are the Types Wrong report no problems", async () => {
    await run(tool(".bin/publint"), ["run", tarball, "--strict"]);
    await run(tool(".bin/attw"), [tarball, "--no-definitely-typed"], { cwd: "." });
  });

  for (const [name, program, args] of [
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
