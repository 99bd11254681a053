/** Tests completion candidates, requested in the same way as by the shell scripts. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { gramme } from "../../support/clusters/cli.ts";

async function offered(...args: readonly string[]): Promise<readonly string[]> {
  const { stdout } = await gramme(["completion", "words", "--", ...args]);
  return stdout.split("\n").flatMap((line) => line.split("\t")[0] || []);
}

test("completion: commands, subcommands, flags and choices", async () => {
  assert.deepEqual(await offered("lay"), ["layout"]);
  assert.deepEqual(await offered("hints", "d"), ["deliver", "drop"]);
  assert.deepEqual(await offered("layout", "apply", "--ep"), ["--epoch"]);
  assert.deepEqual(await offered("layout", "plan", "--ep"), []);
  assert.deepEqual(await offered("layout", "--js"), ["--json"], "the default subcommand's flags");
  assert.deepEqual(await offered("completion", ""), ["bash", "zsh", "fish"]);
  assert.deepEqual(await offered("layout", "plan", "--placement", "x"), ["xor"]);
  assert.deepEqual(await offered("put", "gre"), []);
});

test("completion: the bash script is syntactically valid", async () => {
  const { stdout } = await gramme(["completion", "bash"]);
  execFileSync("bash", ["-n"], { input: stdout });
});
