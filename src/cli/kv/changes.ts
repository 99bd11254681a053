/**
 * `gramme changes`: prints a change feed, one change per line.
 *
 *     put<TAB>user:1<TAB>alice    the type, the key, and the value or the changed members
 *     {"type":"put",…}            with --json, which also has the cursor
 */
import { type Command, Option } from "commander";
import type { AnyBucket } from "../../client/api/buckets/any-bucket.ts";
import type { Change } from "../../client/api/change.ts";
import type { Changes } from "../../client/api/changes.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { changeDocument } from "../../gateway/http/change-document.ts";
import { stringify } from "../../gateway/http/json-text.ts";
import { tupleToJson } from "../../client/request/tuple-json.ts";
import type { TupleKey } from "../../client/request/user-key.ts";
import { withCluster } from "../shared/cluster.ts";
import { addExamples, type ClusterFlags, clusterFlags, integerIn } from "../shared/flags.ts";
import { printStderr } from "../shared/output.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { bucketFlag, prefixOption } from "./request-flags.ts";
import { bucketOf, lineOf, write } from "./scan.ts";

interface FeedFlags extends ClusterFlags {
  readonly bucket: string;
  readonly prefix?: string | TupleKey;
  readonly count?: number;
  readonly cursor?: string;
  readonly snapshot?: true;
  readonly consumer?: string;
  readonly untilCaughtUp?: true;
  readonly removeConsumer?: string;
}

const FOLLOWING_FLAGS = ["prefix", "count", "cursor", "snapshot", "consumer", "untilCaughtUp"];

export function defineChanges(command: Command): void {
  bucketFlag(clusterFlags(command))
    .addOption(prefixOption("follow only"))
    .option("--count <count>", "exit after this many changes", integerIn(1, 2 ** 48))
    .option("--cursor <cursor>", "resume after the change that had this cursor")
    .option("--snapshot", "without --cursor, begin with a change for every key")
    .option(
      "--consumer <name>",
      "keep the cursor in the cluster, and wait while another process has it",
    )
    .option("--until-caught-up", "exit after the changes that have been made so far")
    .addOption(
      new Option("--remove-consumer <name>", "remove a named consumer, and exit").conflicts(
        FOLLOWING_FLAGS,
      ),
    );
  addExamples(command, [
    ["gramme changes", "print all changes until Ctrl-C"],
    ["gramme changes -p job:7 --count 1", "wait for one change"],
    ["gramme changes -b orders --snapshot --json", "print all keys, and then their changes"],
    ["gramme changes -b orders --cursor CURSOR", "resume"],
    ["gramme changes -b orders --consumer indexer", "resume where this name has stopped"],
  ]);
  command.action((flags: FeedFlags) => {
    const { removeConsumer: removed } = flags;
    return removed === undefined ? follow(flags) : removeConsumer(flags, removed);
  });
}

async function removeConsumer(flags: FeedFlags, name: string): Promise<void> {
  const existed = await withCluster(flags, (client) =>
    bucketOf(client, flags).removeConsumer(name),
  );
  const text = existed
    ? `removed consumer ${name}`
    : `bucket ${flags.bucket} has no consumer ${name}`;
  await write(`${flags.json ? JSON.stringify({ existed }) : text}\n`);
}

/** A watch needs no setting `journal`, but it can only follow a bucket from now on. */
async function openFeed(bucket: AnyBucket, flags: FeedFlags): Promise<Changes<Uint8Array>> {
  const { prefix, cursor, snapshot, consumer, untilCaughtUp } = flags;
  const needsJournal = (cursor ?? snapshot ?? consumer ?? untilCaughtUp) !== undefined;
  if (!needsJournal && bucket.settings().journal === undefined) return bucket.watch({ prefix });
  return bucket.changes({ prefix, cursor, snapshot, consumer, untilCaughtUp });
}

async function follow(flags: FeedFlags): Promise<void> {
  await withCluster(flags, async (client) => {
    const feed = await openFeed(bucketOf(client, flags), flags);
    const cursor = await feed.start();
    void waitForStopSignal().then(feed.close);
    const { prefix = "" } = flags;
    const keys = typeof prefix === "string" ? `${prefix}*` : JSON.stringify(tupleToJson(prefix));
    printStderr(`following ${flags.bucket}/${keys} from cursor ${cursor}`);
    let count = 0;
    for await (const change of feed) {
      await write(flags.json ? `${stringify(changeDocument(change))}\n` : textOf(change));
      if (change.type === "gap") printStderr("warning: changes were lost; read the keys again");
      else if (++count === flags.count) feed.close();
    }
  });
}

function textOf(change: Change<Uint8Array>): string | Uint8Array {
  if (change.type === "gap") return "gap\n";
  let value = change.value;
  if (change.type === "collection") {
    const { members, removed } = changeDocument(change);
    value = utf8Encode(stringify({ members, removed }));
  }
  return Buffer.concat([utf8Encode(`${change.type}\t`), lineOf(change.key, value)]);
}
