/** Installs the tarball into an empty project, and uses it from Node.js. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { describe, test } from "node:test";
import { eventually } from "../../support/eventually.ts";
import { freeBasePort } from "../../support/ports.ts";
import { INJECTED_BUGS } from "../../support/simulator/bugs/index.ts";
import { BaseChecker } from "../../support/simulator/checks/base-checker.ts";
import {
  exercise,
  installForSuite,
  manifest,
  oldestNode,
  project,
  run,
  tarball,
} from "./installation.ts";

const TARBALL_BYTES_MAX = 2_000_000;
const entryPoints = Object.keys(manifest.exports)
  .filter((subpath) => subpath !== "./package.json")
  .map((subpath) => `gramme${subpath.slice(1)}`);

describe("the npm package", () => {
  installForSuite({});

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

  test("package: the tarball has no injected bugs and no checkers", () => {
    // The bundler keeps strings and the names of classes.
    const texts = [BaseChecker.name, ...[...INJECTED_BUGS.values()].map((bug) => bug.description)];
    const folder = join(project, "node_modules/gramme/dist");
    const code = readdirSync(folder, { recursive: true, encoding: "utf8" })
      .filter((path) => /\.[jt]s$/.test(path))
      .map((path) => readFileSync(join(folder, path), "utf8"))
      .join("\n");
    assert.ok(code.includes("SimulatedHost"), "the search finds a class that is shipped");
    assert.deepEqual(
      texts.filter((text) => code.includes(text)),
      [],
    );
  });

  test("package: S3 without keys names the optional package for roles", async () => {
    const args = ["AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY=", "node_modules/.bin/gramme"];
    const verify = run("env", [...args, "verify", "s3://backups"]);
    await assert.rejects(verify, /npm install @aws-sdk\/credential-provider-node/);
  });

  test("package: the types of every entry point compile without skipLibCheck", async () => {
    const lines = entryPoints.map((name, index) => `export * as entry${index} from "${name}";\n`);
    for (const name of ["types.mts", "types.cts"]) {
      writeFileSync(join(project, name), lines.join(""));
    }
    const flags = "--noEmit --strict --module nodenext --target es2025 --types node".split(" ");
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
    const [, source] = /^```ts\n([^]*?)^```/m.exec(readFileSync("README.md", "utf8"))!;
    assert.ok(readFileSync("README.md", "utf8").includes(basename(tarball)));
    writeFileSync(join(project, "readme.mts"), source!);
    const output = source!.match(/(?<=^console\.log\(.*\); \/\/ ).*/gm)!;
    assert.equal(await run(oldestNode, ["readme.mts"]), `${output.join("\n")}\n`);
  });

  test("package: the command starts a node with gRPC", async () => {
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
    ["the oldest Node.js", oldestNode, ["main.mjs"]],
    ["this Node.js", process.execPath, ["main.mjs"]],
    ["the oldest Node.js from CommonJS", oldestNode, ["main.cjs"]],
    ["this Node.js from CommonJS", process.execPath, ["main.cjs"]],
  ] as const) {
    test(`package: it runs on ${name}`, () => exercise(program, args, project));
  }
});
