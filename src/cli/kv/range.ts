/** `gramme range`: prints keys in order, in the line format of `gramme scan`. */
import { type Command, Option } from "commander";
import type { ConsistencyLevel } from "../../client/request/call-options.ts";
import { parsePrefix } from "../../client/request/tuple-json.ts";
import type { UserKey } from "../../client/request/user-key.ts";
import { withCluster } from "../shared/cluster.ts";
import {
  addExamples,
  type ClusterFlags,
  clusterFlags,
  integerIn,
  parseLevel,
} from "../shared/flags.ts";
import { printStderr } from "../shared/output.ts";
import { bucketFlag } from "./request-flags.ts";
import { bucketOf, jsonLineOf, lineOf, write } from "./scan.ts";

interface RangeFlags extends ClusterFlags {
  readonly bucket: string;
  readonly start?: string;
  readonly end?: string;
  readonly reverse?: true;
  readonly versions?: true;
  readonly limit?: number;
  readonly cursor?: string;
  readonly r?: ConsistencyLevel;
}

export function defineRange(command: Command): void {
  bucketFlag(clusterFlags(command))
    .argument("[prefix]", `the start of plain keys, or first parts such as '["ada"]'`)
    .option("--start <key>", "the lowest key to include")
    .option("--end <key>", "the lowest key to exclude")
    .option("--reverse", "list the highest key first")
    .addOption(
      new Option("--versions", "add the version of each key; implies --json").implies({
        json: true,
      }),
    )
    .option("-l, --limit <count>", "stop after this many keys", integerIn(1, 2 ** 48))
    .option("--cursor <cursor>", "continue where an earlier --limit stopped")
    .option(
      "-r, --r <level>",
      "replicas that must respond: a number, or a level such as quorum",
      parseLevel,
    );
  addExamples(command, [
    [`gramme range -b orders '["ada"]'`, "list the keys whose first part is ada"],
    [`gramme range '["ada"]' --reverse -l 20`, "list the 20 highest keys"],
    [`gramme range '["ada"]' --start '["ada",10]'`, "skip the keys below 10"],
    ["gramme range -b users", "list all keys of a grouped bucket"],
  ]);
  command.action(async (prefix: string | undefined, flags: RangeFlags) => {
    const { bucket, reverse, versions, limit, cursor, r, timeout: timeoutMs } = flags;
    const bounds = {
      prefix: parseBound(prefix),
      start: parseBound(flags.start),
      end: parseBound(flags.end),
    };
    await withCluster(flags, async (client) => {
      const from = bucketOf(client, { bucket });
      const range = from.range({ ...bounds, reverse, versions, limit, cursor, r, timeoutMs });
      for await (const { key, value, version } of range) {
        await write(flags.json ? jsonLineOf(key, value, version) : lineOf(key, value));
      }
      if (range.cursor === undefined) return;
      printStderr(`more keys may follow; continue with --cursor ${range.cursor}`);
    });
  });
}

function parseBound(text: string | undefined): UserKey | undefined {
  return text === undefined ? undefined : parsePrefix(text);
}
