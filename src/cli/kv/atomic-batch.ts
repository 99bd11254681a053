/** `gramme atomic-batch`: writes tuple keys that have the same first part, all or none. */
import type { Command } from "commander";
import { encodeAtomicBatch, readAtomicResults } from "../../client/api/atomic-batch.ts";
import type { BatchItem } from "../../client/api/batch.ts";
import { bytes } from "../../client/request/codec.ts";
import { parseTuple, tupleToJson } from "../../client/request/tuple-json.ts";
import type { TupleKey } from "../../client/request/user-key.ts";
import { formatCount } from "../../core/base/format-count.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { sendRequest, withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples } from "../shared/flags.ts";
import { print, printJson } from "../shared/output.ts";
import { buildRequest, type RequestFlags, requestFlags, ttlFlag } from "./request-flags.ts";

type Item = BatchItem<Uint8Array> & { readonly key: TupleKey };

export function defineAtomicBatch(command: Command): void {
  command.argument("<writes...>", "put KEY VALUE or delete KEY, where KEY is a JSON array");
  ttlFlag(requestFlags(command, ["read", "write"], ["overwrite", "siblings", "lww", "merge"]));
  addExamples(command, [[`gramme atomic-batch put '["ada",2]' tea delete '["ada",1]'`, ""]]);
  command.action(async (args: readonly string[], flags: RequestFlags) => {
    const items = parseItems(args);
    const { value } = encodeAtomicBatch(flags.bucket, bytes, items);
    const target = { key: items[0]!.key, value };
    const done = await withCluster(flags, (client) => {
      return sendRequest(client, buildRequest(client, "batch", flags, target));
    });
    if (!flags.json) return print(`stored ${formatCount(items.length, "write")} atomically`);
    const types = items.map(({ type }) => type);
    const results = readAtomicResults(types, done).map((result, index) => {
      const item = { type: result.type, tuple: tupleToJson(items[index]!.key) };
      if (result.type === "delete") return { ...item, existed: result.existed };
      return { ...item, context: result.context.toString() };
    });
    printJson({ results });
  });
}

function parseItems(args: readonly string[]): readonly Item[] {
  const items: Item[] = [];
  for (let at = 0; at < args.length; at += args[at] === "put" ? 3 : 2) {
    const [type, key, value] = args.slice(at, at + 3);
    if (type === "put" && value !== undefined) {
      items.push({ type, key: parseTuple(key!), value: utf8Encode(value) });
    } else if (type === "delete" && key !== undefined) {
      items.push({ type, key: parseTuple(key) });
    } else {
      const rest = JSON.stringify(args.slice(at, at + 3).join(" "));
      throw new CommandError(EXIT.usage, `expected put KEY VALUE or delete KEY, got ${rest}`);
    }
  }
  return items;
}
