/**
 * The table of commands. Each command lives in a module that defines its flags and action. Only the
 * requested module is loaded, so `gramme put` does not load the server.
 */
import type { Command } from "commander";
import { VERSION } from "../server/version.ts";
import { CliCommand } from "./shared/help.ts";
import { addSubcommand } from "./shared/subcommands.ts";

type DefineCommand = (command: Command) => void;

interface CommandEntry {
  readonly name: string;
  readonly alias?: string;
  readonly summary: string;
  readonly load: () => Promise<DefineCommand>;
}

const TOPICS: Readonly<Record<string, readonly CommandEntry[]>> = {
  "Running nodes": [
    {
      name: "dev",
      summary: "Run a local cluster for development",
      load: async () => (await import("./dev/dev.ts")).defineDev,
    },
    {
      name: "start",
      summary: "Run one node in the foreground",
      load: async () => (await import("./node/start.ts")).defineStart,
    },
    {
      name: "config",
      summary: "Validate, print or explain node configuration",
      load: async () => (await import("./node/config.ts")).defineConfig,
    },
  ],
  "Reading and writing": [
    {
      name: "put",
      summary: "Store a value",
      load: async () => (await import("./kv/key-commands.ts")).definePut,
    },
    {
      name: "get",
      summary: "Read a value and its siblings",
      load: async () => (await import("./kv/key-commands.ts")).defineGet,
    },
    {
      name: "delete",
      alias: "del",
      summary: "Delete a key",
      load: async () => (await import("./kv/key-commands.ts")).defineDelete,
    },
    {
      name: "batch",
      summary: "Store several values, each on its own",
      load: async () => (await import("./kv/batch.ts")).defineBatch,
    },
    {
      name: "atomic-batch",
      summary: "Write several keys, all or none",
      load: async () => (await import("./kv/atomic-batch.ts")).defineAtomicBatch,
    },
    {
      name: "scan",
      summary: "List the keys and values in a bucket",
      load: async () => (await import("./kv/scan.ts")).defineScan,
    },
    {
      name: "range",
      summary: "List keys in order",
      load: async () => (await import("./kv/range.ts")).defineRange,
    },
    {
      name: "index",
      summary: "Add, remove and query secondary indexes",
      load: async () => (await import("./kv/index-commands.ts")).defineIndex,
    },
    {
      name: "import",
      summary: "Store the rows of an NDJSON or CSV file",
      load: async () => (await import("./transfer/import.ts")).defineImport,
    },
    {
      name: "export",
      summary: "Write the contents of a bucket to an NDJSON or CSV file",
      load: async () => (await import("./transfer/export.ts")).defineExport,
    },
    {
      name: "collection",
      summary: "Read and change sets, maps, sorted sets and lists",
      load: async () => (await import("./kv/collection.ts")).defineCollection,
    },
    {
      name: "changes",
      summary: "Print the changes of a bucket, from now, a cursor or a snapshot",
      load: async () => (await import("./kv/changes.ts")).defineChanges,
    },
    {
      name: "queue",
      summary: "Show queues and their jobs, and replay or cancel jobs",
      load: async () => (await import("./kv/queue-commands.ts")).defineQueue,
    },
    {
      name: "bucket",
      summary: "List buckets, and show or change their settings",
      load: async () => (await import("./kv/bucket.ts")).defineBucket,
    },
    {
      name: "group",
      summary: "Shard a group that outgrows its nodes",
      load: async () => (await import("./cluster/group.ts")).defineGroup,
    },
  ],
  Monitoring: [
    {
      name: "status",
      summary: "Show the health of every node",
      load: async () => (await import("./cluster/status.ts")).defineStatus,
    },
    {
      name: "top",
      summary: "Show live request rates and resource use per node",
      load: async () => (await import("./cluster/top.ts")).defineTop,
    },
    {
      name: "ring",
      summary: "Show partition ownership and balance",
      load: async () => (await import("./cluster/ring.ts")).defineRing,
    },
    {
      name: "locate",
      summary: "Show the replicas of a key and the versions that each one has",
      load: async () => (await import("./kv/locate.ts")).defineLocate,
    },
    {
      name: "console",
      summary: "Serve the web console for an embedded store",
      load: async () => (await import("./dev/console.ts")).defineConsole,
    },
  ],
  "Cluster administration": [
    {
      name: "layout",
      summary: "Show or change cluster members and partition placement",
      load: async () => (await import("./cluster/layout.ts")).defineLayout,
    },
    {
      name: "hints",
      summary: "List, deliver or drop hints for unavailable replicas",
      load: async () => (await import("./cluster/hints.ts")).defineHints,
    },
    {
      name: "safe-to-stop",
      summary: "Check whether a node can be stopped now",
      load: async () => (await import("./cluster/safe-to-stop.ts")).defineSafeToStop,
    },
    {
      name: "finalize-upgrade",
      summary: "Switch to the data format of the new release",
      load: async () => (await import("./cluster/finalize-upgrade.ts")).defineFinalizeUpgrade,
    },
    {
      name: "repair",
      summary: "Run anti-entropy repair now",
      load: async () => (await import("./cluster/repair.ts")).defineRepair,
    },
    {
      name: "commit-log-recovery",
      summary: "Monitor or force the recovery of commit logs after disk loss",
      load: async () => (await import("./cluster/commit-log-recovery.ts")).defineCommitLogRecovery,
    },
  ],
  "Backups and storage": [
    {
      name: "backup",
      summary: "Back up a running cluster to a directory or to S3",
      load: async () => (await import("./backup/backup.ts")).defineBackup,
    },
    {
      name: "verify",
      summary: "Check the integrity of a backup",
      load: async () => (await import("./backup/verify.ts")).defineVerify,
    },
    {
      name: "restore",
      summary: "Restore a backup into a running cluster",
      load: async () => (await import("./backup/restore.ts")).defineRestore,
    },
    {
      name: "inspect",
      summary: "Examine the data directory of a stopped node",
      load: async () => (await import("./inspect/inspect.ts")).defineInspect,
    },
    {
      name: "convert",
      summary: "Move the data of a stopped node to another storage engine",
      load: async () => (await import("./convert/convert.ts")).defineConvert,
    },
  ],
  Security: [
    {
      name: "certs",
      summary: "Create and inspect TLS certificates",
      load: async () => (await import("./security/certs.ts")).defineCerts,
    },
    {
      name: "tokens",
      summary: "Manage access tokens",
      load: async () => (await import("./security/tokens.ts")).defineTokens,
    },
  ],
  Testing: [
    {
      name: "bench",
      summary: "Measure the throughput and latency of a cluster",
      load: async () => (await import("./bench/bench.ts")).defineBench,
    },
  ],
  Other: [
    {
      name: "kademlia",
      summary: "Look up keys and records in a cluster that runs with --kademlia",
      load: async () => (await import("./kademlia/kademlia.ts")).defineKademlia,
    },
    {
      name: "completion",
      summary: "Print a shell completion script",
      load: async () => (await import("./completion.ts")).defineCompletion(COMMANDS),
    },
  ],
};

