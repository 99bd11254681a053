/** `gramme collection show` and `change`: read and change sets, maps, sorted sets and lists. */
import { InvalidArgumentError, Option, type Command } from "commander";
import {
  changeCollection,
  type CollectionChange,
} from "../../client/api/collections/collection-change.ts";
import type { Member, MemberPage } from "../../client/api/collections/collection-reader.ts";
import type { ConsistencyLevel } from "../../client/request/call-options.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { parseScore } from "../../core/model/crdt/score.ts";
import { memberPageDocument, resultDocument } from "../../gateway/http/member-page.ts";
import { stringify } from "../../gateway/http/json-text.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import {
  addExamples,
  type ClusterFlags,
  clusterFlags,
  integerIn,
  parseLevel,
} from "../shared/flags.ts";
import { print, printStderr } from "../shared/output.ts";
import { addSubcommand } from "../shared/subcommands.ts";
import { bucketFlag, keyArgument, parseKey } from "./request-flags.ts";
import { bucketOf, lineOf, write } from "./scan.ts";

interface CollectionFlags extends ClusterFlags {
  readonly bucket: string;
  readonly tuple?: true;
}

interface ShowFlags extends CollectionFlags {
  readonly r?: ConsistencyLevel;
  readonly member?: string;
  readonly reverse?: true;
  readonly offset?: number;
  readonly limit?: number;
  readonly min?: number;
  readonly max?: number;
}

/** The arguments of each operation. Brackets mark an optional one, and dots a repeated one. */
const OPERATIONS: Readonly<Record<CollectionChange["op"], string>> = {
  "counter.add": "amount [ttlMs]",
  "set.add": "members...",
  "set.delete": "members...",
  "map.set": "field value",
  "map.add": "field amount",
  "map.delete": "field",
  "sorted-set.set": "member score",
  "sorted-set.add": "member amount",
  "sorted-set.delete": "member",
  "list.push": "values...",
  "list.unshift": "value",
  "list.pop": "",
  "list.shift": "",
  "list.trim": "start [end]",
};
const NUMBERS = new Set(["amount", "score", "start", "end", "ttlMs"]);
const COUNT = integerIn(0, 2 ** 48);
/** A node returns fewer members if they are large. */
const PAGE_MEMBERS = 256;

export function defineCollection(command: Command): void {
  defineShow(addSubcommand(command, "show", "List the members of a collection in order"));
  defineChange(addSubcommand(command, "change", "Add, change or remove members"));
  addExamples(command, [
    ["gramme collection change points sorted-set.add ada 3", ""],
    ["gramme collection show points --reverse --limit 10", "the ten highest scores"],
  ]);
}

function defineShow(command: Command): void {
  bucketFlag(clusterFlags(keyArgument(command)))
    .option("-r, --r <level>", "replicas that must respond", parseLevel)
    .option("-l, --limit <count>", "stop after this many members", COUNT)
    .option("--offset <count>", "skip this many members", COUNT)
    .option("--reverse", "start at the end, or at the highest score")
    .option("--min <score>", "for a sorted set: the lowest score", parseBound)
    .option("--max <score>", "for a sorted set: the highest score", parseBound)
    .addOption(
      new Option("--member <name>", "show only this member or field, and its rank").conflicts([
        "limit",
        "offset",
        "reverse",
        "min",
        "max",
      ]),
    );
  addExamples(command, [
    ["gramme collection show jobs", "list all members"],
    ["gramme collection show jobs --limit 0", "show only the type and size"],
    ["gramme collection show points --member ada", "show a score and its rank"],
  ]);
  command.action(show);
}

