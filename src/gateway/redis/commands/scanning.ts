/** Commands that list, count or delete all keys of a database, across the whole cluster. */
import { redisNameOf } from "../session/redis-key.ts";
import { mapConcurrent } from "../../../client/request/map-concurrent.ts";
import { clientRequest } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { binaryToBytes, bytesToBinary } from "../../../core/base/utf8.ts";
import type { KeyPage, KeyPageQuery, LastKeys } from "../../../client/scan/key-pages.ts";
import { NO_KEYS } from "../session/command-spec.ts";
import { type GatewayCommand, sessionCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { Glob } from "../../../core/commands/glob.ts";
import { parseCursor, parseScanOptions } from "../../../core/commands/scans.ts";
import { CommandFailure, SYNTAX_ERROR } from "../../../core/commands/command-failure.ts";
import { OK, type RespReply } from "../../../core/commands/reply.ts";
import type { RedisSession } from "../session/session.ts";
import { assertOptionsFit } from "../session/session-options.ts";
import { parseOption } from "../../../core/commands/arguments.ts";
import { isLocalLevel } from "../../../core/model/buckets/level.ts";
import { SUMMARY, TYPES } from "../../../core/commands/keys.ts";
import { audited } from "./support/audited-command.ts";
import { ISOLATED_DBSIZE, ISOLATED_KEYS, ISOLATED_SCAN } from "./support/isolated-listings.ts";
import { pause, runTask, type Task } from "../tasks/task.ts";
import { encodeInSteps } from "../resp/encode-in-steps.ts";

/** The page size for commands that visit every key. */
const PAGE = 1_000;
/** Enough deletes in flight to fill the batches of the network and the disk. */
const FLUSH_CONCURRENCY = 256;

type Listing = Pick<KeyPageQuery, "bucket" | "prefix" | "includes" | "r">;
const EXCLUSIVE = { keys: NO_KEYS, isExclusive: true } as const;

export const SCANNING_COMMANDS: readonly GatewayCommand[] = [
  sessionCommand(
    "readonly",
    "scan",
    -2,
    "Iterates over keys. Supports MATCH, COUNT and TYPE.",
    scan,
    {
      ...EXCLUSIVE,
      listing: ISOLATED_SCAN,
    },
  ),
  sessionCommand("readonly", "keys", 2, "Returns all keys that match a pattern.", keys, {
    ...EXCLUSIVE,
    listing: ISOLATED_KEYS,
  }),
  sessionCommand(
    "readonly",
    "dbsize",
    1,
    "Returns the number of keys. For a sharded bucket, it is an estimate above about 20,000.",
    count,
    {
      ...EXCLUSIVE,
      listing: ISOLATED_DBSIZE,
    },
  ),
  sessionCommand("readonly", "randomkey", 1, "Returns a random key.", randomKey, EXCLUSIVE),
  sessionCommand(
    "write",
    "flushdb",
    -1,
    "Deletes all keys in the selected database.",
    audited("flushdb", flush),
    EXCLUSIVE,
  ),
  sessionCommand(
    "write",
    "flushall",
    -1,
    "Deletes all keys in all databases.",
    audited("flushall", flushAll),
    EXCLUSIVE,
  ),
];

async function scan(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  const cursor = parseCursor(args[1]!);
  const { glob, count: requested, type } = parseScanOptions(args, 2);
  const part = await listing(session, session.bucket, glob?.prefix, cursor);
  const page = await session.server.cursors.page(part, cursor, requested);
  const matching = glob === undefined ? page.keys : await runTask(matchingKeys(page.keys, glob));
  const found = type === "" ? matching : await ofType(session, matching, type);
  return [String(page.cursor), found.map(keyReply)];
}

function* matchingKeys(all: readonly Key[], glob: Glob): Task<Key[]> {
  const matching: Key[] = [];
  for (const key of all) {
    if (glob.matches(redisNameOf(key))) matching.push(key);
    yield* pause();
  }
  return matching;
}

async function ofType(session: RedisSession, all: readonly Key[], type: string): Promise<Key[]> {
  const matchesType = await mapConcurrent(all, async (key) => {
    const { dataType } = await runTask(session.keyspace.send(key, SUMMARY, undefined));
    return dataType !== undefined && TYPES[dataType] === type;
  });
  return all.filter((_, index) => matchesType[index]);
}

async function keys(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  const glob = new Glob(bytesToBinary(args[1]!));
  const found: Uint8Array[] = [];
  const part = await listing(session, session.bucket, glob.prefix);
  for await (const page of allPages(session, part)) {
    for (const key of await runTask(matchingKeys(page, glob))) found.push(keyReply(key));
  }
  return runTask(encodeInSteps(found, session.protocol));
}

async function count(session: RedisSession): Promise<RespReply> {
  return session.server.pages.count(await listing(session, session.bucket));
}

async function randomKey(session: RedisSession): Promise<RespReply> {
  const key = await session.server.cursors.randomKey(await listing(session, session.bucket));
  return key === undefined ? null : keyReply(key);
}

async function flush(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  assertFlushMode(args);
  await deleteAll(session, await listing(session, session.bucket));
  return OK;
}

async function flushAll(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  assertFlushMode(args);
  const parts = await Promise.all(session.databases.map((bucket) => listing(session, bucket)));
  for (const part of parts) await deleteAll(session, part);
  return OK;
}

/** Accepts `ASYNC` and `SYNC`. In both cases the flush is complete when the reply is sent. */
function assertFlushMode(args: CommandArgs): void {
  const isKnown = args.length === 1 || ["ASYNC", "SYNC"].includes(parseOption(args[1]));
  if (!isKnown || args.length > 2) throw new CommandFailure(SYNTAX_ERROR);
}

async function deleteAll(session: RedisSession, part: Listing): Promise<void> {
  const remove = (key: Key): Promise<unknown> => {
    return session.keyspace.request(clientRequest({ operation: "delete", key }));
  };
  for await (const page of allPages(session, part)) {
    await mapConcurrent(page, remove, FLUSH_CONCURRENCY);
  }
}

/** Reads each page while the caller processes the previous one. */
async function* allPages(session: RedisSession, part: Listing): AsyncGenerator<readonly Key[]> {
  let after: LastKeys = {};
  const read = (): Promise<KeyPage> => {
    const page = session.server.pages.page({ ...part, after, count: PAGE });
    // A failure is thrown when the page is awaited, and is irrelevant if the caller stops earlier.
    page.catch(() => {});
    return page;
  };
  for (let reading: Promise<KeyPage> | undefined = read(); reading !== undefined;) {
    const page: KeyPage = await reading;
    after = { ...after, [page.order]: page.keys.at(-1) };
    reading = page.next === undefined ? undefined : read();
    yield page.keys;
  }
}

/**
 * Defines the keys to list. On the cluster listener these are only the keys that this node
 * coordinates, because cluster-aware clients query every node and combine the results. Throws
 * unless the token may read every key under the prefix.
 */
async function listing(
  session: RedisSession,
  bucket: string,
  prefix = "",
  cursor = 0,
): Promise<Listing> {
  const { slots } = session.server;
  session.assertAllowed("read", `${bucket}/${prefix}`);
  const { catalogue, regions } = session.server.layout();
  assertOptionsFit(catalogue, bucket, session.options);
  const { r } = session.options;
  const level =
    r === "default" ? (catalogue.get(bucket)?.r ?? session.server.settings.config.r) : r;
  const isLocal =
    regions.length > 1 && !catalogue.rules(bucket).isLinearizable && isLocalLevel(level);
  return {
    bucket,
    prefix: `${bucket}/${prefix}`,
    // Any other level could miss keys that a listing of all replicas finds.
    r: isLocal ? "local-quorum" : "default",
    ...(slots !== undefined && {
      includes: await slots.preferredCoordinatorRule(cursor === 0),
    }),
  };
}

function keyReply(key: Key): Uint8Array {
  return binaryToBytes(redisNameOf(key));
}
