/** Reads the present state of a key for a change feed: for its snapshot, or to check an entry. */
import { callOf, type CommandCall } from "../../core/commands/command.ts";
import {
  READ_PARTS_SIGNATURE,
  READ_RANGE_SIGNATURE,
  READ_RECORD_SIGNATURE,
} from "../../core/commands/signatures.ts";
import type { FeedRead } from "../../core/feed/feed-filter.ts";
import { type KeyChange, keyChangesOf, valueOf } from "../../core/feed/key-changes.ts";
import { decodeRecord, digestOf } from "../../core/model/causality/record-codec.ts";
import { dataTypeOf, hasMarker, partPath } from "../../core/model/crdt/data-type.ts";
import { NO_EXPIRY_CHECK } from "../../core/model/crdt/stored-parts.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { EncodedChange } from "./change.ts";

export interface ReadReply<Reply> {
  readonly reply: Reply;
  /** The fencing token of the read. A Dynamo bucket has none. */
  readonly readAt: number | undefined;
}

/** Sends a command that reads one key. */
export type SendQuery = <Reply>(call: CommandCall<Reply>) => Promise<ReadReply<Reply>>;

/** A large collection arrives in changes with at most this many members. */
const MEMBERS_PER_CHANGE = 1_000;
const NO_ID = { high: 0, low: 0 };

/** `header` has the encoded live record of the key's own row. */
export async function* snapshotOf(
  key: Key,
  header: ReadReply<Uint8Array>,
  query: SendQuery,
): AsyncGenerator<readonly EncodedChange[], void> {
  const record = decodeRecord(header.reply)!;
  const dataType = dataTypeOf(record, NO_EXPIRY_CHECK);
  if (dataType === undefined) return;
  const id = digestOf(header.reply);
  if (dataType === "text" || !hasMarker(record)) {
    const paths = [...new Set(record.dots.map(({ path }) => path))];
    const read = header.readAt === undefined ? undefined : { readAt: header.readAt };
    return yield keyChangesOf([{ key, id, record, paths }]).map((change) => ({ ...change, read }));
  }
  const pathOf = (name?: string) => (name === undefined ? name : partPath(dataType, name));
  for (let after: string | undefined, count = 0; after !== undefined || count === 0; count++) {
    const bound = after !== undefined && { min: { name: after, isOpen: true } };
    const range = { by: "name", limit: MEMBERS_PER_CHANGE, ...bound } as const;
    const page = await query(callOf(READ_RANGE_SIGNATURE, { dataType, range })).catch(ifReplaced);
    // If the key has been deleted or replaced since, the feed will report that.
    if (page === undefined || page.reply.parts.length === 0) return;
    const { reply, readAt } = page;
    const last = reply.parts.length < reply.count ? reply.parts.at(-1)![0] : undefined;
    const change: EncodedChange = {
      kind: "collection",
      key,
      id: { high: id.high, low: (id.low + count) >>> 0 },
      dataType,
      parts: new Map(reply.parts.map(([name, value]) => [name, value])),
      expiresMs: reply.summary.expiresAtMs,
      read: readAt === undefined ? undefined : { readAt, after: pathOf(after), upTo: pathOf(last) },
    };
    yield [change];
    after = last;
  }
}

/** Returns what the store has now for the value or the parts that `read` names. */
export async function readKey(read: FeedRead, query: SendQuery): Promise<KeyChange> {
  const { key, dataType } = read;
  if (dataType === "text") {
    const { reply } = await query(callOf(READ_RECORD_SIGNATURE, undefined));
    return valueOf({ key, id: NO_ID, record: decodeRecord(reply)! });
  }
  const all = [...read.names];
  const parts = new Map<string, Uint8Array | undefined>(all.map((name) => [name, undefined]));
  let expiresMs: number | undefined;
  for (let from = 0, count = MEMBERS_PER_CHANGE; from === 0 || from < all.length;) {
    const names = all.slice(from, from + count);
    try {
      const call = callOf(READ_PARTS_SIGNATURE, { dataType, names });
      const { reply } = (await query(call).catch(ifReplaced)) ?? {};
      for (const [name, value] of reply?.parts ?? []) parts.set(name, value);
      if (read.expiresMs !== undefined) {
        expiresMs = reply?.summary.dataType && reply.summary.expiresAtMs;
      }
      from += count;
    } catch (error) {
      if (!GrammeError.is(error, "VALUE_TOO_LARGE") || names.length < 2) throw error;
      count = names.length >> 1;
    }
  }
  return { kind: "collection", key, id: NO_ID, dataType, parts, expiresMs };
}

/** A key that has another type now has none of the parts. */
function ifReplaced(error: unknown): undefined {
  if (!GrammeError.is(error, "WRONG_TYPE")) throw error;
}
