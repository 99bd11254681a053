/** `gramme bucket`: lists buckets, and shows and changes their settings. */
import { type Command, InvalidArgumentError, Option } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { type BucketCount, listBuckets } from "../../client/api/key-counts.ts";
import {
  type BucketSettings,
  type BucketSettingsChange,
  DATABASES,
  BUCKET_KINDS,
  CONFLICT_RULES,
  JOURNAL_BYTES_DEFAULT,
  type JournalSettings,
  KIND_SETTINGS,
  LIMIT_POLICIES,
  QUORUM_KINDS,
  removalOf,
  SETTING_NAMES,
  TENANT_LIMIT_MAX,
  withDefaults,
} from "../../core/model/buckets/catalogue.ts";
import { DURATION, formatQuantity, parseQuantity, SIZE } from "../../server/config/quantity.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import {
  addExamples,
  type ClusterFlags,
  clusterFlags,
  integerIn,
  parseLevel,
} from "../shared/flags.ts";
import { formatBytes, formatTable, print, printJson, printStderr } from "../shared/output.ts";
import { addDefaultSubcommand, addSubcommand } from "../shared/subcommands.ts";
import { defineCount, defineDrop } from "./bucket-contents.ts";
import { configureWithProgress } from "./configure.ts";
import { ttlOption } from "./request-flags.ts";
import { bucketOf } from "./scan.ts";

type SettingName = (typeof SETTING_NAMES)[number];

interface SetFlags
  extends ClusterFlags, Omit<BucketSettings, "sharded" | "ttlMs" | "journal" | "indexes"> {
  readonly ttl?: number;
  readonly journal?: number;
  readonly journalMaxBytes?: number;
}

interface ListedBucket extends BucketCount {
  readonly settings: BucketSettings;
  /** Only a bucket with a size limit has this, and only if the token may read the status. */
  readonly usage: { readonly keys: number; readonly bytes: number } | undefined;
}

/** The name of each setting on the command line. */
const FLAG_NAMES: Readonly<Record<SettingName, string>> = {
  kind: "kind",
  conflicts: "conflicts",
  group: "group",
  sharded: "sharded",
  r: "r",
  w: "w",
  quorums: "quorums",
  ttlMs: "ttl",
  maxBytes: "max-bytes",
  maxKeys: "max-keys",
  policy: "policy",
  journal: "journal",
  indexes: "indexes",
  database: "database",
  tenantLimit: "tenant-limit",
};

export function defineBucket(command: Command): void {
  defineList(addDefaultSubcommand(command, "list", "List the buckets and their settings"));
  defineShow(addSubcommand(command, "show", "Show the settings of a bucket"));
  defineSet(addSubcommand(command, "set", "Change the settings of a bucket"));
  defineUnset(addSubcommand(command, "unset", "Remove settings of a bucket, and keep its keys"));
  defineCount(addSubcommand(command, "count", "Count the keys of a bucket"));
  defineDrop(addSubcommand(command, "drop", "Delete all keys of a bucket, and unset its settings"));
  addExamples(command, [
    ["gramme bucket", "list the buckets"],
    ["gramme bucket set carts --kind dynamo", "the bucket stays writable without a majority"],
  ]);
}

function defineList(command: Command): void {
  addExamples(clusterFlags(command), [["gramme bucket list --json", ""]]);
  command.action(async (flags: ClusterFlags) => {
    const { buckets, isComplete } = await withCluster(flags, describeBuckets);
    if (flags.json) return printJson({ buckets, isComplete });
    if (!isComplete) printStderr("warning: buckets without settings may be missing from the list");
    if (buckets.length === 0) return printStderr("no bucket has keys or settings");
    const head = [
      "BUCKET",
      ...SETTING_NAMES.map((name) => FLAG_NAMES[name].toUpperCase()),
      "KEYS",
      "SIZE",
    ];
    const rows = buckets.map(({ name, keys, isExact, settings, usage }) => {
      const size = [`${isExact ? "" : "~"}${keys}`, usage ? formatBytes(usage.bytes) : "-"];
      return [name, ...SETTING_NAMES.map((setting) => formatSetting(settings, setting)), ...size];
    });
    print(formatTable({ head, rows }));
  });
}

