/** `SCAN`, `KEYS` and `DBSIZE` in a script or a `MULTI` block. See docs/internals/listings.md. */
import { binaryToBytes, bytesToBinary } from "../../../../core/base/utf8.ts";
import { Glob } from "../../../../core/commands/glob.ts";
import { TYPES } from "../../../../core/commands/keys.ts";
import type { RespReply } from "../../../../core/commands/reply.ts";
import { parseCursor, parseScanOptions } from "../../../../core/commands/scans.ts";
import {
  type Key,
  type KeyBounds,
  prefixBounds,
  USER_KEY_BYTES_MAX,
  userKeyOf,
} from "../../../../core/model/keys/key.ts";
import { RANGE_END, RANGE_ROWS_MAX } from "../../../../core/protocol/range.ts";
import type { KeyWithType, ListedKeys } from "../../../../core/protocol/transaction.ts";
import type { CommandArgs } from "../../resp/command-reader.ts";
import type { IsolatedListing, ListingSession } from "../../session/data-session.ts";
import { redisNameOf } from "../../session/redis-key.ts";
import { cursorOf } from "../../session/scan-cursors.ts";
import { pause, type Task } from "../../tasks/task.ts";

/** One `SCAN` stays within the limits of a transaction, whatever its `COUNT` is. */
const SCAN_PAGES_MAX = 8;
const SEARCH_PAGES_MAX = 32;
const REMEMBERED_MAX = 4_096;

/** The positions of recent cursors, oldest first. A program that runs again needs them again. */
const positions = new Map<string, string>();

export const ISOLATED_SCAN: IsolatedListing = {
  prefixOf: (args) => parseScanOptions(args, 2).glob?.prefix ?? "",
  run: scan,
};

export const ISOLATED_KEYS: IsolatedListing = {
  prefixOf: (args) => new Glob(bytesToBinary(args[1]!)).prefix,
  *run(session, args) {
    const glob = new Glob(bytesToBinary(args[1]!));
    return yield* namesOf((yield* list(session, boundsOf(glob.prefix))).keys, glob);
  },
};

export const ISOLATED_DBSIZE: IsolatedListing = {
  prefixOf: () => "",
  *run(session) {
    return (yield* list(session, boundsOf(""))).keys.length;
  },
};

function* scan(session: ListingSession, args: CommandArgs): Task<RespReply> {
  const cursor = parseCursor(args[1]!);
  const { glob, count, type } = parseScanOptions(args, 2);
  const { from, to } = boundsOf(glob?.prefix ?? "");
  const start = cursor === 0 ? from : yield* positionOf(session, cursor, { from, to });
  const pages = Math.min(SCAN_PAGES_MAX, Math.ceil((count + 1) / RANGE_ROWS_MAX));
  const rest = { from: start > from ? start : from, to };
  const { keys, next } = yield* list(session, rest, count + 1, pages);
  // Another node can find the position of a cursor only if it is an existing key.
  const length = next === undefined ? count : Math.min(count, Math.max(1, keys.length - 1));
  const position = keys.length > length ? userKeyOf(keys[length]![0]) : next;
  const found = keys.slice(0, length).filter(([, each]) => type === "" || TYPES[each] === type);
  const names = yield* namesOf(found, glob);
  return [`${position === undefined ? 0 : remember(session, position)}`, names];
}

function* list(
  session: ListingSession,
  { from, to }: KeyBounds,
  count = Infinity,
  pagesMax = Infinity,
): Task<ListedKeys> {
  const keys: KeyWithType[] = [];
  let next: string | undefined = from;
  for (let pages = 0; next !== undefined && keys.length < count && pages < pagesMax; pages++) {
    if (pages > 0) yield* pause();
    const limit = Math.min(RANGE_ROWS_MAX, count - keys.length);
    const page = session.list({ from: next, to, limit, isChecked: true });
    for (const key of page.keys) keys.push(key);
    next = page.next;
  }
  return { keys, next };
}

/** The scan starts again if the cursor's key is not found, because it may repeat keys. */
function* positionOf(session: ListingSession, cursor: number, bounds: KeyBounds): Task<string> {
  const known = positions.get(`${cursor} ${session.bucket}`);
  if (known !== undefined) return known;
  let from: string | undefined = bounds.from;
  for (let pages = 0; from !== undefined && pages < SEARCH_PAGES_MAX; pages++) {
    const page = session.list({ from, to: bounds.to, limit: RANGE_ROWS_MAX, isChecked: false });
    const found = page.keys.find(([key]) => cursorOf(key, session.partitionCount) === cursor);
    if (found !== undefined) {
      remember(session, userKeyOf(found[0]));
      return userKeyOf(found[0]);
    }
    from = page.next;
    yield* pause();
  }
  return bounds.from;
}

/** Returns the cursor of the position. */
function remember({ bucket, partitionCount }: ListingSession, position: string): number {
  const cursor = cursorOf(`${bucket}/${position}` as Key, partitionCount);
  const id = `${cursor} ${bucket}`;
  positions.delete(id);
  positions.set(id, position);
  if (positions.size > REMEMBERED_MAX) positions.delete(positions.keys().next().value!);
  return cursor;
}

function boundsOf(prefix: string): KeyBounds {
  const from = prefix.slice(0, USER_KEY_BYTES_MAX);
  return { from, to: /^\xff*$/.test(from) ? RANGE_END : prefixBounds(from).to };
}

function* namesOf(keys: readonly KeyWithType[], glob: Glob | undefined): Task<Uint8Array[]> {
  const names: Uint8Array[] = [];
  for (const [key] of keys) {
    const name = redisNameOf(key);
    if (glob?.matches(name) !== false) names.push(binaryToBytes(name));
    yield* pause();
  }
  return names;
}
