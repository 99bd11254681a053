/**
 * `gramme put`, `get` and `delete`: single-key commands that each send one request.
 *
 * `get` prints only the value to stdout. With `--siblings`, or under the conflict rule `siblings`,
 * it prints all concurrent values, newest first, and explains on stderr how to resolve them.
 */
import { Option, type Command } from "commander";
import type { SuccessOutcome } from "../../client/request/call.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import { fencingTokenOf } from "../../client/request/receipt.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import type { BucketRules } from "../../core/model/buckets/catalogue.ts";
import {
  formatContext,
  receiptDocument,
  valuesDocument,
  type ReceiptDocument,
} from "./outcome-document.ts";
import { sendRequest, withCluster } from "../shared/cluster.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { addExamples } from "../shared/flags.ts";
import { readInput } from "../shared/input.ts";
import { print, printJson, printStderr } from "../shared/output.ts";
import {
  BUCKET_DEFAULT,
  contextFlag,
  keyArgument,
  parseKey,
  requestFlags,
  buildRequest,
  ttlFlag,
  versionFlag,
  type RequestFlags,
} from "./request-flags.ts";
import { singleOutcomeOf, versionIn } from "../../client/request/key-version.ts";

interface GetFlags extends RequestFlags {
  readonly raw?: true;
  readonly siblings?: true;
  readonly replica?: string;
}

/** The result fields common to all key commands. */
export interface OperationResult<Receipt extends object> {
  readonly done: SuccessOutcome;
  readonly receipt: Receipt;
  readonly context: string;
  readonly elapsedMs: number;
}

export function definePut(command: Command): void {
  keyArgument(command).argument("<value>", "the value, or - to read it from stdin");
  ttlFlag(versionFlag(contextFlag(requestFlags(command, ["write"]))));
  command.addOption(
    new Option(
      "--if-absent",
      "write only if the key does not exist (linearizable buckets)",
    ).conflicts(["ifVersion", "context"]),
  );
  addExamples(command, [
    ["gramme put user:1 alice", ""],
    ["gramme put photo - < photo.jpg", "store binary data"],
    ["gramme put cart book,pen --context TOKEN", "resolve the siblings read by get --json"],
    [`gramme put --tuple '["ada",17]' tea`, "store a key for gramme range"],
    ["gramme put user:1 alice -w all", "wait for all replicas"],
    ["gramme put session:7 alice --ttl 30m", "expire after 30 minutes"],
    ["gramme put -b locks job alice --if-absent", "acquire a lock"],
    ["gramme put -b users 1 bob --if-version V", "V is printed by get --json"],
  ]);
  command.action(async (key: string, text: string, flags: RequestFlags) => {
    const value = text === "-" ? await readInput() : utf8Encode(text);
    const { done, receipt, context, elapsedMs, rules } = await runOperation("put", flags, {
      key,
      value,
    });
    const result = { key, stored: true, context, ...versionFields(rules, done) };
    if (flags.json) printJson({ ...result, receipt, elapsedMs });
    else print(`stored, ${formatAcks(receipt)}`);
  });
}

export function defineGet(command: Command): void {
  requestFlags(keyArgument(command), ["read"]);
  command.addOption(
    new Option("--raw", "print only the newest value, without a trailing newline").conflicts(
      "json",
    ),
  );
  command.addOption(
    new Option("--siblings", "print all concurrent values, newest first").conflicts("raw"),
  );
  command.option("--replica <node>", "read only this replica's copy, which may be stale");
  addExamples(command, [
    ["gramme get user:1", ""],
    ["gramme get user:1 --replica n2", "see whether n2 has a write"],
    ["gramme get user:1 -r all", "read from all replicas"],
    ["gramme get photo --raw > photo.jpg", "read binary data"],
    ["gramme get cart --siblings", "print the values of concurrent writes"],
    ["gramme get cart --json", "include siblings, context and receipt"],
  ]);
  command.action(async (key: string, flags: GetFlags) => {
    if (flags.replica !== undefined) {
      const { getFromReplica } = await import("./get-replica.ts");
      return getFromReplica(command, key, { ...flags, replica: flags.replica });
    }
    const result = await runOperation("get", flags, { key });
    const isFound = result.done.kind === "found";
    if (!isFound) process.exitCode = EXIT.notFound;
    if (flags.json) {
      return printJson({
        ...getDocument(key, result),
        ...versionFields(result.rules, result.done),
      });
    }
    if (!isFound) {
      const remedy = flags.bucket === BUCKET_DEFAULT ? " (for Redis keys, try --bucket db0)" : "";
      return printStderr(`not found in bucket ${flags.bucket}${remedy}`);
    }
    printValues(result.done, result.rules, flags);
  });
}

