/** `gramme atomic-batch`: writes keys of one partition if all checks hold, all or none. */
import type { Command } from "commander";
import {
  type AtomicBatchCheck,
  type AtomicBatchItem,
  checkAtomicBatchSize,
  readAtomicResults,
  toAtomicBatch,
} from "../../client/api/atomic-batch.ts";
import { batchKeysOf } from "../../core/protocol/atomic-batch.ts";
import { toUserKey, type UserKey } from "../../client/request/user-key.ts";
import { keyFields } from "../../gateway/http/response.ts";
import { bytes } from "../../client/request/codec.ts";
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
]);
const FORMS_TEXT = [...FORMS].map(([word, names]) => [word, ...names].join(" ")).join(" | ");

interface Steps {
  readonly items: AtomicBatchItem<Uint8Array>[];
  readonly checks: AtomicBatchCheck[];
}

export function defineAtomicBatch(command: Command): void {
  command.argument("<steps...>", `${FORMS_TEXT}. A KEY that starts with [ is a tuple`);
  ttlFlag(requestFlags(command, ["read", "write"]));
  addExamples(command, [
    [`gramme atomic-batch put '["ada",2]' tea delete '["ada",1]'`, ""],
    ["gramme atomic-batch -b stock if-version {a}x V put {a}y 1", "V is from get --json"],
  ]);
  command.action(async (args: readonly string[], flags: RequestFlags) => {
    const { items, checks } = parseSteps(args);
    const batch = toAtomicBatch({ name: flags.bucket, codec: bytes }, items, { checks });
    checkAtomicBatchSize(batch);
    const target = { key: toUserKey(batchKeysOf(batch)[0]!), body: batch };
    const done = await withCluster(flags, (client) => {
      return sendRequest(client, buildRequest("batch", flags, target));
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

function parseSteps(args: readonly string[]): Steps {
  const { items, checks }: Steps = { items: [], checks: [] };
  for (let at = 0; at < args.length;) {
    const word = args[at]!;
    const end = at + 1 + (FORMS.get(word)?.length ?? Infinity);
    if (end > args.length) {
      const rest = JSON.stringify(args.slice(at, at + 3).join(" "));
      throw new CommandError(EXIT.usage, `expected ${FORMS_TEXT}, got ${rest}`);
    }
    const [name, text = ""] = args.slice(at + 1, end) as [string, string?];
    const key: UserKey = name.startsWith("[") ? parseTuple(name) : name;
    if (word === "put") items.push({ type: word, key, value: utf8Encode(text) });
    else if (word === "delete") items.push({ type: word, key });
    else if (word === "add") {
      items.push({ type: word, key, amount: text.trim() === "" ? NaN : Number(text) });
    } else if (word === "if-version") checks.push({ key, ifVersion: text });
    else if (word === "if-absent") checks.push({ key, ifAbsent: true });
    else {
      checks.push({
        prefix: parseTuple(name, "the prefix"),
        ifVersions: text === "" ? [] : text.split(","),
      });
    }
    at = end;
  }
  return { items, checks };
}
