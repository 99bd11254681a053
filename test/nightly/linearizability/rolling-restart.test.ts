/** A short version of `npm run test:linearizability`, with real processes and default settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { goProgram } from "../../support/programs.ts";
import { runSchedule } from "../../long/linearizability/run-schedule.ts";

/**
 * A busy machine can stall a node for the default timeout of a second, so only the full run counts
 * calls that fail during such a stall. Porcupine still checks them. Only the available bucket of
 * the TypeScript clients has this excuse, because its writes are not resent.
 */
const STALL_US = 900_000;

test("linearizability: rolling restarts change no reply", goProgram(), async (t) => {
  const { calls, problems, failures, text } = await runSchedule("restart", 3, 4);
  assert.deepEqual(problems, [], text);
  const stalls = calls.filter(({ startUs, endUs }) => endUs - startUs >= STALL_US);
  const unexplained = failures.filter(({ key, startUs, endUs }) => {
    if (!key.startsWith("api")) return true;
    return !stalls.some((stall) => stall.startUs <= endUs && startUs <= stall.endUs);
  });
  assert.deepEqual(unexplained, [], text);
  t.diagnostic(text);
});
