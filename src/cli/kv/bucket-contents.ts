/** `gramme bucket count` and `gramme bucket drop`. */
import type { Command } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { UserKey } from "../../client/request/user-key.ts";
import { formatCount } from "../../core/base/format-count.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples, type ClusterFlags, clusterFlags } from "../shared/flags.ts";
import { print, printJson } from "../shared/output.ts";
import { prefixOption } from "./request-flags.ts";
import { bucketOf } from "./scan.ts";

interface KeyFilter {
  readonly prefix?: UserKey;
}

export function defineCount(command: Command): void {
  clusterFlags(command.argument("<bucket>")).addOption(prefixOption("count only"));
  addExamples(command, [["gramme bucket count carts -p user:", ""]]);
  command.action(async (name: string, flags: ClusterFlags & KeyFilter) => {
    const count = await withCluster(flags, (client) => countKeys(client, name, flags));
    if (flags.json) printJson({ name, count });
    else print(String(count));
  });
}

export function defineDrop(command: Command): void {
  clusterFlags(command.argument("<bucket>")).option("--yes", "confirm the drop");
  addExamples(command, [
    ["gramme bucket drop carts", "count the keys and change nothing"],
    ["gramme bucket drop carts --yes", "delete them"],
  ]);
  command.action(async (name: string, flags: ClusterFlags & { readonly yes?: true }) => {
    const deleted = await withCluster(flags, async (client) => {
      if (flags.yes) return bucketOf(client, { bucket: name }).drop();
      const keys = formatCount(await countKeys(client, name, {}), "key");
      const problem = `this would delete ${keys} and any settings of ${name}; nothing was changed`;
      throw new CommandError(EXIT.usage, problem, "add --yes to drop the bucket");
    });
    if (flags.json) printJson({ name, deleted });
    else print(`dropped ${name} and deleted ${formatCount(deleted, "key")}`);
  });
}

function countKeys(client: RemoteClient, bucket: string, { prefix }: KeyFilter): Promise<number> {
  return bucketOf(client, { bucket }).count({ prefix });
}
