/**
 * Commands that list, count or delete all keys of a database, wherever in the cluster they are.
 */
import { keyIn } from "../../../client/request/user-key.ts";
import { throughLanes } from "../../../client/request/lanes.ts";
import { clientRequest } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { userKeyOf } from "../../../core/model/ring/key.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import type { PageAsk } from "../../../client/scan/key-pages.ts";
import { type Command, NO_KEYS, reads, writes } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { Glob } from "../session/glob.ts";
import { bucketOf, DATABASES } from "../session/keyspace.ts";
import { cursorOf, nameReply, scanOptions } from "./support/part-commands.ts";
import { Refusal, SYNTAX_ERROR } from "../resp/refusal.ts";
import { OK, type Reply } from "../resp/reply.ts";
import { looking, SeenKey } from "../session/seen-key.ts";
import type { Session } from "../session/session.ts";
import { optionOf } from "../resp/word.ts";
import { TYPES } from "./keys.ts";

/** Keys that are asked for at once where all are wanted. */
const PAGE = 1_000;

type Listing = Pick<PageAsk, "bucket" | "prefix" | "isOfRegisters" | "isHome">;
const ALONE = { keys: NO_KEYS, isAlone: true } as const;
const MEANWHILE = {
  concurrently: "What is there all the time comes; what comes or goes meanwhile may come.",
};
const DELETED = { concurrently: "It deletes what it finds: what is written meanwhile may stay." };

export const SCANNING_COMMANDS: readonly Command[] = [
  reads("scan", -2, "Keys, page by page; with MATCH, COUNT and TYPE.", scan, {
    ...ALONE,
    ...MEANWHILE,
  }),
  reads("keys", 2, "All keys that match.", keys, { ...ALONE, ...MEANWHILE }),
  reads("dbsize", 1, "How many keys there are; of more than some 20,000, about how many.", count, {
    ...ALONE,
    ...MEANWHILE,
  }),
  reads("randomkey", 1, "Some key.", randomKey, ALONE),
  writes("flushdb", -1, "Deletes all keys of the database.", flush, { ...ALONE, ...DELETED }),
  writes("flushall", -1, "Deletes all keys of all databases.", flushAll, { ...ALONE, ...DELETED }),
];

async function scan(session: Session, words: Words): Promise<Reply> {
  const cursor = cursorOf(words[1]!);
  const { glob, count: wanted, type } = scanOptions(words, 2);
  const { pages } = session.server;
  const part = await listing(session, session.bucket, glob?.prefix, cursor);
  const page = await pages.page({ ...part, cursor, count: wanted });
  const matching = page.keys.filter((key) => glob?.matches(userKeyOf(key)) !== false);
  const found = type === "" ? matching : await ofType(session, matching, type);
  return [String(page.next), found.map(shown)];
}

async function ofType(session: Session, all: readonly Key[], type: string): Promise<Key[]> {
  const are = await throughLanes(all, async (key) => {
    const { shape } = new SeenKey(await session.keyspace.ask(looking(key)));
    return shape !== undefined && TYPES[shape] === type;
  });
  return all.filter((_, index) => are[index]);
}

async function keys(session: Session, words: Words): Promise<Reply> {
  const glob = new Glob(bytesToBinary(words[1]!));
  const found: Uint8Array[] = [];
  for await (const page of allPages(session, session.bucket, glob.prefix)) {
    for (const key of page) if (glob.matches(userKeyOf(key))) found.push(shown(key));
  }
  return found;
}

async function count(session: Session): Promise<Reply> {
  return (await session.server.pages.count(await listing(session, session.bucket))).count;
}

async function randomKey(session: Session): Promise<Reply> {
  const { pages } = session.server;
  const part = await listing(session, session.bucket);
  // From a place that is drawn on, and from the beginning when nothing is behind it.
  const place = keyIn(session.bucket, crypto.getRandomValues(new Uint8Array(16)));
  for (let cursor of [pages.cursorAt(place), 0]) {
    do {
      const page = await pages.page({ ...part, cursor, count: 1 });
      if (page.keys.length > 0) return shown(page.keys[0]!);
      cursor = page.next;
    } while (cursor !== 0);
  }
  return null;
}

async function flush(session: Session, words: Words): Promise<Reply> {
  refuseOtherThanHow(words);
  await flushDatabase(session, session.bucket);
  return OK;
}

async function flushAll(session: Session, words: Words): Promise<Reply> {
  refuseOtherThanHow(words);
  for (let database = 0; database < DATABASES; database++) {
    await flushDatabase(session, bucketOf(database));
  }
  return OK;
}

/** It is over when it answers, whatever is asked for. */
function refuseOtherThanHow(words: Words): void {
  const isKnown = words.length === 1 || ["ASYNC", "SYNC"].includes(optionOf(words[1]));
  if (!isKnown || words.length > 2) throw new Refusal(SYNTAX_ERROR);
}

async function flushDatabase(session: Session, bucket: string): Promise<void> {
  for await (const page of allPages(session, bucket, "")) {
    await throughLanes(page, async (key) => {
      await session.keyspace.ask(clientRequest({ operation: "delete", key }));
    });
  }
}

async function* allPages(
  session: Session,
  bucket: string,
  prefix: string,
): AsyncGenerator<readonly Key[]> {
  const part = await listing(session, bucket, prefix);
  let cursor = 0;
  do {
    const page = await session.server.pages.page({ ...part, cursor, count: PAGE });
    yield page.keys;
    cursor = page.next;
  } while (cursor !== 0);
}

/**
 * What is listed: all, or where clients know slots this member's own part, since they ask every
 * member and add up. Refuses who may not read all that he would be shown the names of.
 */
async function listing(
  session: Session,
  bucket: string,
  prefix = "",
  cursor = 0,
): Promise<Listing> {
  const { slots } = session.server;
  const isOfRegisters = session.terms.mode === "cas";
  session.refuseUnlessAllowed("read", `${bucket}/${prefix}`);
  return {
    bucket,
    prefix,
    isOfRegisters,
    ...(slots !== undefined && { isHome: await slots.homeRule(cursor === 0) }),
  };
}

function shown(key: Key): Uint8Array {
  return nameReply(userKeyOf(key));
}
