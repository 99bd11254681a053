/** `gramme queue`: shows queues and their jobs, and replays or cancels jobs. */
import { type Command, Option } from "commander";
import { OpenStoreScope } from "../../client/api/buckets.ts";
import type { BucketAccess } from "../../client/api/buckets/bucket-access.ts";
import { existingQueues } from "../../client/api/queues/existing-queues.ts";
import { QueueClient } from "../../client/api/queues/queue-client.ts";
import type { JobInfo, JobState } from "../../client/api/queues/queue-contract.ts";
import { JOB_STATES, type QueueStats } from "../../client/api/queues/queue-stats.ts";
import { wallMsOf } from "../../client/request/call-ids.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { stringify } from "../../gateway/http/json-text.ts";
import { queueDocument } from "../../gateway/http/queues-route.ts";
import { keyFields, valueFields } from "../../gateway/http/response.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples, type ClusterFlags, clusterFlags, integerIn } from "../shared/flags.ts";
import {
  formatCount,
  formatDuration,
  formatTable,
  print,
  printJson,
  printStderr,
} from "../shared/output.ts";
import { addDefaultSubcommand, addSubcommand } from "../shared/subcommands.ts";
import { parseKey } from "./request-flags.ts";
import { lineOf, write } from "./scan.ts";

type Access = BucketAccess<unknown>;

interface ListFlags extends ClusterFlags {
  readonly state: JobState;
  readonly limit?: number;
}

interface ChangeFlags extends ClusterFlags {
  readonly tuple?: true;
  readonly allDead?: true;
}

export function defineQueue(command: Command): void {
  defineStats(addDefaultSubcommand(command, "stats", "Show the counts and the oldest due job"));
  defineList(addSubcommand(command, "list", "List the jobs in one state"));
  defineChange(addSubcommand(command, "replay", "Enqueue dead letters again"), "replayed");
  defineChange(addSubcommand(command, "cancel", "Remove a job, or dead letters"), "canceled");
  addExamples(command, [
    ["gramme queue", "show all queues"],
    ["gramme queue list mails --state dead", "list the dead letters"],
  ]);
}

/** Passes the named queue, or else all. The handle of an unknown name would declare a queue. */
function withQueues(
  flags: ClusterFlags,
  name: string | undefined,
  use: (queues: readonly Access[]) => Promise<void>,
): Promise<void> {
  return withCluster(flags, (client) => {
    const scope = new OpenStoreScope(client, (key) => client.layout().ownersOf(key), client);
    const queues = existingQueues(scope).filter((each) => each.name === (name ?? each.name));
    if (name === undefined || queues.length > 0) return use(queues);
    throw new CommandError(EXIT.usage, `there is no queue ${name}`, "see gramme queue stats");
  });
}

function defineStats(command: Command): void {
  clusterFlags(command).argument("[queue]", "the name of a queue (default: all)");
  addExamples(command, [["gramme queue stats mails", ""]]);
  command.action((name: string | undefined, flags: ClusterFlags) => {
    return withQueues(flags, name, async (queues) => {
      const all: [name: string, stats: QueueStats][] = [];
      for (const queue of queues) {
        try {
          all.push([queue.name, await new QueueClient(queue).stats()]);
        } catch (error) {
          if (name !== undefined || !GrammeError.is(error, "FORBIDDEN")) throw error;
          printStderr(`warning: queue ${queue.name} is omitted, because the token may not read it`);
        }
      }
      if (flags.json) return printJson({ queues: all.map((each) => queueDocument(...each, true)) });
      if (queues.length === 0) return print("there are no queues");
      const right = [...JOB_STATES.map((state) => state.toUpperCase()), "OLDEST DUE"];
      const rows = all.map(([each, stats]) => [each, ...cellsOf(stats)]);
      print(formatTable({ head: ["QUEUE", ...right, "KEY"], rows, right }));
    });
  });
}

function cellsOf({ counts, capped, oldestDue }: QueueStats): readonly string[] {
  const cells = JOB_STATES.map((state) => `${counts[state]}${capped.includes(state) ? "+" : ""}`);
  if (oldestDue === undefined) return [...cells, "-", "-"];
  const key = JSON.stringify(Object.values(keyFields(oldestDue.key))[0]);
  return [...cells, formatDuration(oldestDue.ageMs), key];
}

function defineList(command: Command): void {
  const state = new Option("--state <state>", "the state of the jobs").choices(JOB_STATES);
  clusterFlags(command)
    .argument("<queue>", "the name of the queue")
    .addOption(state.makeOptionMandatory())
    .option("-l, --limit <count>", "stop after this many jobs", integerIn(1, 2 ** 48));
  addExamples(command, [["gramme queue list mails --state dead -l 20", "the 20 oldest"]]);
  command.action((name: string, flags: ListFlags) => {
    return withQueues(flags, name, async ([queue]) => {
      let count = 0;
      for await (const job of new QueueClient(queue!).list(flags.state)) {
        await write((flags.json ? jsonLineOfJob : lineOfJob)(job as JobInfo<Uint8Array>));
        if (++count === flags.limit) break;
      }
      if (count === 0 && !flags.json) printStderr(`queue ${name} has no ${flags.state} jobs`);
    });
  });
}

function jsonLineOfJob({ key, value, ...rest }: JobInfo<Uint8Array>): string {
  return `${stringify({ ...keyFields(key), ...rest, ...valueFields(value) })}\n`;
}

function lineOfJob({ key, value, at, failures, error, cron }: JobInfo<Uint8Array>): Uint8Array {
  const fields = [new Date(at).toJSON() ?? at, failures, JSON.stringify(cron ?? error) ?? "-"];
  return lineOf(key, Buffer.concat([Buffer.from(`${fields.join("\t")}\t`), value]));
}

function defineChange(command: Command, result: "replayed" | "canceled"): void {
  clusterFlags(command)
    .argument("<queue>", "the name of the queue")
    .argument("[key]", "the key of the job")
    .option("--tuple", `the key is a tuple, written as a JSON array: '["ada",17]'`)
    .addOption(new Option("--all-dead", "all dead letters, in place of a key").conflicts("tuple"));
  addExamples(command, [
    [`gramme queue ${command.name()} mails --tuple '["ada",17]'`, ""],
    [`gramme queue ${command.name()} mails --all-dead`, ""],
  ]);
  command.action((name: string, text: string | undefined, flags: ChangeFlags) => {
    if ((text === undefined) === (flags.allDead === undefined)) {
      throw new CommandError(EXIT.usage, "pass either a key or --all-dead");
    }
    const key = text === undefined ? undefined : parseKey(text, flags);
    return withQueues(flags, name, async ([access]) => {
      const queue = new QueueClient(access!);
      const change = (each: JobInfo<unknown>["key"], state?: JobState): Promise<boolean> =>
        result === "replayed" ? queue.replay(each) : queue.cancel(each, state);
      let count = 0;
      if (key === undefined) {
        // A replayed job may fail again, and must not be replayed forever.
        const startMs = wallMsOf(access!.scope.backend);
        for await (const letter of queue.list("dead")) {
          if (letter.at > startMs) break;
          // One change at a time keeps the order of ordered jobs.
          if (await change(letter.key, "dead")) count++;
        }
      } else if (await change(key)) count++;
      else if (result === "canceled" && (await change(key, "dead"))) count++;
      else {
        const missing = result === "replayed" ? "dead letter" : "job";
        throw new CommandError(EXIT.notFound, `queue ${name} has no ${missing} with this key`);
      }
      if (flags.json) printJson({ [result]: count });
      else print(`${result} ${formatCount(count, "job")}`);
    });
  });
}
