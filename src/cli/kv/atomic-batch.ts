/** `gramme atomic-batch`: writes keys of one or more buckets if all checks hold, all or none. */
import type { Command } from "commander";
import { checkAtomicBatchSize, readAtomicResults } from "../../client/api/atomic-batch.ts";
import { type BatchOfBuckets, toBatchOfBuckets } from "../../client/api/batch-of-buckets.ts";
import { homeKeyOf } from "../../core/protocol/batch-parts.ts";
import type { UserKey } from "../../client/request/user-key.ts";
import { keyFields } from "../../gateway/http/response.ts";
import { parseTuple } from "../../client/request/tuple-json.ts";
import { formatCount } from "../../core/base/format-count.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { sendRequest, withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples } from "../shared/flags.ts";
import { print, printJson } from "../shared/output.ts";
import { buildRequest, type RequestFlags, requestFlags, ttlFlag } from "./request-flags.ts";

/** The arguments that follow each word. */
const FORMS: ReadonlyMap<string, readonly string[]> = new Map([
  ["put", ["KEY", "VALUE"]],
  ["delete", ["KEY"]],
  ["add", ["KEY", "AMOUNT"]],
  ["if-version", ["KEY", "VERSION"]],
  ["if-absent", ["KEY"]],
  ["if-range", ["PREFIX", "VERSION,..."]],
  ["in", ["BUCKET"]],
]);
const FORMS_TEXT = [...FORMS].map(([word, names]) => [word, ...names].join(" ")).join(" | ");

export function defineAtomicBatch(command: Command): void {
  command.argument("<steps...>", `${FORMS_TEXT}. A KEY that starts with [ is a tuple`);
  ttlFlag(requestFlags(command, ["read", "write"]));
  addExamples(command, [
    [`gramme atomic-batch put '["ada",2]' tea delete '["ada",1]'`, ""],
    ["gramme atomic-batch -b stock if-version {a}x V put {a}y 1", "V is from get --json"],
    ["gramme atomic-batch in users put 7 Ada in emails put ada@x.org 7", "two buckets"],
  ]);
  command.action(async (args: readonly string[], flags: RequestFlags) => {
    const steps = parseSteps(args, flags.bucket);
    const [{ items }, batch] = [steps, toBatchOfBuckets(steps)];
    checkAtomicBatchSize(batch);
    const done = await withCluster(flags, (client) => {
      const home = homeKeyOf(client.layout().partitioner, batch);
      return sendRequest(client, buildRequest("batch", flags, { home, body: batch }));
    });
    if (!flags.json) return print(`stored ${formatCount(items.length, "write")} atomically`);
    const types = items.map(({ type }) => type);
    const results = readAtomicResults(types, done).map((result, index) => {
      const item = { type: result.type, ...keyFields(items[index]!.key) };
      if (result.type === "add") return item;
      if (result.type === "delete") return { ...item, existed: result.existed };
      return { ...item, context: result.context.toString(), version: result.version };
    });
    printJson({ results });
  });
}

/** The step `in` chooses the bucket of the following steps. */
function parseSteps(args: readonly string[], first: string): BatchOfBuckets {
  const items: BatchOfBuckets["items"][number][] = [];
  const checks: BatchOfBuckets["checks"][number][] = [];
  for (let [at, bucket] = [0, first]; at < args.length;) {
    const word = args[at]!;
    const end = at + 1 + (FORMS.get(word)?.length ?? Infinity);
    if (end > args.length) {
      const rest = JSON.stringify(args.slice(at, at + 3).join(" "));
      throw new CommandError(EXIT.usage, `expected ${FORMS_TEXT}, got ${rest}`);
    }
    const [name, text = ""] = args.slice(at + 1, end) as [string, string?];
    const key: UserKey = name.startsWith("[") ? parseTuple(name) : name;
    if (word === "in") bucket = name;
    else if (word === "put") items.push({ type: word, bucket, key, value: utf8Encode(text) });
    else if (word === "delete") items.push({ type: word, bucket, key });
    else if (word === "add") {
      items.push({ type: word, bucket, key, amount: text.trim() === "" ? NaN : Number(text) });
    } else if (word === "if-version") checks.push({ bucket, key, ifVersion: text });
    else if (word === "if-absent") checks.push({ bucket, key, ifAbsent: true });
    else {
      checks.push({
        bucket,
        prefix: parseTuple(name, "the prefix"),
        ifVersions: text === "" ? [] : text.split(","),
      });
    }
    at = end;
  }
  return { bucket: first, items, checks };
}
