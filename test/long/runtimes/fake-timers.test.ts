/** Runs an in-memory store under the fake timers of Vitest and `node:test`, with their defaults. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { createProject } from "./project.ts";

const GUIDE = "test-an-application.md";

/** Returns the output of Node.js, followed by its error if it has failed. */
function run(cwd: string, ...args: readonly string[]): Promise<string> {
  // The variable NODE_TEST_CONTEXT would make the program report to the runner of this test.
  const env = {
    ...process.env,
    NODE_TEST_CONTEXT: undefined,
    FORCE_COLOR: undefined,
    NO_COLOR: "1",
  };
  return new Promise((resolve) => {
    execFile(process.execPath, args, { cwd, env, timeout: 60_000 }, (error, stdout) =>
      resolve(error === null ? stdout : `${stdout}\nfailed: ${error.message}`),
    );
  });
}

test("fake timers: the store and the guide's example pass in Vitest", async (t) => {
  // On a busy machine, loading the node's code can take longer than the default timeout.
  const vitest = ["node_modules/vitest/vitest.mjs", "run", "--testTimeout=30000"];
  const output = await run(createProject(t, GUIDE), ...vitest, "with-vitest", "reminders");
  assert.match(output, /Tests +5 passed \(5\)/);
  assert.doesNotMatch(output, /failed: /);
});

test("fake timers: the store and the guide's example pass in node:test", async (t) => {
  const files = ["with-node-test.mjs", "sessions.test.mjs"];
  const output = await run(createProject(t, GUIDE), "--test", "--test-reporter=tap", ...files);
  assert.match(output, /^# pass 5$/m);
  assert.doesNotMatch(output, /failed: /);
});

test("fake timers: open fails with a remedy if they have preceded the import", async (t) => {
  const program = `require("node:test").mock.timers.enable();
    require("gramme").open({ memory: true }).catch(({ message }) => console.log(message));`;
  const output = await run(createProject(t, GUIDE), "--eval", program);
  assert.match(
    output,
    /^OPEN_FAILED: gramme was imported under fake timers\. Import gramme before/,
  );
});
