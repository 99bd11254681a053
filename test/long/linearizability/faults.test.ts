/**
 * A short version of `npm run test:linearizability`, with real processes and default settings.
 * Calls may fail or be slow, so the test can share a busy machine. It cannot pass with an empty
 * history: every client must make progress after every fault, and Porcupine must reject a control.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { goProgram } from "../../support/programs.ts";
import { runSchedule } from "./run-schedule.ts";

const NODES = 3;

test("linearizability: each node is killed, paused and restarted", goProgram(), async (t) => {
  const { problems, text } = await runSchedule("mixed", NODES, NODES);
  assert.deepEqual(problems, [], text);
  t.diagnostic(text);
});
