/** `gramme index`: adds, removes and queries the secondary indexes of a bucket. */
import type { Command } from "commander";
import type { AnyBucket } from "../../client/api/buckets/any-bucket.ts";
import type { IndexRangeOptions } from "../../client/api/indexes/index-contract.ts";
import type { ConsistencyLevel } from "../../client/request/call-options.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { parseIndexValues } from "../../client/request/tuple-json.ts";
import { keyFields } from "../../gateway/http/response.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import {
  addExamples,
  type ClusterFlags,
  clusterFlags,
  integerIn,
  parseLevel,
} from "../shared/flags.ts";
import { formatTable, print, printJson, printStderr } from "../shared/output.ts";
import { Progress } from "../shared/progress.ts";
import { addDefaultSubcommand, addSubcommand } from "../shared/subcommands.ts";
import { bucketFlag } from "./request-flags.ts";
import { bucketOf, jsonLineOf, lineOf, write } from "./scan.ts";

interface IndexFlags extends ClusterFlags {
  readonly bucket: string;
}

interface QueryFlags extends IndexFlags {
  readonly start?: string;
  readonly end?: string;
  readonly reverse?: true;
  readonly limit?: number;
  readonly cursor?: string;
  readonly r?: ConsistencyLevel;
}

export function defineIndex(command: Command): void {
  defineList(addDefaultSubcommand(command, "list", "List the indexes of a bucket"));
  defineAdd(addSubcommand(command, "add", "Add an index, and wait until it is built"));
  defineRemove(addSubcommand(command, "remove", "Remove an index"));
  defineRange(addSubcommand(command, "range", "List the keys that match, in the index's order"));
  defineCount(addSubcommand(command, "count", "Count the keys that match"));
  addExamples(command, [
    ["gramme index add -b orders byStatus status createdAt", ""],
    [`gramme index range -b orders byStatus '["open"]'`, "list the open orders"],
  ]);
}

function withBucket<T>(flags: IndexFlags, use: (bucket: AnyBucket) => Promise<T>): Promise<T> {
  return withCluster(flags, (client) => use(bucketOf(client, flags)));
}

function defineList(command: Command): void {
  addExamples(bucketFlag(clusterFlags(command)), [["gramme index list -b orders", ""]]);
  command.action((flags: IndexFlags) => withBucket(flags, (bucket) => printIndexes(bucket, flags)));
}

function defineAdd(command: Command): void {
  bucketFlag(clusterFlags(command))
    .argument("<index>", "the name of the index")
    .argument("<path...>", "the fields to sort by, such as status or address.city")
    .option("--unique", "refuse writes that give two keys the same values");
  addExamples(command, [
    ["gramme index add -b orders byStatus status createdAt", ""],
    ["gramme index add -b users byEmail email --unique", "needs a grouped bucket"],
  ]);
  command.action((name: string, paths: string[], flags: IndexFlags & { unique?: true }) => {
    return withBucket(flags, async (bucket) => {
      const { unique = false } = flags;
      const progress = new Progress(100, `percent of index ${name}`);
      let shown = 0;
      const onProgress = (share: number): void => {
        for (; shown < Math.floor(100 * share); shown++) progress.step();
      };
      await bucket
        .configureIndexes({ [name]: { paths, unique } }, { onProgress })
        .finally(() => progress.end())
        .catch(listDuplicates);
      await printIndexes(bucket, flags);
    });
  });
}

function listDuplicates(error: unknown): never {
  for (const { values, keys } of GrammeError.is(error) ? (error.duplicates ?? []) : []) {
    const names = keys.map((key) => JSON.stringify(Object.values(keyFields(key))[0]));
    printStderr(`duplicate ${JSON.stringify(values)}: keys ${names.join(", ")}`);
  }
  throw error;
}

function defineRemove(command: Command): void {
  bucketFlag(clusterFlags(command)).argument("<index>", "the name of the index");
  addExamples(command, [["gramme index remove -b orders byStatus", ""]]);
  command.action((name: string, flags: IndexFlags) => {
    return withBucket(flags, async (bucket) => {
      if (!Object.hasOwn(bucket.settings().indexes ?? {}, name)) {
        const problem = `bucket ${bucket.name} has no index ${name}`;
        throw new CommandError(EXIT.usage, problem, "see gramme index list");
      }
      await bucket.configure({ indexes: { [name]: null } });
      await printIndexes(bucket, flags);
    });
  });
}

function defineRange(command: Command): void {
  selectorFlags(command)
    .option("--reverse", "list the highest entry first")
    .option("-l, --limit <count>", "stop after this many keys", integerIn(1, 2 ** 48))
    .option("--cursor <cursor>", "continue where an earlier --limit stopped");
  addExamples(command, [
    [`gramme index range -b orders byStatus '["open"]' --reverse -l 20`, "the 20 newest"],
    ["gramme index range -b orders byTotal --start '[100]'", "list the totals from 100 on"],
  ]);
  command.action((name: string, prefix: string | undefined, flags: QueryFlags) => {
    const { reverse, limit, cursor } = flags;
    const options = { ...selectorOf(prefix, flags), reverse, limit, cursor };
    return withBucket(flags, async (bucket) => {
      const range = bucket.index(name).range(options);
      for await (const { key, value, version } of range) {
        await write(flags.json ? jsonLineOf(key, value, version) : lineOf(key, value));
      }
      if (range.cursor === undefined) return;
      printStderr(`more keys may follow; continue with --cursor ${range.cursor}`);
    });
  });
}

function defineCount(command: Command): void {
  addExamples(selectorFlags(command), [[`gramme index count -b orders byStatus '["open"]'`, ""]]);
  command.action(async (name: string, prefix: string | undefined, flags: QueryFlags) => {
    const options = selectorOf(prefix, flags);
    const count = await withBucket(flags, (bucket) => bucket.index(name).count(options));
    if (flags.json) printJson({ count });
    else print(String(count));
  });
}

function selectorFlags(command: Command): Command {
  return bucketFlag(clusterFlags(command))
    .argument("<index>", "the name of the index")
    .argument("[prefix]", `the first values of the entries, as a JSON array: '["open"]'`)
    .option("--start <values>", "the lowest entry to include")
    .option("--end <values>", "the lowest entry to exclude")
    .option(
      "-r, --r <level>",
      "replicas that must respond: a number, or a level such as quorum",
      parseLevel,
    );
}

function selectorOf(prefix: string | undefined, flags: QueryFlags): IndexRangeOptions {
  const parse = (text: string | undefined, name: string): IndexRangeOptions["prefix"] =>
    text === undefined ? undefined : parseIndexValues(text, name);
  return {
    prefix: parse(prefix, "the prefix"),
    start: parse(flags.start, "--start"),
    end: parse(flags.end, "--end"),
    r: flags.r,
    timeoutMs: flags.timeout,
  };
}

async function printIndexes(bucket: AnyBucket, { json }: IndexFlags): Promise<void> {
  const indexes = await Promise.all(
    Object.keys(bucket.settings().indexes ?? {}).map(async (name) => {
      return { name, ...(await bucket.index(name).status()) };
    }),
  );
  if (json) return printJson({ indexes });
  if (indexes.length === 0) return print(`bucket ${bucket.name} has no indexes`);
  const rows = indexes.map(({ name, paths, unique, isReady, progress }) => {
    const state = isReady ? "ready" : `building, ${Math.floor(100 * progress)}%`;
    return [name, paths.join(", "), unique ? "yes" : "no", state];
  });
  print(formatTable({ head: ["INDEX", "PATHS", "UNIQUE", "STATE"], rows }));
}
