#!/usr/bin/env node
/**
 * `gramme`: the table of its verbs, and how each of them ends.
 *
 * A verb is a file that describes its flags and runs. Only the one that is asked for is loaded: to
 * put a value takes no simulator. The process ends by itself when nothing is left to do, with the
 * exit code that was set, so that no output is ever cut off by leaving.
 */
import { Command, CommanderError } from "commander";
import { VERSION } from "../server/version.ts";
import { EXIT } from "./shared/exit-codes.ts";
import { reportFailure } from "./shared/failure.ts";
import { capitalize } from "./shared/flags.ts";

type DefineCommand = (command: Command) => void;

interface CommandEntry {
  readonly name: string;
  readonly summary: string;
  readonly load: () => Promise<DefineCommand>;
}

const COMMANDS: readonly CommandEntry[] = [
  {
    name: "dev",
    summary: "a whole cluster on this machine, to try things",
    load: async () => (await import("./node/dev.ts")).defineDev,
  },
  {
    name: "start",
    summary: "one node of a cluster, in the foreground",
    load: async () => (await import("./node/start.ts")).defineStart,
  },
  {
    name: "config",
    summary: "what can be said to a node, and what is",
    load: async () => (await import("./node/config.ts")).defineConfig,
  },
  {
    name: "put",
    summary: "store a value",
    load: async () => (await import("./kv/key-commands.ts")).definePut,
  },
  {
    name: "get",
    summary: "read a value, with its siblings if there are several",
    load: async () => (await import("./kv/key-commands.ts")).defineGet,
  },
  {
    name: "delete",
    summary: "delete a key",
    load: async () => (await import("./kv/key-commands.ts")).defineDelete,
  },
  {
    name: "cas",
    summary: "store a value, if another one is still there",
    load: async () => (await import("./kv/cas.ts")).defineCas,
  },
  {
    name: "batch",
    summary: "store many values",
    load: async () => (await import("./kv/batch.ts")).defineBatch,
  },
  {
    name: "scan",
    summary: "list keys and values, as they are found",
    load: async () => (await import("./kv/scan.ts")).defineScan,
  },
  {
    name: "status",
    summary: "how every node is",
    load: async () => (await import("./cluster/status.ts")).defineStatus,
  },
  {
    name: "top",
    summary: "what every node does, second by second",
    load: async () => (await import("./cluster/top.ts")).defineTop,
  },
  {
    name: "ring",
    summary: "who owns what, and how evenly",
    load: async () => (await import("./cluster/ring.ts")).defineRing,
  },
  {
    name: "explain",
    summary: "what each node has of a key",
    load: async () => (await import("./kv/explain.ts")).defineExplain,
  },
  {
    name: "layout",
    summary: "the members and what they own, and how to change that",
    load: async () => (await import("./cluster/layout.ts")).defineLayout,
  },
  {
    name: "hints",
    summary: "what nodes keep for owners that are away",
    load: async () => (await import("./cluster/hints.ts")).defineHints,
  },
  {
    name: "registers",
    summary: "votes on cas buckets that were lost with disks",
    load: async () => (await import("./cluster/cas-recovery.ts")).defineRegisters,
  },
  {
    name: "repair",
    summary: "let owners compare what they hold, now",
    load: async () => (await import("./cluster/repair.ts")).defineRepair,
  },
  {
    name: "tokens",
    summary: "who may do what",
    load: async () => (await import("./security/tokens.ts")).defineTokens,
  },
  {
    name: "inspect",
    summary: "what lies in the data directory of a stopped node",
    load: async () => (await import("./inspect/inspect.ts")).defineInspect,
  },
  {
    name: "backup",
    summary: "all that a running cluster stores, into a directory",
    load: async () => (await import("./backup/backup.ts")).defineBackup,
  },
  {
    name: "verify",
    summary: "read a backup, and say whether it is as it was written",
    load: async () => (await import("./backup/verify.ts")).defineVerify,
  },
  {
    name: "restore",
    summary: "a backup into a running cluster, of whatever size",
    load: async () => (await import("./backup/restore.ts")).defineRestore,
  },
  {
    name: "certs",
    summary: "certificates, for connections that nobody else can read",
    load: async () => (await import("./security/certs.ts")).defineCerts,
  },
  {
    name: "overlay",
    summary: "a store without a cluster, whose nodes find each other",
    load: async () => (await import("./overlay/overlay.ts")).defineOverlay,
  },
  {
    name: "bench",
    summary: "load a cluster and measure it",
    load: async () => (await import("./bench/bench.ts")).defineBench,
  },
  {
    name: "sim",
    summary: "simulate clusters in trouble, and judge what they did",
    load: async () => (await import("./sim/sim.ts")).defineSim,
  },
  {
    name: "completion",
    summary: "for your shell, to complete verbs and flags",
    load: async () => (await import("./completion.ts")).defineCompletion(COMMANDS),
  },
];

const OVERVIEW = `
Exit codes: 0 done, 1 not found, 2 wrong usage, 3 unavailable, 4 outcome unknown,
5 a directory cannot be used, 6 damage was found.

To begin:
  $ gramme dev                    three nodes on this machine
  $ gramme put greeting hello     in another terminal
  $ gramme get greeting`;

async function main(args: readonly string[]): Promise<void> {
  const program = new Command("gramme")
    .description("Gramme: a leaderless, always-writable, replicated key-value store.")
    .version(VERSION, "-v, --version", "print the version")
    .helpCommand("help [verb]", "explain a verb")
    .addHelpText("after", OVERVIEW)
    .exitOverride();
  const requested = args.find((arg) => COMMANDS.some(({ name }) => name === arg));
  for (const { name, summary, load } of COMMANDS) {
    const command = program
      .command(name)
      .summary(summary)
      .description(`${capitalize(summary)}.`);
    if (name === requested) (await load())(command);
  }
  try {
    await program.parseAsync(args, { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError) {
      process.exitCode = error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    } else {
      const entry = program.commands.find((command) => command.name() === requested);
      process.exitCode = reportFailure(error, entry !== undefined && wantsJson(entry));
    }
  }
}

/** A verb, or the one of its orders that ran. */
function wantsJson(command: Command): boolean {
  return command.opts()["json"] === true || command.commands.some(wantsJson);
}

/** Whoever reads our output may stop reading, as in `gramme status | head -1`: that is no error. */
process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  if (error.code !== "EPIPE") throw error;
  process.exit();
});
process.stderr.on("error", () => {});

await main(process.argv.slice(2));
