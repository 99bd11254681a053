/** Injected bugs that show only in runs with long faults, which use the real client library. */
import { Connection } from "#src/client/remote/connection.ts";
import { RequestTable } from "#src/client/remote/request-table.ts";
import { SilenceDetector } from "#src/client/remote/silence-detector.ts";
import { withCallId } from "#src/core/protocol/requests.ts";
import { withCommands, withLinearizable } from "../runner/command-run.ts";
import { withLongFaults } from "../runner/long-fault-run.ts";
import type { OutageKind } from "../runner/nemesis.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo, undoAll } from "./patch.ts";

function silentNodeKept(): Undo {
  return undoAll([
    patchMethod(SilenceDetector.prototype, "onSent", () => () => {}),
    patchMethod(Connection.prototype, "suspect", () => () => {}),
  ]);
}

function resendChangesCallId(): Undo {
  return patchMethod(
    RequestTable.prototype,
    "prepareResend",
    (original) =>
      function (this: RequestTable<unknown>, pending) {
        original.call(this, pending);
        const { request } = pending;
        if (request.call === undefined) return;
        pending.request = withCallId(request, { ...request.call, nonce: request.call.nonce + 1 });
      },
  );
}

/** Three members change, and then one of them fails once. */
function oneFault(base: RunOptions, kind: OutageKind): RunOptions {
  const run = withCommands(withLongFaults(withLinearizable(base)), {
    thinkMsMean: 300,
    commandsPerGroup: 4,
  });
  const outages = { ...run.nemesis.outages!, kinds: [kind], recoveryMs: 1_500, changeRate: 1 };
  return {
    ...run,
    simulation: { ...run.simulation, members: 3, nodes: 4, partitions: 64 },
    nemesis: { ...run.nemesis, outages },
    safetyMs: 22_000,
  };
}

export const LONG_FAULT_BUGS: ReadonlyMap<string, InjectedBug> = new Map([
  [
    "silent-node-kept",
    {
      description: "the client library keeps sending to a node that does not respond",
      checker: "served-calls",
      apply: silentNodeKept,
      provoke: (base) => oneFault(base, "pause"),
    },
  ],
  [
    "resend-changes-call-id",
    {
      description: "the client library resends a write under another call ID",
      checker: "serializability",
      apply: resendChangesCallId,
      provoke: (base) => oneFault(base, "lag"),
    },
  ],
]);
