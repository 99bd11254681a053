/** `gramme overlay put`, `get` and `delete`: the key commands, sent through one overlay node. */
import { Option, type Command } from "commander";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { bitCount } from "../../core/base/bit-count.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { OVERLAY_RECORD_BYTES_MAX } from "../../core/kademlia/messages.ts";
import type { BucketMode, Level, OperationKind } from "../../core/protocol/requests.ts";
import { formatContext } from "../kv/outcome-document.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { addExamples, parseLevel, omitUndefined } from "../shared/flags.ts";
import { readInput } from "../shared/input.ts";
import { getDocument, printValues, type OperationResult } from "../kv/key-commands.ts";
import { formatCount, print, printJson, printStderr } from "../shared/output.ts";
import { type OverlayNodeFlags, overlayNodeFlags, sendOverlayRequest } from "./overlay-node.ts";
import {
  bucketFlag,
  modeFlag,
  contextFlag,
  buildRequest,
  type RequestFlags,
} from "../kv/request-flags.ts";

interface KeyFlags extends OverlayNodeFlags {
  readonly bucket: string;
  readonly mode?: BucketMode;
  readonly r?: Level;
  readonly w?: Level;
  readonly context?: Uint8Array;
  readonly raw?: true;
}

interface OverlayReceiptDocument {
  readonly coordinator: string;
  readonly needed: number;
  readonly answered: number;
  readonly stored: number;
}

export function defineOverlayPut(command: Command): void {
  command.argument("<key>").argument("<value>", "the value, or - to read it from stdin");
  modeFlag(writeFlags(command), ["overwrite", "siblings"]);
  addExamples(command, [
    ["gramme overlay put user:1 alice", ""],
    ["gramme overlay put photo - < photo.jpg", "store binary data"],
    ["gramme overlay put cart book,pen --context TOKEN", "resolve the siblings read by get --json"],
  ]);
  command.action(async (key: string, text: string, flags: KeyFlags) => {
    const value = text === "-" ? await readInput() : utf8Encode(text);
    const { receipt, context, elapsedMs } = await runOperation("put", flags, { key, value });
    if (flags.json) printJson({ key, stored: true, context, receipt, elapsedMs });
    else print(`stored, ${formatAcks(receipt)}`);
  });
}

export function defineOverlayGet(command: Command): void {
  bucketFlag(overlayNodeFlags(command.argument("<key>")))
    .option("-r, --r <level>", "nodes that must respond: one, quorum, all or a number", parseLevel)
    .addOption(
      new Option("--raw", "print only the newest value, without a trailing newline").conflicts(
        "json",
      ),
    );
  addExamples(command, [
    ["gramme overlay get user:1", ""],
    ["gramme overlay get cart --json", "include siblings, context and receipt"],
  ]);
  command.action(async (key: string, flags: KeyFlags) => {
    const result = await runOperation("get", flags, { key });
    const isFound = result.done.kind === "found";
    if (!isFound) process.exitCode = EXIT.notFound;
    if (flags.json) return printJson(getDocument(key, result));
    if (!isFound) return printStderr("not found");
    printValues(result.done, flags.raw === true, "gramme overlay put");
  });
}

export function defineOverlayDelete(command: Command): void {
  addExamples(writeFlags(command.argument("<key>")), [["gramme overlay delete user:1", ""]]);
  command.action(async (key: string, flags: KeyFlags) => {
    const { done, receipt, context, elapsedMs } = await runOperation("delete", flags, { key });
    const existed = done.kind === "deleted" && done.existed;
    if (flags.json) printJson({ key, deleted: true, existed, context, receipt, elapsedMs });
    else print(existed ? `deleted, ${formatAcks(receipt)}` : "nothing to delete");
  });
}

function writeFlags(command: Command): Command {
  return contextFlag(bucketFlag(overlayNodeFlags(command))).option(
    "-w, --w <level>",
    "nodes that must acknowledge: one, quorum, all or a number",
    parseLevel,
  );
}

async function runOperation(
  operation: OperationKind,
  flags: KeyFlags,
  target: { readonly key: string; readonly value?: Uint8Array },
): Promise<OperationResult<OverlayReceiptDocument>> {
  const { bucket, mode = "overwrite", timeout, r, w, context } = flags;
  assertValueFits(target.value?.length ?? 0);
  const options = omitUndefined<RequestFlags>({ bucket, mode, timeout, r, w, context });
  const startedAt = performance.now();
  // An overlay has no layout, and so no bucket settings.
  const done = await sendOverlayRequest(flags, buildRequest({}, operation, options, target));
  const elapsedMs = Math.round((performance.now() - startedAt) * 1_000) / 1_000;
  const { coordinator, needed, answered, stored } = done.receipt;
  const receipt = { coordinator, needed, answered: bitCount(answered), stored: bitCount(stored) };
  return { done, receipt, context: formatContext(done), elapsedMs };
}

/** Checks the size before sending, because a node would reject the oversized frame. */
function assertValueFits(bytes: number): void {
  if (bytes <= OVERLAY_RECORD_BYTES_MAX) return;
  const problem = `the value has ${bytes} bytes, which exceeds the Kademlia overlay limit of`;
  const hint = "Split the value, or store it in a cluster";
  throw new GrammeError("VALUE_TOO_LARGE", `${problem} ${OVERLAY_RECORD_BYTES_MAX}`, { hint });
}

function formatAcks({ stored, needed }: OverlayReceiptDocument): string {
  return `acknowledged by ${formatCount(stored, "node")} (needed ${needed})`;
}