function defineShow(command: Command): void {
  addExamples(clusterFlags(command.argument("<bucket>")), [["gramme bucket show sessions", ""]]);
  command.action(async (bucket: string, flags: ClusterFlags) => {
    const settings = await withCluster(flags, async (client) => {
      return bucketOf(client, { bucket }).settings();
    });
    printSettings(bucket, settings, flags);
  });
}

function defineSet(command: Command): void {
  clusterFlags(command.argument("<bucket>"))
    .addOption(
      new Option("--kind <kind>", "a named bucket is linearizable by default").choices(
        BUCKET_KINDS,
      ),
    )
    .addOption(
      new Option(
        "--conflicts <rule>",
        "what a Dynamo bucket keeps of concurrent puts (default: newest)",
      ).choices(CONFLICT_RULES),
    )
    .option("--group <name>", "move the bucket to the partition that this group shares")
    .option("--no-group", "spread the bucket over all partitions")
    .option(
      "-r, --r <level>",
      "default read quorum: a number, or a level such as quorum",
      parseLevel,
    )
    .option(
      "-w, --w <level>",
      "default write quorum: a number, or a level such as quorum",
      parseLevel,
    )
    .addOption(
      new Option(
        "--quorums <quorums>",
        "sloppy counts fallback nodes in place of replicas that are down",
      ).choices(QUORUM_KINDS),
    )
    .addOption(ttlOption("time to live of keys that are written without one"))
    .option("--max-bytes <size>", "limit on the size of the live data, such as 512MiB", parseSize)
    .option("--max-keys <count>", "limit on the number of keys", integerIn(1, 2 ** 48))
    .addOption(
      new Option(
        "--policy <policy>",
        "at the limit, reject writes (the default) or evict keys",
      ).choices(LIMIT_POLICIES),
    )
    .option(
      "--journal <retention>",
      "keep a journal of changes for this long, such as 1d",
      parseRetention,
    )
    .option(
      "--journal-max-bytes <size>",
      "limit on the journal of each member (default: 256MiB)",
      parseSize,
    )
    .option(
      "--database <number>",
      "the Redis database that this bucket holds",
      integerIn(0, DATABASES - 1),
    )
    .option(
      "--tenant-limit <count>",
      "the most jobs of one tenant that a queue runs at once",
      integerIn(1, TENANT_LIMIT_MAX),
    );
  addExamples(command, [
    ["gramme bucket set carts --kind dynamo --conflicts siblings", "keep concurrent puts"],
    ["gramme bucket set cache --max-bytes 1GiB --policy lru", "evict the least recently used keys"],
    ["gramme bucket set bank --group main", "a range can then cover all keys"],
    ["gramme bucket set orders --journal 1d", "a change feed can then resume from a cursor"],
    ["gramme bucket set sessions --ttl 30m", "other settings stay as they are"],
  ]);
  command.action(setBucket);
}

async function setBucket(bucket: string, flags: SetFlags): Promise<void> {
  const { kind, conflicts, group, r, w, quorums, ttl: ttlMs, maxBytes, maxKeys, policy } = flags;
  const change = {
    kind,
    conflicts,
    group,
    r,
    w,
    quorums,
    ttlMs,
    maxBytes,
    maxKeys,
    policy,
    journal: journalOf(flags),
    database: flags.database,
    tenantLimit: flags.tenantLimit,
  };
  if (Object.values(change).every((value) => value === undefined)) {
    const remedy = "pass a setting, such as --kind or --ttl; see gramme bucket set --help";
    throw new CommandError(EXIT.usage, "there is nothing to set", remedy);
  }
  // The command has no other way to remove the settings of a Dynamo bucket in the same change.
  const removed = kind === "linearizable" ? KIND_SETTINGS.filter((name) => !change[name]) : [];
  const removals = Object.fromEntries(removed.map((name) => [name, null]));
  await changeSettings(bucket, () => ({ ...change, ...removals }), flags);
}