const COMMANDS: readonly CommandEntry[] = Object.values(TOPICS).flat();

const OVERVIEW = `
Exit codes: 0 success, 1 not found, 2 usage error, 3 unavailable, 4 outcome unknown,
5 storage error, 6 corruption found, 7 version conflict.

Getting started:
  $ gramme dev                 start three nodes on this machine
  $ gramme put user:1 alice    store a value, from another terminal
  $ gramme get user:1          read it back`;

/** Returns the name of the command that the arguments select. */
export function commandIn(args: readonly string[]): string | undefined {
  return args.flatMap(
    (arg) => COMMANDS.find(({ name, alias }) => arg === name || arg === alias) ?? [],
  )[0]?.name;
}

/** The program lists all commands, but only the needed ones have their flags and actions. */
export async function createProgram(isNeeded: (name: string) => boolean): Promise<Command> {
  const program = new CliCommand("gramme")
    .description("Gramme: a leaderless, highly available, replicated key-value store.")
    .version(VERSION, "-v, --version", "print the version")
    .helpOption("-h, --help", "show help")
    .addHelpText("after", OVERVIEW)
    // Otherwise, a command's argument that starts with -v, as a context may, prints the version.
    .enablePositionalOptions()
    .exitOverride();
  for (const [topic, entries] of Object.entries(TOPICS)) {
    program.commandsGroup(`${topic}:`);
    for (const { name, alias, summary, load } of entries) {
      const command = addSubcommand(program, name, summary);
      if (alias !== undefined) command.alias(alias);
      if (isNeeded(name)) (await load())(command);
    }
  }
  program.helpCommand("help [command]", "Show help for a command");
  return program;
}
