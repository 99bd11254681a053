/** What a shell is offered, asked as the scripts for it ask. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { gramme } from "../support/cli.ts";

async function offered(...args: readonly string[]): Promise<readonly string[]> {
  const { stdout } = await gramme(["completion", "words", "--", ...args]);
  return stdout.split("\n").flatMap((line) => line.split("\t")[0] || []);
}

test("completion: verbs, orders, flags and choices", async () => {
  assert.deepEqual(await offered("lay"), ["layout"]);
  assert.deepEqual(await offered("hints", "d"), ["deliver", "drop"]);
  assert.deepEqual(await offered("sim", "--plan"), ["--planted"]);
  assert.deepEqual(await offered("layout", "plan", "--placement", "x"), ["xor"]);
  assert.deepEqual(await offered("put", "gre"), []);
});

test("completion: the script for bash is one", async () => {
  const { stdout } = await gramme(["completion", "bash"]);
  execFileSync("bash", ["-n"], { input: stdout });
});