function show(key: string, flags: ShowFlags): Promise<void> {
  const { member, reverse, min, max, r, timeout: timeoutMs } = flags;
  return withCluster(flags, async (client) => {
    const collection = bucketOf(client, flags).collection(parseKey(key, flags));
    let remaining = flags.limit ?? Infinity;
    let cursor: string | undefined = undefined;
    do {
      const offset: number | undefined = cursor === undefined ? flags.offset : 0;
      const limit = Math.min(remaining, PAGE_MEMBERS);
      const page: MemberPage = await (member === undefined
        ? collection.page({ reverse, min, max, offset, limit, cursor }, { r, timeoutMs })
        : collection.find(member, { r, timeoutMs }));
      const isMissing =
        page.type === undefined || (member !== undefined && page.rank === undefined);
      if (isMissing && cursor === undefined) process.exitCode = EXIT.notFound;
      if (flags.json) await write(`${stringify(memberPageDocument(page))}\n`);
      else {
        if (cursor === undefined) printStderr(isMissing ? "not found" : headingOf(page));
        for (const item of page.items) await write(memberLine(item));
      }
      remaining -= page.items.length;
      cursor = page.cursor;
    } while (cursor !== undefined && remaining > 0);
  });
}

function headingOf({ type, size, rank }: MemberPage): string {
  return `${type} of size ${size}${rank === undefined ? "" : `, rank ${rank}`}`;
}

function memberLine({ name, value, score }: Member): Uint8Array {
  if (name === undefined) return lineOf(value!);
  return lineOf(name, score === undefined ? value : utf8Encode(String(score)));
}

function parseBound(text: string): number {
  const score = parseScore(utf8Encode(text));
  if (score === undefined) throw new InvalidArgumentError("Expected a number, inf or -inf.");
  return score;
}

function defineChange(command: Command): void {
  keyArgument(command).argument("<operation>").argument("[arguments...]");
  bucketFlag(clusterFlags(command));
  command.option("-w, --w <level>", "replicas that must acknowledge", parseLevel);
  const usages = Object.entries(OPERATIONS).map(([op, names]) => `  ${op} ${names}`.trimEnd());
  command.addHelpText("after", `\nOperations:\n${usages.join("\n")}`);
  addExamples(command, [
    ["gramme collection change online set.add ada grace", ""],
    ["gramme collection change jobs list.shift", "remove and print the first element"],
  ]);
  command.action(change);
}

async function change(
  key: string,
  op: string,
  args: readonly string[],
  flags: CollectionFlags & { readonly w?: ConsistencyLevel },
): Promise<void> {
  const parsed = parseChange(op, args);
  const result = await withCluster(flags, (client) => {
    const bucket = bucketOf(client, flags);
    return changeCollection(bucket, parseKey(key, flags), parsed, {
      w: flags.w,
      timeoutMs: flags.timeout,
    });
  });
  const isEmpty = result === undefined && (op === "list.pop" || op === "list.shift");
  if (isEmpty) process.exitCode = EXIT.notFound;
  if (flags.json) print(stringify(resultDocument(result)));
  else if (isEmpty) printStderr("the list is empty");
  else if (result instanceof Uint8Array) await write(lineOf(result));
  else print(String(result ?? "done"));
}

function parseChange(op: string, args: readonly string[]): CollectionChange {
  if (!Object.hasOwn(OPERATIONS, op)) {
    const known = Object.keys(OPERATIONS).join(", ");
    throw new CommandError(EXIT.usage, `unknown operation ${op}`, `Use one of ${known}.`);
  }
  const usage = OPERATIONS[op as CollectionChange["op"]];
  const names = usage.match(/\w+/g) ?? [];
  const isRepeated = usage.endsWith("...");
  const required = names.length - (usage.endsWith("]") ? 1 : 0);
  if (args.length < required || (args.length > names.length && !isRepeated)) {
    const problem = `${op} takes ${usage === "" ? "no arguments" : `the arguments: ${usage}`}`;
    throw new CommandError(EXIT.usage, problem, "See gramme collection change --help.");
  }
  const fields = names.slice(0, args.length).map((name, at) => {
    const parse = (text: string): unknown => parseArgument(name, text);
    return [name, isRepeated ? args.map(parse) : parse(args[at]!)];
  });
  return { op, ...Object.fromEntries(fields) } as CollectionChange;
}

function parseArgument(name: string, text: string): string | number | Uint8Array {
  if (name.startsWith("value")) return utf8Encode(text);
  if (!NUMBERS.has(name)) return text;
  const number = parseScore(utf8Encode(text));
  if (number !== undefined) return number;
  const remedy = "See gramme collection change --help.";
  throw new CommandError(EXIT.usage, `${name} must be a number, got ${text}`, remedy);
}
