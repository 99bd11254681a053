/** `gramme finalize-upgrade`: moves the cluster to the format version of its current release. */
import type { Command } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { nodeName } from "../../core/model/node-id.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples, type AdminFlags, adminFlags } from "../shared/flags.ts";
import { print, printJson } from "../shared/output.ts";

interface FinalizeFlags extends AdminFlags {
  readonly yes?: true;
}

const EXTRA_HELP = `
After an upgrade, nodes keep writing the format of the previous release, so that you can roll back.
This command switches them to the newest format. All members must be up and support that format.

Exit codes: 0 success, 2 usage error or missing --yes, 3 a member is down or not upgraded,
4 the upgrade may be finalized, but a member did not confirm it.`;

export function defineFinalizeUpgrade(command: Command): void {
  adminFlags(command)
    .option("--yes", "confirm that the upgrade will not be rolled back")
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [["gramme finalize-upgrade --yes", "after all nodes run the new release"]]);
  command.action(async (flags: FinalizeFlags) => {
    const formatVersion = await withCluster(flags, (client) => finalize(client, flags));
    if (flags.json) printJson({ formatVersion });
    else print(`all nodes use format version ${formatVersion}`);
  });
}

/** The first node switches the cluster. The responses of the others confirm that it is durable. */
async function finalize(client: RemoteClient, { yes, timeout }: FinalizeFlags): Promise<number> {
  if (yes !== true) {
    const message = "a finalized upgrade cannot be rolled back; nothing was changed";
    throw new CommandError(EXIT.usage, message, "take a backup, then add --yes");
  }
  let formatVersion = 0;
  for (const { id } of client.layout().nodes) {
    const result = await client.admin(id, "upgrade.finalize", {}, timeout);
    if (result.kind === "finalized") {
      formatVersion = result.formatVersion;
      continue;
    }
    const reason = result.kind === "rejected" ? result.problem : result.detail;
    const problem = `${nodeName(id)}: ${reason}`;
    const retry =
      "run the command again when gramme status shows all nodes up with the new release";
    if (formatVersion === 0 && result.kind === "rejected") {
      throw new CommandError(
        EXIT.unavailable,
        `the upgrade was not finalized by ${problem}`,
        retry,
      );
    }
    const state = formatVersion === 0 ? "may be" : "is";
    const message = `the upgrade ${state} finalized, but was not confirmed by ${problem}`;
    throw new CommandError(EXIT.unknownOutcome, message, `do not roll back; ${retry}`);
  }
  return formatVersion;
}
