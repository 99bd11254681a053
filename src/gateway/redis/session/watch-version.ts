/** The versions of keys that `WATCH` records and `EXEC` compares. */
import { bytesEqual } from "../../../core/base/bytes.ts";
import { EMPTY_RECORD } from "../../../core/model/causality/record.ts";
import { historyOf } from "../../../core/model/crdt/key-version.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import type { DataSession } from "./data-session.ts";
import { mapTasks, type Task } from "../tasks/task.ts";
import { READ_HISTORY } from "../../../core/commands/keys.ts";

const [ABSENT, PRESENT] = [0, 1];
const NO_ROW = Uint8Array.of(ABSENT, ...historyOf(EMPTY_RECORD, 0));

export function watchVersions(
  { keyspace }: Pick<DataSession, "keyspace">,
  keys: readonly Key[],
): Task<readonly Uint8Array[]> {
  return mapTasks(keys, function* (key) {
    const { exists, history } = yield* keyspace.send(key, READ_HISTORY, undefined);
    return Uint8Array.of(exists ? PRESENT : ABSENT, ...history);
  });
}

/** A deleted key loses its history when its tombstone is collected, which is not a change. */
export function isUnchanged(watched: Uint8Array, current: Uint8Array): boolean {
  return bytesEqual(watched, current) || (watched[0] === ABSENT && bytesEqual(current, NO_ROW));
}
