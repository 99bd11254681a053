/**
 * `gramme commit-log-recovery`: shows which nodes are recovering their commit logs after a disk
 * loss, and forces recovery to finish when a majority of replicas has lost them.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { LogRecoveryWait } from "../../core/commit-log/admin.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { adminFlags, addExamples, type AdminFlags } from "../shared/flags.ts";
import {
  colorize,
  formatCount,
  print,
  printJson,
  printStderr,
  formatTable,
} from "../shared/output.ts";
import { addDefaultSubcommand, addSubcommand } from "../shared/subcommands.ts";
import { CommitLogRecoveryView, type RecoveryDocument } from "./commit-log-recovery-view.ts";

interface ForceFlags extends AdminFlags {
  readonly yes?: true;
}

const POLL_INTERVAL_MS = 250;
/** After this long without progress, recovery is assumed to be blocked on some node. */
const STALLED_MS = 10_000;

const EXTRA_HELP = `
A replica that loses its disk recovers the commit logs of linearizable buckets from the other
replicas automatically. If a majority of a key's replicas lose their disks, recovery waits until
you force it.`;

const FORCE_HELP = `
Writes that existed only on the lost disks are gone: values may be older, deleted keys may
reappear, and two clients may hold the same lock.

State that a replica may still have is never discarded, so recovery keeps waiting for replicas
that are down. If such a node is permanently lost, restart it with an empty disk.

Exit codes: 0 success, 2 usage error or missing --yes, 3 no node is reachable or recovery is still
waiting.`;

export function defineCommitLogRecovery(command: Command): void {
  defineStatus(addDefaultSubcommand(command, "status", "Show the nodes that are recovering"));
  defineForce(addSubcommand(command, "force", "Finish recovery from the surviving replicas"));
  command.addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme commit-log-recovery status", ""],
    ["gramme commit-log-recovery force --yes", "after most replicas lost their disks"],
  ]);
}

function defineStatus(command: Command): void {
  addExamples(adminFlags(command), [["gramme commit-log-recovery status --json", ""]]);
  command.action((flags: AdminFlags) =>
    withCluster(flags, async (client) => {
      printStatus(await CommitLogRecoveryView.fetch(client, "list", flags.timeout), flags);
    }),
  );
}

function defineForce(command: Command): void {
  adminFlags(command).option("--yes", "confirm the data loss").addHelpText("after", FORCE_HELP);
  addExamples(command, [
    ["gramme commit-log-recovery force", "show the affected partitions and change nothing"],
    ["gramme commit-log-recovery force --yes", "accept the loss and finish recovery"],
  ]);
  command.action((flags: ForceFlags) =>
    withCluster(flags, async (client) => {
      const view = await CommitLogRecoveryView.fetch(client, "list", flags.timeout);
      if (view.recovering.length === 0) return printStatus(view, flags);
      if (flags.yes !== true) return rejectUnconfirmed(view, flags.json === true);
      return forceRecovery(client, flags, new Set(view.recovering.map(({ id }) => id)));
    }),
  );
}

function printStatus(view: CommitLogRecoveryView, { json }: AdminFlags): void {
  if (json) printJson(view.document);
  else printRecovery(view);
}

function printRecovery(view: CommitLogRecoveryView): void {
  const { clusterId, epoch } = view.layout;
  const { recovering } = view;
  const summary =
    recovering.length === 0
      ? "no node is recovering commit logs"
      : `${recovering.length} of ${view.nodes.length} nodes are recovering commit logs`;
  print(`cluster ${colorize("bold", clusterId)}, epoch ${epoch}: ${summary}`);
  if (recovering.length > 0) {
    print("");
    const head = ["NODE", "PARTITIONS", "FORCED", "WAITING FOR"];
    print(formatTable({ head, right: ["PARTITIONS", "FORCED"], rows: recovering.map(tableRow) }));
  }
  for (const { id, reason } of view.down) printStderr(`${id} is unreachable: ${reason}`);
}

function tableRow({ id, partitions, forced, waits }: RecoveryDocument): readonly string[] {
  return [id, String(partitions), String(forced), waits.map(formatWait).join(", ") || "-"];
}

function formatWait({ node, reason, partitions }: LogRecoveryWait): string {
  return `${node} (${reason.replace("-", " ")}, ${formatCount(partitions, "partition")})`;
}

function rejectUnconfirmed(view: CommitLogRecoveryView, isJson: boolean): void {
  if (!isJson) printRecovery(view);
  throw new CommandError(
    EXIT.usage,
    `this would recover ${formatCount(view.partitions, "partition replica")} from the surviving ` +
      "replicas only; nothing was changed",
    "writes that existed only on the lost disks will be gone: values may be older, " +
      "deleted keys may reappear, and two clients may hold the same lock; add --yes to " +
      "force recovery",
  );
}

async function forceRecovery(
  client: RemoteClient,
  { json, timeout: timeoutMs }: AdminFlags,
  recovering: ReadonlySet<string>,
): Promise<void> {
  let view = await CommitLogRecoveryView.fetch(client, "force", timeoutMs);
  const { partitions } = view;
  let fewest = partitions;
  let progressedAt = performance.now();
  while (!view.haveRecovered(recovering) && performance.now() - progressedAt < STALLED_MS) {
    await sleep(POLL_INTERVAL_MS);
    view = await CommitLogRecoveryView.fetch(client, "list", timeoutMs);
    if (view.partitions >= fewest) continue;
    fewest = view.partitions;
    progressedAt = performance.now();
  }
  const isDone = view.haveRecovered(recovering);
  if (!isDone) process.exitCode = EXIT.unavailable;
  if (json) return printJson({ ...view.document, remaining: view.partitions });
  if (isDone) {
    return print(
      `recovered the commit logs of ${formatCount(partitions, "partition replica")}; ` +
        "all nodes are voting again",
    );
  }
  printRecovery(view);
  printStderr("recovery still waits for replicas that are down");
}
