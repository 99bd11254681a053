/**
 * The programs that the Redis gateway sends in a transaction, and their results. A program is a
 * script, a `MULTI` block or one command. A batch has the programs of one run (`runs.ts`).
 */
import { ByteReader, ByteWriter } from "../../../core/base/bytes.ts";
import { fromBinary, toBinary } from "../../../core/base/utf8.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import type { PubSubMessage } from "../../../core/wire/pubsub-codec.ts";
import { type Grant, PERMISSIONS } from "../../../net/auth/grant.ts";
import { isSliceOver, nextSlice } from "../../../net/time-slice.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { REPLY, type RespReply } from "../../../core/commands/reply.ts";
import type { RespVersion } from "../resp/reply-writer.ts";
import type { Task } from "../tasks/task.ts";

/** A block can have hundreds of thousands of commands. The time is checked after this many. */
const ITEMS_PER_STEP = 256;

export interface Program {
  readonly bucket: string;
  /** The number by which the caller knows the bucket, or -1. */
  readonly database: number;
  readonly protocol: RespVersion;
  /** The grants of the caller's token, or undefined if the gateway has no tokens. */
  readonly grants: readonly Grant[] | undefined;
  /** The name of that token, to whose time share the run is charged. */
  readonly token: string | undefined;
  /** The program has no effect if one of these keys has another version. */
  readonly watched: readonly (readonly [key: Key, version: Uint8Array])[];
  /** The program is aborted with `TOO_MANY_STEPS` after this many steps. 0 sets no limit. */
  readonly stepsMax: number;
  /** A script appears as `EVALSHA` or `EVALSHA_RO`. */
  readonly commands: readonly CommandArgs[];
}

export interface ProgramBatch {
  /** A key of the slot, or of the grouped bucket. */
  readonly key: Key;
  readonly programs: readonly Program[];
  /** Scripts by their digest. They are sent only after the coordinator has reported one missing. */
  readonly sources: readonly (readonly [sha: string, source: Uint8Array])[];
  /** The final time limit, or 0 if a long run may follow. See `tasks/time-limit.ts`. */
  readonly limitMs: number;
}

export interface ProgramResult {
  /** One reply for each command, or null if a watched key has changed. */
  readonly replies: readonly RespReply[] | null;
  /** The messages and keyspace events that the gateway publishes after the commit. */
  readonly messages: readonly PubSubMessage[];
  readonly writtenKeys: readonly Key[];
}

/** Unless the status is `done`, nothing was written. Programs without a result have not run. */
export type ProgramBatchResult =
  | { readonly status: "done"; readonly results: readonly ProgramResult[] }
  | { readonly status: "needs-sources" | "needs-time" }
  | { readonly status: "aborted"; readonly error: string };

export function* encodePrograms({
  key,
  programs,
  sources,
  limitMs,
}: ProgramBatch): Task<Uint8Array> {
  const writer = new ByteWriter();
  writer.binary(key);
  writer.varint(programs.length);
  for (const program of programs) {
    const { bucket, database, protocol, grants, token, watched, stepsMax, commands } = program;
    writer.binary(bucket);
    writer.u8(database + 1);
    writer.u8(protocol);
    writer.u8(grants === undefined ? 0 : 1);
    writeList(writer, grants ?? [], ({ permission, prefix }) => {
      writer.u8(PERMISSIONS.indexOf(permission));
      writer.binary(prefix);
    });
    writer.binary(token ?? "");
    writePairs(writer, watched);
    writer.varint(stepsMax);
    yield* writeLongList(writer, commands, (args) =>
      writeList(writer, args, (arg) => writer.blob(arg)),
    );
  }
  writePairs(writer, sources);
  writer.varint(limitMs);
  return writer.finish();
}

