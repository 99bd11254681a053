/** The versions of keys that `WATCH` records and `EXEC` compares. */
import { answerOf } from "../../../client/api/collections/collection-handle.ts";
import { bytesEqual } from "../../../core/base/bytes.ts";
import { EMPTY_RECORD } from "../../../core/model/causality/record.ts";
import { historyOf } from "../../../core/model/crdt/key-version.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { DataSession } from "./data-session.ts";
import { queryRequest } from "./key-snapshot.ts";
import { mapTasks, type Task } from "./task.ts";
import type { SuccessOutcome } from "../../../client/request/call.ts";

const [ABSENT, PRESENT] = [0, 1];
const NO_ROW = Uint8Array.of(ABSENT, ...historyOf(EMPTY_RECORD, 0));

export function watchVersions(
  { keyspace }: Pick<DataSession, "keyspace">,
  keys: readonly Key[],
): Task<readonly Uint8Array[]> {
  return mapTasks(keys, function* (key) {
    const { summary, history } = answerOf(yield* keyspace.send(queryRequest(key)));
    return Uint8Array.of(summary.dataType === undefined ? ABSENT : PRESENT, ...history);
  });
}

/** A deleted key loses its history when its tombstone is collected, which is not a change. */
export function isUnchanged(watched: Uint8Array, current: Uint8Array): boolean {
  return bytesEqual(watched, current) || (watched[0] === ABSENT && bytesEqual(current, NO_ROW));
}

/** `done` is the outcome of a query of the whole key. */
export function versionIn(done: SuccessOutcome): Uint8Array {
  return Uint8Array.from(answerOf(done).history);
}
