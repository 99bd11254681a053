/** `gramme safe-to-stop`: checks whether the cluster can do without one node right now. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { nodeName } from "../../core/model/node-id.ts";
import { queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { checkSafeToStop, type StopVerdict } from "../../core/node/reports/safe-to-stop.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import {
  addExamples,
  type AdminFlags,
  adminFlags,
  durationOption,
  WAIT_RANGE,
} from "../shared/flags.ts";
import { print, printJson } from "../shared/output.ts";

interface SafeToStopFlags extends AdminFlags {
  readonly wait?: number;
}

const POLL_INTERVAL_MS = 250;

const EXTRA_HELP = `
A node is safe to stop if all its partitions and the layout voters keep their quorums without it,
no replica is being refilled from it, and no layout change is in progress. A replica that is full,
damaged or cut off does not count, and neither does one whose disk is stalled.

Exit codes: 0 safe, 2 usage error or unknown node, 3 not safe or the cluster is unreachable.`;

export function defineSafeToStop(command: Command): void {
  adminFlags(command)
    .argument("<id>", "the node to stop")
    .addOption(durationOption("--wait", "wait up to this long for it to become safe", WAIT_RANGE))
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme safe-to-stop n1", ""],
    ["gramme safe-to-stop n1 --wait 10min", "wait for up to ten minutes"],
  ]);
  command.action(async (id: string, flags: SafeToStopFlags) => {
    const endsAt = performance.now() + (flags.wait ?? 0);
    const verdict = await withCluster(flags, async (client) => {
      for (;;) {
        const latest = await check(client, id, flags.timeout);
        if (latest.safe || performance.now() >= endsAt) return latest;
        await sleep(POLL_INTERVAL_MS);
      }
    });
    if (!verdict.safe) process.exitCode = EXIT.unavailable;
    if (flags.json) return printJson(verdict);
    print(`${id} is ${verdict.safe ? "safe" : "not safe"} to stop`);
    for (const reason of verdict.reasons) print(`  ${reason}`);
  });
}

async function check(client: RemoteClient, name: string, timeoutMs: number): Promise<StopVerdict> {
  const layout = client.layout();
  const id = layout.nodeNamed(name)?.id;
  if (id === undefined) {
    const names = [...layout.processCounts.keys()].map(nodeName).join(", ");
    throw new CommandError(EXIT.usage, `${name} is not a member`, `use one of ${names}`);
  }
  const replies = await queryAllNodes(layout.nodes, async (node) => {
    // An idle node would not know yet that its disk has just stalled.
    const probed = await client.admin(node, "disk.probe", {}, timeoutMs);
    return probed.kind === "failed" ? (probed as CallFailure) : client.status(node);
  });
  return checkSafeToStop(
    layout,
    id,
    replies.flatMap(({ report }) => report?.condition ?? []),
  );
}
