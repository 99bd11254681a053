/** Converts a change feed to the messages of `KV.Changes` and `KV.Watch`. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { Change } from "../../client/api/change.ts";
import type { Changes } from "../../client/api/changes.ts";
import { assert } from "../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { TUPLE_BYTES_MAX } from "../../core/model/keys/tuple.ts";
import { type ChangeSchema, ChangeType } from "./generated/gramme/v1/kv_pb.ts";
import { keyFields } from "./keys.ts";

type ChangeMessage = MessageInitShape<typeof ChangeSchema> & { readonly cursor: string };

export interface FeedMessage {
  readonly changes?: ChangeMessage[];
  readonly cursor: string;
  readonly waitsFor?: string[];
  readonly lease?: string;
}

const TYPES = {
  put: ChangeType.PUT,
  delete: ChangeType.DELETE,
  expire: ChangeType.EXPIRE,
  collection: ChangeType.COLLECTION,
  gap: ChangeType.GAP,
};
/** A message is sent once it reaches this size. A change is never split. */
const MESSAGE_BYTES = 256 * 1024;
const OVERHEAD_BYTES = { change: 48, member: 16 };

export async function* feedMessages(feed: Changes<Uint8Array>): AsyncGenerator<FeedMessage> {
  yield { cursor: await feed.start() };
  for await (const batch of feed.batches()) {
    const { lease = "" } = batch;
    let changes: ChangeMessage[] = [];
    let bytes = 0;
    for (const change of batch.changes) {
      if (bytes >= MESSAGE_BYTES) {
        yield { changes, cursor: changes.at(-1)!.cursor, lease };
        changes = [];
        bytes = 0;
      }
      const message = toMessage(change);
      changes.push(message);
      bytes += bytesOf(message);
    }
    yield { changes, cursor: batch.cursor, waitsFor: [...batch.waitsFor], lease };
  }
}

function toMessage(change: Change<Uint8Array>): ChangeMessage {
  assert(change.type !== "counter", "the codec of a gateway accepts every number");
  const [type, cursor] = [TYPES[change.type], change.cursor];
  if (change.type === "gap") return { type, cursor };
  const { id, key, endsWrite, isSnapshot, position } = change;
  const common = {
    type,
    cursor,
    id,
    ...keyFields(key),
    endsWrite,
    isSnapshot,
    ...(position && { position: { ...position, sequence: BigInt(position.sequence) } }),
  };
  if (change.type === "put") {
    const values = [...(change.siblings ?? [change.value])];
    return { ...common, values, expiresAtMs: BigInt(change.expiresAt ?? 0) };
  }
  if (change.type !== "collection") return common;
  const { collection, members, removed, expiresAt } = change;
  return {
    ...common,
    collection,
    members: members.map(({ name, bytes = EMPTY_BYTES, value = bytes, score = 0 }) => {
      return { name: toBytes(name), value, score };
    }),
    removed: removed.map(toBytes),
    ...(expiresAt !== undefined && { expiresAtMs: BigInt(expiresAt ?? 0) }),
  };
}

function toBytes(name: string | Uint8Array): Uint8Array {
  return typeof name === "string" ? Buffer.from(name) : name;
}

function bytesOf({ cursor, key, values = [], members = [], removed = [] }: ChangeMessage): number {
  let bytes = OVERHEAD_BYTES.change + cursor.length + (key?.length ?? TUPLE_BYTES_MAX);
  for (const { length } of [...values, ...removed]) bytes += length;
  for (const { name, value } of members) {
    bytes += OVERHEAD_BYTES.member + name!.length + value!.length;
  }
  return bytes;
}
