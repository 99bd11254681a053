/** The versions of keys that `WATCH` records and `EXEC` compares. */
import { answerOf } from "../../../client/api/collections/collection-handle.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { DataSession } from "./data-session.ts";
import { queryRequest } from "./key-snapshot.ts";
import { mapTasks, type Task } from "./task.ts";
import type { SuccessOutcome } from "../../../client/request/call.ts";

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
  return Uint8Array.from(answerOf(done).history);
}