export function defineDelete(command: Command): void {
  requestFlags(keyArgument(command), ["read", "write"]);
  versionFlag(contextFlag(command));
  addExamples(command, [
    ["gramme delete user:1", ""],
    ["gramme delete cart --context TOKEN", "delete only the versions read by get --json"],
    ["gramme delete -b locks job", "release a lock"],
  ]);
  command.action(async (key: string, flags: RequestFlags) => {
    const { done, receipt, context, elapsedMs } = await runOperation("delete", flags, { key });
    const existed = done.kind === "deleted" && done.existed;
    if (flags.json) printJson({ key, deleted: true, existed, context, receipt, elapsedMs });
    else print(existed ? `deleted, ${formatAcks(receipt)}` : "nothing to delete");
  });
}

async function runOperation(
  operation: "get" | "put" | "delete",
  flags: RequestFlags,
  target: { readonly key: string; readonly value?: Uint8Array },
): Promise<OperationResult<ReceiptDocument> & { readonly rules: BucketRules }> {
  const key = parseKey(target.key, flags);
  // An invalid key is reported even if the cluster is unreachable.
  toFullKey(flags.bucket, key);
  return withCluster(flags, async (client) => {
    const request = buildRequest(operation, flags, { ...target, key });
    const startedAt = performance.now();
    const outcome = await sendRequest(client, request);
    const done = operation === "get" ? outcome : singleOutcomeOf(operation, outcome);
    const elapsedMs = Math.round((performance.now() - startedAt) * 1_000) / 1_000;
    const receipt = receiptDocument(done.receipt, request, client.layout());
    const rules = client.layout().catalogue.rules(flags.bucket);
    return { done, receipt, context: formatContext(done), elapsedMs, rules };
  });
}

function versionFields({ isLinearizable }: BucketRules, done: SuccessOutcome): object {
  if (!isLinearizable) return { version: versionIn(done) };
  return { version: versionIn(done), fencingToken: fencingTokenOf(done) ?? null };
}

export function getDocument(key: string, result: OperationResult<object>): object {
  const { done, receipt, context, elapsedMs } = result;
  const { encoding, values } = valuesDocument(done);
  const found = done.kind === "found";
  const value = values[0] ?? null;
  const siblings = values.length;
  return { key, found, value, values, siblings, encoding, context, receipt, elapsedMs };
}

function printValues(done: SuccessOutcome, rules: BucketRules, flags: GetFlags): void {
  if (done.kind !== "found") return;
  const { raw: isRaw, bucket } = flags;
  const siblings =
    flags.siblings || rules.keepsSiblings ? done.siblings : done.siblings.slice(0, 1);
  for (const { value } of isRaw ? siblings.slice(0, 1) : siblings) {
    process.stdout.write(value);
    if (!isRaw) process.stdout.write("\n");
  }
  if (siblings.length === 1) return;
  printStderr(
    `${siblings.length} siblings from concurrent writes, newest first. To resolve them, run:`,
  );
  const put = bucket === "default" ? "gramme put" : `gramme put --bucket ${bucket}`;
  printStderr(`  ${put} KEY VALUE --context TOKEN     with the context that get --json prints`);
}

/** Lists every acknowledgment that preceded the response, including those of fallbacks. */
export function formatAcks({
  stored,
  hinted,
  needed,
}: Pick<ReceiptDocument, "stored" | "hinted" | "needed">): string {
  const fallbacks = hinted.filter((id) => !stored.includes(id)).map((id) => `a fallback for ${id}`);
  const acks = [stored.join(" "), ...fallbacks].filter((text) => text !== "");
  return `acknowledged by ${acks.join(" and ")} (needed ${needed})`;
}
