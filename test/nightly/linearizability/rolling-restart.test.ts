/** A short version of `npm run test:linearizability`, with real processes and default settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { goProgram } from "../../support/programs.ts";
import { runSchedule } from "../../long/linearizability/run-schedule.ts";

test("linearizability: rolling restarts change no reply", goProgram(), async (t) => {
  const { problems, failures, text } = await runSchedule("restart", 3, 4);
  assert.deepEqual(problems, [], text);
  assert.deepEqual(failures, [], text);
  t.diagnostic(text);
});
