/**
 * `gramme scan`: streams the contents of a bucket, one key per line.
 *
 *     user:1<TAB>alice            a key and its value; with --keys, only the key
 *     {"key":"user:1",…}          with --json, which is unambiguous for values with line breaks
 *
 * A slow reader slows the scan down, and closing the pipe ends it.
 */
import { once } from "node:events";
import type { Command } from "commander";
import { AnyBucket } from "../../client/api/buckets/any-bucket.ts";
import type { ConsistencyLevel } from "../../client/request/call-options.ts";
import { bytes } from "../../client/request/codec.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { OpenStoreScope } from "../../client/api/buckets.ts";
import { tupleToJson } from "../../client/request/tuple-json.ts";
import { isTupleKey, toFullKey, type UserKey } from "../../client/request/user-key.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { stringify } from "../../gateway/http/json-text.ts";
import { keyFields, valueFields } from "../../gateway/http/response.ts";
import { withCluster } from "../shared/cluster.ts";
import {
  clusterFlags,
  addExamples,
  integerIn,
  parseLevel,
  type ClusterFlags,
} from "../shared/flags.ts";
import { printStderr } from "../shared/output.ts";
import { bucketFlag, prefixOption } from "./request-flags.ts";

interface ScanFlags extends ClusterFlags {
  readonly bucket: string;
  readonly prefix?: UserKey;
  readonly keys?: true;
  readonly limit?: number;
  readonly r?: ConsistencyLevel;
}

const TAB = Uint8Array.of(0x09);
const LINE_END = Uint8Array.of(0x0a);

export function defineScan(command: Command): void {
  bucketFlag(clusterFlags(command))
    .addOption(prefixOption("list only"))
    .option("-k, --keys", "list keys without their values")
    .option(
      "-r, --r <level>",
      "replicas to require in a Dynamo bucket; a low level may miss keys",
      parseLevel,
    )
    .option("-l, --limit <count>", "stop after this many keys", integerIn(1, 2 ** 48));
  addExamples(command, [
    ["gramme scan", "list all keys and values, unsorted"],
    ["gramme scan --keys | wc -l", "count the keys"],
    ["gramme scan -b carts -p user: -l 10", "list ten keys that start with user:"],
    [`gramme scan -b orders -p '["ada"]'`, "list the tuple keys of one customer"],
  ]);
  command.action(async (flags: ScanFlags) => {
    await withCluster(flags, async (client) => {
      let isEmpty = true;
      for await (const { key, value } of entriesOf(client, flags)) {
        isEmpty = false;
        await write((flags.json ? jsonLineOf : lineOf)(key, value));
      }
      if (isEmpty && !flags.json) printNothingFound(flags.bucket);
    });
  });
}

async function* entriesOf(
  client: RemoteClient,
  flags: ScanFlags,
): AsyncGenerator<{ readonly key: UserKey; readonly value?: Uint8Array }> {
  const { prefix, limit, r, timeout: timeoutMs } = flags;
  const bucket = bucketOf(client, flags);
  if (flags.keys) for await (const key of bucket.keys({ prefix, limit, r })) yield { key };
  else yield* bucket.scan({ prefix, limit, r, timeoutMs });
}

/** A missing or mistyped `--bucket` would otherwise look like an empty store. */
export function printNothingFound(bucket: string): void {
  printStderr(`nothing found in bucket ${bucket} (for other buckets, see gramme bucket list)`);
}

/** Returns a handle that follows the catalogue's kind, and declares nothing. */
export function bucketOf(client: RemoteClient, { bucket }: Pick<ScanFlags, "bucket">): AnyBucket {
  toFullKey(bucket, "any");
  const scope = new OpenStoreScope(client, (key) => client.layout().ownersOf(key), client);
  return new AnyBucket(scope, bucket, bytes);
}

/** Returns a line in the format of an HTTP listing. */
export function jsonLineOf(key: UserKey, value?: Uint8Array, version?: string): string {
  return `${stringify({ ...keyFields(key), ...(value && valueFields(value)), version })}\n`;
}

/** Joins the raw key and value with a tab. A tuple key is printed as a JSON array. */
export function lineOf(key: UserKey, value?: Uint8Array): Uint8Array {
  const tail = value === undefined ? [LINE_END] : [TAB, value, LINE_END];
  const name = isTupleKey(key) ? JSON.stringify(tupleToJson(key)) : key;
  return Buffer.concat([typeof name === "string" ? utf8Encode(name) : name, ...tail]);
}

export async function write(line: string | Uint8Array): Promise<void> {
  if (!process.stdout.write(line)) await once(process.stdout, "drain");
}