function journalOf({ journal, journalMaxBytes }: SetFlags): JournalSettings | undefined {
  if (journalMaxBytes === undefined) {
    return journal === undefined ? undefined : { retentionMs: journal };
  }
  if (journal !== undefined) return { retentionMs: journal, maxBytes: journalMaxBytes };
  const remedy = "also pass the retention, such as --journal 1d";
  throw new CommandError(EXIT.usage, "--journal-max-bytes needs --journal", remedy);
}

function defineUnset(command: Command): void {
  const names = Object.values(FLAG_NAMES).join(", ");
  clusterFlags(command.argument("<bucket>")).argument("[setting...]", `${names} (default: all)`);
  addExamples(command, [
    ["gramme bucket unset cache max-bytes", "remove the size limit"],
    ["gramme bucket unset cache", "keep only kind, conflicts, r, w, quorums, group and sharded"],
  ]);
  command.action(async (bucket: string, given: readonly string[], flags: ClusterFlags) => {
    const removals = given.map((text) => {
      const name = SETTING_NAMES.find((each) => FLAG_NAMES[each] === text);
      if (name !== undefined) return [name, null] as const;
      throw new CommandError(EXIT.usage, `unknown setting ${text}`, `choose from ${names}`);
    });
    const changeOf = (current: BucketSettings): BucketSettingsChange =>
      given.length === 0 ? removalOf(bucket, current) : Object.fromEntries(removals);
    await changeSettings(bucket, changeOf, flags);
  });
}

async function changeSettings(
  bucket: string,
  changeOf: (current: BucketSettings) => BucketSettingsChange,
  flags: ClusterFlags,
): Promise<void> {
  const settings = await withCluster(flags, (client) => {
    const target = bucketOf(client, { bucket });
    return configureWithProgress(target, changeOf(target.settings()));
  });
  printSettings(bucket, settings, flags);
}

async function describeBuckets(client: RemoteClient): Promise<{
  readonly buckets: readonly ListedBucket[];
  readonly isComplete: boolean;
}> {
  const { buckets, isComplete } = await listBuckets(client);
  const status = await client.status();
  const limited = "buckets" in status ? status.buckets : [];
  const usage = new Map(limited.map(({ bucket, keys, bytes }) => [bucket, { keys, bytes }]));
  const { catalogue } = client.layout();
  return {
    buckets: buckets.map((bucket) => {
      const { name } = bucket;
      return {
        ...bucket,
        settings: withDefaults(name, catalogue.get(name) ?? {}),
        usage: usage.get(name),
      };
    }),
    isComplete,
  };
}

function printSettings(name: string, declared: BucketSettings, { json }: ClusterFlags): void {
  const settings = withDefaults(name, declared);
  if (json) return printJson({ name, settings });
  const shown = SETTING_NAMES.filter((setting) => settings[setting] !== undefined);
  const rows = shown.map((setting) => [FLAG_NAMES[setting], formatSetting(settings, setting)]);
  print(formatTable({ head: ["SETTING", "VALUE"], rows }));
}

function formatSetting(settings: BucketSettings, name: SettingName): string {
  if (name === "indexes") return Object.keys(settings.indexes ?? {}).join() || "-";
  const value = settings[name];
  if (typeof value === "object") {
    const { retentionMs, maxBytes = JOURNAL_BYTES_DEFAULT } = value;
    return `${formatQuantity(retentionMs, DURATION)}/${formatQuantity(maxBytes, SIZE)}`;
  }
  if (value === true) return "yes";
  if (typeof value !== "number") return value || "-";
  if (name === "ttlMs") return formatQuantity(value, DURATION);
  return name === "maxBytes" ? formatQuantity(value, SIZE) : String(value);
}

function parseRetention(text: string): number {
  const ms = parseQuantity(text, DURATION);
  if (ms !== undefined && ms > 0) return ms;
  throw new InvalidArgumentError("Expected a duration with a unit, such as 12h.");
}

function parseSize(text: string): number {
  const bytes = parseQuantity(/^\d+$/.test(text) ? `${text}B` : text, SIZE);
  if (bytes !== undefined && bytes > 0) return bytes;
  throw new InvalidArgumentError("Expected a size with the unit B, KiB, MiB, GiB or TiB.");
}
