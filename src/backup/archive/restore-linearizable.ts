/**
 * Restores the keys of linearizable buckets. Each write is a command that goes through the bucket's
 * log, so it is ordered with the writes of clients, obeys unique indexes and size limits, and
 * reaches a change feed as one commit. Keys are compared by their content.
 *
 *     in the cluster    default                              with overwrite
 *     no record         a write, unless a client is faster   a write
 *     the same content  present                              present
 *     other content     skipped as changed                   a write
 *     deleted, expired  skipped as deleted                   a write
 *
 * A large collection takes several writes. During them, a note in the bucket `_consumers` says that
 * it is unfinished. Without that note, the next restore could not tell the missing members from
 * those that a client has removed.
 */
import { createHash } from "node:crypto";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { isTooLargeToReplace } from "../../client/request/large-replacement.ts";
import { bytesEqual, EMPTY_BYTES } from "../../core/base/bytes.ts";
import { parseDecimal } from "../../core/base/decimal.ts";
import { callOf } from "../../core/commands/command.ts";
import {
  type KeyContent,
  READ_ROWS_SIGNATURE,
  RESTORE_SIGNATURE,
  STORE_PARTS_SIGNATURE,
} from "../../core/commands/signatures.ts";
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import type { CausalRecord } from "../../core/model/causality/record.ts";
import { Collection } from "../../core/model/crdt/collection.ts";
import { hasMarker, keyTypeOf, partName } from "../../core/model/crdt/data-type.ts";
import { type Part, partsBytes } from "../../core/model/crdt/part.ts";
import {
  effectiveExpiryOf,
  NO_EXPIRY_CHECK,
  visibleText,
} from "../../core/model/crdt/stored-parts.ts";
import { CONSUMERS_BUCKET } from "../../core/model/buckets/catalogue.ts";
import { chunkNumberOf } from "../../core/model/keys/collection-row.ts";
import { type Key, keyOf } from "../../core/model/keys/key.ts";
import type { KeyClient } from "./key-client.ts";
import type { KeyRestoreResult } from "./restore-tally.ts";
import type { SavedKey } from "./snapshot.ts";

interface Options {
  readonly overwrite: boolean;
  readonly dryRun: boolean;
}

/** One write keeps the log of its partition busy for a few milliseconds. */
const PAGE = { partsMax: 2_048, bytesMax: 1024 * 1024 };
const NOTE_TTL_MS = 30 * 24 * 60 * 60 * 1_000;

export async function restoreThroughCommitLog(
  client: KeyClient,
  saved: SavedKey,
  { overwrite, dryRun }: Options,
): Promise<KeyRestoreResult> {
  const { key } = saved;
  const record = await client.read(key);
  const content = contentOf(saved.record, saved.chunks, Date.now());
  if (content === undefined) return "expired";
  const found = record.isTombstone ? "absent" : await compare(client, key, record, content);
  if (found === "equal") return "present";
  const isUnfinished = found === "subset" && !(await client.read(noteOf(key))).isTombstone;
  if (!overwrite && !isUnfinished && record.context.length > 0) {
    return found === "absent" ? "deleted" : "changed";
  }
  const start = overwrite ? "replace" : isUnfinished ? "continue" : "create";
  if (!dryRun && !(await write(client, key, content, start))) return "changed";
  return found === "absent" || isUnfinished ? "created" : "replaced";
}

/** Replaces values of one partition in one write, so that they can exchange unique fields. */
export function replaceTogether(client: KeyClient, all: readonly SavedKey[]): Promise<void> {
  return client.mutateTogether(
    all.map(({ key, record, chunks }) => {
      const content = contentOf(record, chunks, NO_EXPIRY_CHECK)!;
      return [key, callOf(RESTORE_SIGNATURE, { ...content, ifAbsent: false })];
    }),
  );
}