export function* decodePrograms(bytes: Uint8Array): Task<ProgramBatch | undefined> {
  const reader = new ByteReader(bytes);
  const key = reader.binary() as Key;
  const programs: Program[] = [];
  for (let count = reader.varint(); count > 0 && !reader.failed; count--) {
    const bucket = reader.binary();
    const database = reader.u8() - 1;
    const protocol = reader.u8() === 3 ? 3 : 2;
    const hasGrants = reader.u8() !== 0;
    const grants = readList(reader, () => {
      return { permission: PERMISSIONS[reader.u8()]!, prefix: reader.binary() };
    });
    const token = reader.binary() || undefined;
    const watched = readPairs<Key>(reader);
    const stepsMax = reader.varint();
    const commands = yield* readLongList(reader, () => readList(reader, () => reader.blob()));
    programs.push({
      bucket,
      database,
      protocol,
      grants: hasGrants ? grants : undefined,
      token,
      watched,
      stepsMax,
      commands,
    });
  }
  const sources = readPairs(reader);
  const limitMs = reader.varint();
  return reader.finished ? { key, programs, sources, limitMs } : undefined;
}

const STATUSES = ["done", "needs-sources", "aborted", "needs-time"] as const;

export function* encodeResults(batch: ProgramBatchResult): Task<Uint8Array> {
  const writer = new ByteWriter();
  writer.u8(STATUSES.indexOf(batch.status));
  if (batch.status === "aborted") writer.binary(toBinary(batch.error));
  if (batch.status !== "done") return writer.finish();
  writer.varint(batch.results.length);
  for (const { replies, messages, writtenKeys } of batch.results) {
    writer.u8(replies === null ? 0 : 1);
    yield* writeLongList(writer, replies ?? [], (reply) => REPLY.write(writer, reply));
    // The size of a result is limited, so the events of one key share its name.
    const topics = new Map<string, number>();
    yield* writeLongList(writer, messages, ({ topic, body }) => {
      writer.varint(topics.get(topic) ?? topics.size);
      writer.blob(body);
      if (topics.has(topic)) return;
      topics.set(topic, topics.size);
      writer.binary(topic);
    });
    yield* writeLongList(writer, writtenKeys, (key) => writer.binary(key));
  }
  return writer.finish();
}

export function* decodeResults(bytes: Uint8Array): Task<ProgramBatchResult> {
  const reader = new ByteReader(bytes);
  const status = STATUSES[reader.u8()]!;
  if (status === "needs-sources" || status === "needs-time") return { status };
  if (status === "aborted") return { status, error: fromBinary(reader.binary()) };
  const results: ProgramResult[] = [];
  for (let count = reader.varint(); count > 0 && !reader.failed; count--) {
    const hasReplies = reader.u8() !== 0;
    const replies = yield* readLongList(reader, () => REPLY.read(reader));
    const messages = yield* readMessages(reader);
    const writtenKeys = yield* readLongList(reader, () => reader.binary() as Key);
    results.push({ replies: hasReplies ? replies : null, messages, writtenKeys });
  }
  return { status, results };
}

function readMessages(reader: ByteReader): Task<PubSubMessage[]> {
  const topics: string[] = [];
  return readLongList(reader, () => {
    const [at, body] = [reader.varint(), new Uint8Array(reader.blob())];
    return { topic: (topics[at] ??= reader.binary()), body };
  });
}

function writePairs(writer: ByteWriter, pairs: readonly (readonly [string, Uint8Array])[]): void {
  writeList(writer, pairs, ([name, bytes]) => {
    writer.binary(name);
    writer.blob(bytes);
  });
}

function readPairs<Name extends string>(reader: ByteReader): [Name, Uint8Array][] {
  return readList(reader, () => [reader.binary() as Name, reader.blob()]);
}

function writeList<T>(writer: ByteWriter, items: readonly T[], write: (item: T) => void): void {
  writer.varint(items.length);
  for (const item of items) write(item);
}

function readList<T>(reader: ByteReader, read: () => T): T[] {
  const items: T[] = [];
  for (let count = reader.varint(); count > 0 && !reader.failed; count--) items.push(read());
  return items;
}

function* writeLongList<T>(
  writer: ByteWriter,
  items: readonly T[],
  write: (item: T) => void,
): Task<void> {
  writer.varint(items.length);
  for (let at = 1; at <= items.length; at++) {
    write(items[at - 1]!);
    if (at % ITEMS_PER_STEP === 0 && isSliceOver()) yield nextSlice();
  }
}

function* readLongList<T>(reader: ByteReader, read: () => T): Task<T[]> {
  const items: T[] = [];
  for (let count = reader.varint(); count > 0 && !reader.failed; count--) {
    if (items.push(read()) % ITEMS_PER_STEP === 0 && isSliceOver()) yield nextSlice();
  }
  return items;
}
