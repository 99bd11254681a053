/**
 * `gramme watch`: prints the changes in a bucket, in the line format of `gramme scan`.
 *
 *     user:1<TAB>alice            a key was written
 *     user:1                      a key was deleted
 */
import type { Command } from "commander";
import type { WatchEvent } from "../../client/api/watch.ts";
import { withCluster } from "../shared/cluster.ts";
import { addExamples, type ClusterFlags, clusterFlags, integerIn } from "../shared/flags.ts";
import { printStderr } from "../shared/output.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { bucketFlag, modeFlag } from "./request-flags.ts";
import { bucketOf, encodeText, keyFields, lineOf, write } from "./scan.ts";

interface WatchFlags extends ClusterFlags {
  readonly bucket: string;
  readonly mode?: "overwrite" | "lww" | "linearizable";
  readonly prefix?: string;
  readonly count?: number;
}

export function defineWatch(command: Command): void {
  modeFlag(bucketFlag(clusterFlags(command)), ["overwrite", "lww", "linearizable"])
    .option("-p, --prefix <text>", "watch only keys with this prefix")
    .option("--count <count>", "exit after this many changes", integerIn(1, 2 ** 48));
  addExamples(command, [
    ["gramme watch", "print all changes until Ctrl-C"],
    ["gramme watch -b carts -p user: --json", ""],
    ["gramme watch -p job:7 --count 1", "wait for one change"],
  ]);
  command.action(async (flags: WatchFlags) => {
    const { bucket, prefix = "", timeout: timeoutMs } = flags;
    await withCluster(flags, async (client) => {
      const watch = await bucketOf(client, flags).watch({ prefix, timeoutMs });
      void waitForStopSignal().then(() => watch.close());
      printStderr(`watching ${bucket}/${prefix}*`);
      let changes = 0;
      for await (const event of watch) {
        if (flags.json) await write(`${JSON.stringify(toDocument(event))}\n`);
        else if (event.type === "change") await write(lineOf(event.key, event.value));
        else printStderr("warning: some changes may have been missed; read the keys again");
        if (event.type === "change" && ++changes === flags.count) break;
      }
    });
  });
}

function toDocument(event: WatchEvent<Uint8Array>): object {
  if (event.type === "gap") return event;
  const value = event.value && encodeText(event.value);
  return {
    type: event.type,
    ...keyFields(event.key),
    value: value?.text ?? null,
    encoding: value?.encoding ?? null,
  };
}