/** Returns what a read would show. Of the siblings of a Dynamo bucket, that is the newest. */
export function contentOf(
  header: CausalRecord,
  chunks: SavedKey["chunks"],
  wallMs: number,
): KeyContent | undefined {
  const expiresAtMs = effectiveExpiryOf(header, wallMs);
  const value = visibleText(header, wallMs);
  if (value !== undefined) {
    const isCounter = keyTypeOf(header, wallMs) === "counter" && parseDecimal(value) !== undefined;
    return { dataType: "text", parts: [["", value]], isCounter, expiresAtMs };
  }
  const rows = Collection.of(header);
  for (const { key, record } of chunks) {
    const number = chunkNumberOf(key);
    if (number !== undefined) rows.setRow(number, decodeRecord(record)!);
  }
  const dataType = rows.dataType(wallMs);
  if (dataType === undefined || dataType === "text") return undefined;
  const order = rows.nameOrder(dataType);
  const parts = Array.from(order.paths(0, order.size), (path): Part => {
    const part = rows.value(path);
    if (part !== undefined) return [partName(path), part];
    throw new GrammeError("DAMAGED", "a part of the collection has no valid value");
  });
  return { dataType, parts, isCounter: false, expiresAtMs };
}

/** With `subset`, the cluster's key differs from the saved one only in parts that it lacks. */
async function compare(
  client: KeyClient,
  key: Key,
  header: CausalRecord,
  { dataType, parts, expiresAtMs }: KeyContent,
): Promise<"equal" | "subset" | "different"> {
  if (effectiveExpiryOf(header, NO_EXPIRY_CHECK) !== expiresAtMs) return "different";
  const saved = new Map(parts.map(([name, value]) => [name, value]));
  const missing = new Set(saved.keys());
  const isSaved = ([name, value]: Part): boolean => {
    missing.delete(name);
    return saved.has(name) && bytesEqual(saved.get(name)!, value);
  };
  if (hasMarker(header)) {
    for (let cursor: number | undefined; cursor !== 0;) {
      const input = { dataType: undefined, cursor: cursor ?? 0 };
      const page = await client.run(key, callOf(READ_ROWS_SIGNATURE, input));
      if (page.summary.dataType !== dataType || !page.parts.every(isSaved)) return "different";
      cursor = page.cursor;
    }
  } else {
    const current = contentOf(header, [], NO_EXPIRY_CHECK);
    if (current?.dataType !== dataType || !current.parts.every(isSaved)) return "different";
  }
  return missing.size === 0 ? "equal" : "subset";
}

/** Returns false if a client has created the key before the first write, or deleted it since. */
async function write(
  client: KeyClient,
  key: Key,
  content: KeyContent,
  start: "create" | "replace" | "continue",
): Promise<boolean> {
  const { dataType, parts: all } = content;
  const store = async (parts: readonly Part[], isFirst: boolean): Promise<boolean> => {
    if (isFirst && start !== "continue") {
      const input = { ...content, parts, ifAbsent: start === "create" };
      return client.run(key, callOf(RESTORE_SIGNATURE, input));
    }
    // A member that a client has written since the first page is newer than the restore.
    const input = { dataType, parts, mode: "put-new", ifExists: true } as const;
    return (await client.run(key, callOf(STORE_PARTS_SIGNATURE, input))).isStored;
  };
  let [hasNote, isStored] = [start === "continue", true];
  for (let at = 0, count = PAGE.partsMax; at < all.length && isStored;) {
    const page = all.slice(at, at + count);
    if (page.length > 1 && partsBytes(page) > PAGE.bytesMax) {
      count = page.length >> 1;
      continue;
    }
    if (page.length < all.length && !hasNote) {
      await client.put(noteOf(key), EMPTY_BYTES, NOTE_TTL_MS);
      hasNote = true;
    }
    try {
      isStored = await store(page, at === 0);
      at += page.length;
      count = Math.min(PAGE.partsMax, count + (count >> 3) + 1);
    } catch (error) {
      if (!GrammeError.is(error, "VALUE_TOO_LARGE")) throw error;
      if (isTooLargeToReplace(error)) await client.delete(key);
      else if (page.length < 2) throw error;
      else count = page.length >> 1;
    }
  }
  if (hasNote) await client.delete(noteOf(key));
  return isStored;
}

/** The keys of consumers begin with the name of a bucket, which has no parentheses. */
function noteOf(key: Key): Key {
  return keyOf(CONSUMERS_BUCKET, `(restore)/${createHash("sha256").update(key).digest("hex")}`);
}
