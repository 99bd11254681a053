/** `gramme overlay put`, `get` and `delete`: as without `overlay`, by way of one of its nodes. */
import { Option, type Command } from "commander";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { bitCount } from "../../core/replication/coordinator/quorum.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { OVERLAY_RECORD_BYTES_MAX } from "../../core/kademlia/messages.ts";
import type { BucketMode, Level, Operation } from "../../core/protocol/requests.ts";
import { contextText } from "../kv/answer.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { examples, level } from "../shared/flags.ts";
import { readInput } from "../shared/input.ts";
import { getDocument, printValues, type Told } from "../kv/key-verbs.ts";
import { given } from "../node/node-flags.ts";
import { print, printJson, remark } from "../shared/output.ts";
import { type OverlayNodeFlags, overlayNodeFlags, requestOfOverlay } from "./overlay-node.ts";
import { BUCKET_DEFAULT, contextFlag, requestOf, type RequestFlags } from "../kv/request-flags.ts";

interface KeyFlags extends OverlayNodeFlags {
  readonly bucket: string;
  readonly mode?: BucketMode;
  readonly r?: Level;
  readonly w?: Level;
  readonly context?: Uint8Array;
  readonly raw?: true;
}

interface Holders {
  readonly coordinator: string;
  readonly needed: number;
  readonly answered: number;
  readonly held: number;
}

export function describeOverlayPut(command: Command): void {
  keyFlags(command.argument("<key>").argument("<value>", "- for stdin"));
  contextFlag(command)
    .addOption(new Option("-w, --w <level>", "nodes that must hold it").argParser(level))
    .addOption(
      new Option("-m, --mode <mode>", "what it does to values it has not seen")
        .choices(["overwrite", "siblings"])
        .default("overwrite"),
    );
  examples(command, [
    ["gramme overlay put greeting hello", ""],
    ["gramme overlay put photo - < photo.jpg", "any bytes"],
    ["gramme overlay put cart book,pen --context TOKEN", "replace what a get --json saw"],
  ]);
  command.action(async (key: string, text: string, flags: KeyFlags) => {
    const value = text === "-" ? await readInput() : utf8Encode(text);
    const { receipt, context, elapsedMs } = await answerTo("put", flags, { key, value });
    if (flags.json) printJson({ key, stored: true, context, receipt, elapsedMs });
    else print(`stored, ${holders(receipt)}`);
  });
}

export function describeOverlayGet(command: Command): void {
  keyFlags(command.argument("<key>"))
    .addOption(new Option("-r, --r <level>", "nodes that must answer").argParser(level))
    .option("--raw", "the newest value's bytes, without a line break");
  examples(command, [
    ["gramme overlay get greeting", ""],
    ["gramme overlay get cart --json", "with siblings, context and receipt"],
  ]);
  command.action(async (key: string, flags: KeyFlags) => {
    const told = await answerTo("get", flags, { key });
    const isFound = told.done.kind === "found";
    if (!isFound) process.exitCode = EXIT.notFound;
    if (flags.json) return printJson(getDocument(key, told));
    if (!isFound) return remark("not found");
    printValues(told.done, flags.raw === true, "gramme overlay put");
  });
}

export function describeOverlayDelete(command: Command): void {
  contextFlag(keyFlags(command.argument("<key>"))).addOption(
    new Option("-w, --w <level>", "nodes that must hold the deletion").argParser(level),
  );
  examples(command, [["gramme overlay delete greeting", ""]]);
  command.action(async (key: string, flags: KeyFlags) => {
    const { done, receipt, context, elapsedMs } = await answerTo("delete", flags, { key });
    const existed = done.kind === "deleted" && done.existed;
    if (flags.json) printJson({ key, deleted: true, existed, context, receipt, elapsedMs });
    else print(existed ? `deleted, ${holders(receipt)}` : "nothing was there");
  });
}

function keyFlags(command: Command): Command {
  return overlayNodeFlags(command).addOption(
    new Option("-b, --bucket <name>", "the key's bucket")
      .env("GRAMME_BUCKET")
      .default(BUCKET_DEFAULT),
  );
}

async function answerTo(
  operation: Operation,
  flags: KeyFlags,
  about: { readonly key: string; readonly value?: Uint8Array },
): Promise<Told<Holders>> {
  const { bucket, mode = "overwrite", timeout, r, w, context } = flags;
  refuseTooLarge(about.value?.length ?? 0);
  const asked = given<RequestFlags>({ bucket, mode, timeout, r, w, context });
  const startedAt = performance.now();
  const done = await requestOfOverlay(flags, requestOf(operation, asked, about));
  const elapsedMs = Math.round((performance.now() - startedAt) * 1_000) / 1_000;
  const { coordinator, needed, answered, held } = done.receipt;
  const receipt = { coordinator, needed, answered: bitCount(answered), held: bitCount(held) };
  return { done, receipt, context: contextText(done), elapsedMs };
}

/** No node reads such a frame. */
function refuseTooLarge(bytes: number): void {
  if (bytes <= OVERLAY_RECORD_BYTES_MAX) return;
  const problem = `the value has ${bytes} bytes, and no overlay holds more than`;
  const hint = "Store it in a cluster, or in pieces";
  throw new GrammeError("VALUE_TOO_LARGE", `${problem} ${OVERLAY_RECORD_BYTES_MAX}`, { hint });
}

function holders({ held, needed }: Holders): string {
  return `held by ${held} nodes (needed ${needed})`;
}
