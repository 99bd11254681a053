/**
 * The encoding of a log entry, which is the same in a message and in a log's row. The leader
 * encodes an entry once, and every other node only copies those bytes.
 *
 *     │ token │ count × group size │ the rows of the groups │ stamp │ fence │ replies │ holds │
 *       row: key · delta · result
 */
import { allocTransient, ByteReader, ByteWriter } from "../base/bytes.ts";
import { readBytes } from "../codec/field-codec.ts";
import { key } from "../codec/schema.ts";
import type { LogRow } from "../journal/written-row.ts";
import { NO_HOLDS, SCOPE_HOLD, type ScopeHold } from "../protocol/cross-partition.ts";
import { entryBytes, type LogEntry } from "./messages.ts";

/** The most bytes that an entry needs beside its groups, rows and replies. */
const HEAD_BYTES_MAX = 64;

/** Returns the entry with its encoding. */
export function withEncoding(entry: LogEntry): LogEntry & { readonly encoded: Uint8Array } {
  if (entry.encoded !== undefined) return entry as LogEntry & { readonly encoded: Uint8Array };
  const { token, groupSizes, rows, stamp, fenceMs, replies, holds } = entry;
  const bytes = HEAD_BYTES_MAX * (1 + holds.length) + 3 * groupSizes.length + entryBytes(entry);
  const writer = new ByteWriter(allocTransient(bytes));
  writer.varint(token);
  writer.varint(groupSizes.length);
  for (const size of groupSizes) writer.varint(size);
  for (const row of rows) {
    key.write(writer, row.key);
    writer.blob(row.delta);
    writer.blob(row.result);
  }
  writer.varint(stamp);
  writer.varint(fenceMs);
  writer.blob(replies);
  for (const hold of holds) SCOPE_HOLD.write(writer, hold);
  return { token, groupSizes, rows, stamp, fenceMs, replies, holds, encoded: writer.view() };
}

/** Returns undefined if the bytes are malformed. The entry keeps them, so they must not change. */
export function decodeEntry(encoded: Uint8Array): LogEntry | undefined {
  const reader = new ByteReader(encoded);
  const token = reader.varint();
  const groups = reader.varint();
  if (groups > reader.remaining) return undefined;
  // An array that grows from empty takes room for 17 elements.
  const groupSizes = new Array<number>(groups);
  let count = 0;
  for (let at = 0; at < groups; at++) {
    const size = (groupSizes[at] = reader.varint());
    if (size === 0 || (count += size) > reader.remaining) return undefined;
  }
  const rows = new Array<LogRow>(count);
  for (let at = 0; at < count && !reader.failed; at++) {
    rows[at] = { key: key.read(reader), delta: readBytes(reader), result: readBytes(reader) };
  }
  const stamp = reader.varint();
  const fenceMs = reader.varint();
  const replies = readBytes(reader);
  const holds = reader.remaining === 0 ? NO_HOLDS : readHolds(reader);
  return reader.finished
    ? { token, groupSizes, rows, stamp, fenceMs, replies, holds, encoded }
    : undefined;
}

function readHolds(reader: ByteReader): readonly ScopeHold[] {
  const holds = new Map<number, ScopeHold>();
  while (reader.remaining > 0 && !reader.failed) {
    const hold = SCOPE_HOLD.read(reader);
    if (holds.has(hold.scope)) reader.fail();
    holds.set(hold.scope, hold);
  }
  return [...holds.values()];
}
