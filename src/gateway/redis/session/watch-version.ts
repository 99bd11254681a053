/** The versions of keys that `WATCH` records and `EXEC` compares. */
import { ByteWriter } from "../../../core/base/bytes.ts";
import { keyVersionOf } from "../../../core/model/crdt/key-version.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { DataSession } from "./data-session.ts";
import { KeySnapshot, queryRequest } from "./key-snapshot.ts";
import { mapTasks, type Task } from "./task.ts";
import { type SuccessOutcome } from "../../../client/request/call.ts";

export function watchVersions(
  { keyspace }: Pick<DataSession, "keyspace">,
  keys: readonly Key[],
): Task<readonly Uint8Array[]> {
  return mapTasks(keys, function* (key) {
    return versionIn(yield* keyspace.send(queryRequest(key)));
  });
}

/** `done` is the outcome of a query of the whole key. */
export function versionIn(done: SuccessOutcome): Uint8Array {
  const { high, low } = keyVersionOf(new KeySnapshot(done).record);
  const writer = new ByteWriter(8);
  writer.u32(high);
  writer.u32(low);
  return writer.finish();
}
