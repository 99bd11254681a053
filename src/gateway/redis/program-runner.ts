/** Runs the scripts and `MULTI` blocks that gateways send to this node as their coordinator. */
import { failed } from "../../core/protocol/outcomes.ts";
import { createShare, nextSlice } from "../../net/time-slice.ts";
import type { ProgramRunner } from "../../server/runtime/program-runner.ts";
import { COMMANDS } from "./commands/groups.ts";
import { decodePrograms, encodeResults } from "./session/program.ts";
import { runPrograms } from "./session/program-session.ts";
import { runTask } from "./tasks/task.ts";
import { TOO_SLOW } from "./tasks/time-limit.ts";

export const runEncodedPrograms: ProgramRunner = async (bytes, store) => {
  const batch = await runTask(decodePrograms(bytes));
  if (batch === undefined) return failed("INVALID_REQUEST", "the transaction cannot be decoded");
  // A batch is charged to its first caller.
  const share = createShare(batch.programs[0]?.token);
  if (!share.tryStart()) await nextSlice(share);
  const ended = await runPrograms(COMMANDS, batch, store);
  if ("kind" in ended) return ended;
  const result = await runTask(encodeResults(ended));
  const hasTimedOut =
    ended.status === "needs-time" ||
    (ended.status === "aborted" && ended.error.startsWith(TOO_SLOW));
  if (result.length <= store.valueBytesMax) {
    return { result, commits: ended.status === "done", hasTimedOut };
  }
  const detail =
    `the replies and messages of the transaction have ${result.length} bytes, but ` +
    `request.valueBytesMax is ${store.valueBytesMax}; nothing was written, so do less at a time`;
  return failed("VALUE_TOO_LARGE", detail);
};
