/**
 * `gramme put`, `get` and `delete`: one key, one request, one answer.
 *
 * A read prints the value and nothing else. When concurrent writes left several values, it prints
 * them all, the newest first, and says on stderr how they become one again: by a put with the
 * context of that read.
 */
import type { Command } from "commander";
import type { SuccessOutcome } from "../../client/request/call.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import type { OperationKind } from "../../core/protocol/requests.ts";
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
  contextFlag,
  requestFlags,
  buildRequest,
  ttlFlag,
  versionFlag,
  type RequestFlags,
} from "./request-flags.ts";

interface GetFlags extends RequestFlags {
  readonly raw?: true;
}

/** What every key verb has to tell. */
export interface OperationResult<Receipt extends object> {
  readonly done: SuccessOutcome;
  readonly receipt: Receipt;
  readonly context: string;
  readonly elapsedMs: number;
}

export function definePut(command: Command): void {
  const flagged = requestFlags(command.argument("<key>").argument("<value>", "- for stdin"));
  ttlFlag(versionFlag(contextFlag(flagged)));
  command.option("--if-absent", "with --mode cas: only if there is no value");
  addExamples(command, [
    ["gramme put greeting hello", ""],
    ["gramme put photo - < photo.jpg", "any bytes"],
    ["gramme put -m siblings cart book", "beside what others put at the same time"],
    ["gramme put cart book,pen --context TOKEN", "replace what a get --json saw"],
    ["gramme put greeting hello -w all", "wait for all owners"],
    ["gramme put session:7 alice --ttl 30m", "gone half an hour later"],
    ["gramme put -b locks -m cas job:7 alice --if-absent", "only one of many will have it"],
    ["gramme put -b locks -m cas job:7 bob --if-version V", "V is what a get --json told"],
  ]);
  command.action(async (key: string, text: string, flags: RequestFlags) => {
    const value = text === "-" ? await readInput() : utf8Encode(text);
    const { receipt, context, elapsedMs } = await runOperation("put", flags, { key, value });
    const result = { key, stored: true, context, ...versionIn(flags, context) };
    if (flags.json) printJson({ ...result, receipt, elapsedMs });
    else print(`stored, ${formatAcks(receipt)}`);
  });
}

export function defineGet(command: Command): void {
  requestFlags(command.argument("<key>"));
  command.option("--raw", "the newest value's bytes, without a line break");
  addExamples(command, [
    ["gramme get greeting", ""],
    ["gramme get greeting -r all", "ask all owners"],
    ["gramme get photo --raw > photo.jpg", "any bytes"],
    ["gramme get cart --json", "with siblings, context and receipt"],
  ]);
  command.action(async (key: string, flags: GetFlags) => {
    const result = await runOperation("get", flags, { key });
    const isFound = result.done.kind === "found";
    if (!isFound) process.exitCode = EXIT.notFound;
    if (flags.json) {
      return printJson({ ...getDocument(key, result), ...versionIn(flags, result.context) });
    }
    if (!isFound) return printStderr("not found");
    printValues(result.done, flags.raw === true, "gramme put");
  });
}

export function defineDelete(command: Command): void {
  versionFlag(contextFlag(requestFlags(command.argument("<key>"))));
  addExamples(command, [
    ["gramme delete greeting", ""],
    ["gramme delete cart --context TOKEN", "only what a get --json saw"],
  ]);
  command.action(async (key: string, flags: RequestFlags) => {
    const { done, receipt, context, elapsedMs } = await runOperation("delete", flags, { key });
    const existed = done.kind === "deleted" && done.existed;
    if (flags.json) printJson({ key, deleted: true, existed, context, receipt, elapsedMs });
    else print(existed ? `deleted, ${formatAcks(receipt)}` : "nothing was there");
  });
}

async function runOperation(
  operation: OperationKind,
  flags: RequestFlags,
  target: { readonly key: string; readonly value?: Uint8Array },
): Promise<OperationResult<ReceiptDocument>> {
  const request = buildRequest(operation, flags, target);
  return withCluster(flags, async (client) => {
    const startedAt = performance.now();
    const done = await sendRequest(client, request);
    const elapsedMs = Math.round((performance.now() - startedAt) * 1_000) / 1_000;
    const receipt = receiptDocument(done.receipt, request, client.layout());
    return { done, receipt, context: formatContext(done), elapsedMs };
  });
}

/** In a bucket without contexts they are versions. */
function versionIn({ mode }: RequestFlags, version: string): { readonly version?: string } {
  return mode === "cas" ? { version } : {};
}

export function getDocument(key: string, result: OperationResult<object>): object {
  const { done, receipt, context, elapsedMs } = result;
  const { encoding, values } = valuesDocument(done);
  const found = done.kind === "found";
  const value = values[0] ?? null;
  const siblings = values.length;
  return { key, found, value, values, siblings, encoding, context, receipt, elapsedMs };
}

/** `put`: the verb that makes one of several. */
export function printValues(done: SuccessOutcome, isRaw: boolean, put: string): void {
  if (done.kind !== "found") return;
  const { siblings } = done;
  for (const { value } of isRaw ? siblings.slice(0, 1) : siblings) {
    process.stdout.write(value);
    if (!isRaw) process.stdout.write("\n");
  }
  if (siblings.length === 1) return;
  printStderr(
    `${siblings.length} values, written concurrently; the newest first. To make them one:`,
  );
  printStderr(`  ${put} KEY VALUE --context TOKEN     with the context that get --json prints`);
}

function formatAcks({ stored, needed }: ReceiptDocument): string {
  return `held by ${stored.join(" ")} (needed ${needed})`;
}
