/**
 * `gramme registers`: votes on registers of `cas` buckets that nodes have lost with their disks. It
 * shows for whom they wait, and gives up what no owner has any more.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Argument, type Command } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { CasRecoveryWait } from "../../core/consensus/cas/admin.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { clusterFlags, addExamples, type ClusterFlags } from "../shared/flags.ts";
import { colorize, print, printJson, printStderr, formatTable } from "../shared/output.ts";
import { CasRecoveryView, type CasRecoveryDocument } from "./cas-recovery-view.ts";

interface CasRecoveryFlags extends ClusterFlags {
  readonly yes?: true;
}

const RESPONSE_TIMEOUT_MS = 1_000;
const POLL_INTERVAL_MS = 250;
/** When nothing was learned for so long, somebody is waited for. */
const STALLED_MS = 10_000;

const EXTRA_HELP = `
An owner that lost its disk learns from the other owners what it had voted for, by itself. Where
most owners of a key have lost theirs, that is not enough, and it waits.

  list      which nodes have lost votes, and for whom they wait
  give-up   go on with what the owners that are left have, which needs --yes

Nothing is given up that an owner still has: while one of them is away, or has a part of it, it is
waited for. One that is gone for good has to say so itself: start it again, with an empty disk.

Exit codes: 0 done, 2 wrong usage, or not confirmed, 3 no node could be asked, or something is
still waited for.`;

export function defineRegisters(command: Command): void {
  clusterFlags(command)
    .addArgument(new Argument("[order]", "what to do").choices(["list", "give-up"]).default("list"))
    .option("--yes", "give-up: yes, what no owner has any more is lost")
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme registers", ""],
    ["gramme registers --json", "for scripts"],
    ["gramme registers give-up", "says what may be lost, and changes nothing"],
    ["gramme registers give-up --yes", "when the disks of most owners are gone for good"],
  ]);
  command.action(async (subcommand: "list" | "give-up", flags: CasRecoveryFlags) => {
    if (flags.yes !== undefined && subcommand === "list") {
      throw new CommandError(EXIT.usage, "--yes belongs to give-up");
    }
    const timeoutMs = flags.timeout ?? RESPONSE_TIMEOUT_MS;
    await withCluster({ ...flags, timeout: timeoutMs }, async (client) => {
      const view = await CasRecoveryView.fetch(client, "list", timeoutMs);
      if (subcommand === "give-up" && view.recovering.length > 0) {
        if (flags.yes !== true) return rejectUnconfirmed(view, flags.json === true);
        return forceRecovery(
          client,
          flags,
          timeoutMs,
          new Set(view.recovering.map(({ id }) => id)),
        );
      }
      if (flags.json) printJson(view.document);
      else printRecovery(view);
    });
  });
}

function printRecovery(view: CasRecoveryView): void {
  const { clusterId, epoch } = view.layout;
  const { recovering } = view;
  const summary =
    recovering.length === 0
      ? "no node has lost votes on registers"
      : `${recovering.length} of ${view.nodes.length} nodes have lost votes on registers`;
  print(`cluster ${colorize("bold", clusterId)}, epoch ${epoch}: ${summary}`);
  if (recovering.length > 0) {
    print("");
    const head = ["NODE", "PARTITIONS", "GIVEN UP", "WAITS FOR"];
    print(formatTable({ head, right: ["PARTITIONS", "GIVEN UP"], rows: recovering.map(tableRow) }));
  }
  for (const { id, reason } of view.down) printStderr(`${id} does not answer: ${reason}`);
}

function tableRow({ id, partitions, forced, waits }: CasRecoveryDocument): readonly string[] {
  // Before the voters on layouts have begun an epoch for it, it cannot say of which partitions.
  if (partitions === 0) return [id, "-", "-", "the voters on layouts"];
  return [id, String(partitions), String(forced), waits.map(formatWait).join(", ") || "-"];
}

function formatWait({ node, reason, partitions }: CasRecoveryWait): string {
  const summary = { away: "is away", some: "has lost a part", none: "has lost all" }[reason];
  return `${node} (${summary} of ${partitions})`;
}

function rejectUnconfirmed(view: CasRecoveryView, isJson: boolean): void {
  if (!isJson) printRecovery(view);
  throw new CommandError(
    EXIT.usage,
    `${view.partitions} partitions would go on with what the owners that are left have of their ` +
      "registers: nothing was changed, since it was not confirmed",
    "what only lost disks had is gone then: values may be older, deleted keys may be back, and " +
      "two may have the same lock; add --yes to give it up",
  );
}

async function forceRecovery(
  client: RemoteClient,
  flags: CasRecoveryFlags,
  timeoutMs: number,
  recovering: ReadonlySet<string>,
): Promise<void> {
  let view = await CasRecoveryView.fetch(client, "force", timeoutMs);
  const { partitions } = view;
  let fewest = partitions;
  let progressedAt = performance.now();
  while (!view.haveRecovered(recovering) && performance.now() - progressedAt < STALLED_MS) {
    await sleep(POLL_INTERVAL_MS);
    view = await CasRecoveryView.fetch(client, "list", timeoutMs);
    if (view.partitions >= fewest) continue;
    fewest = view.partitions;
    progressedAt = performance.now();
  }
  const isDone = view.haveRecovered(recovering);
  if (!isDone) process.exitCode = EXIT.unavailable;
  if (flags.json) return printJson({ ...view.document, remaining: view.partitions });
  if (isDone) return print(`all nodes vote again on the registers of ${partitions} partitions`);
  printRecovery(view);
  printStderr("who is away or has a part is waited for: what it has is not given up");
}
