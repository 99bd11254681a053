/** The versions of keys that `WATCH` records and `EXEC` compares. */
import { mapConcurrent } from "../../../client/request/map-concurrent.ts";
import { ByteWriter } from "../../../core/base/bytes.ts";
import { keyVersionOf } from "../../../core/model/crdt/key-version.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { DataSession } from "./data-session.ts";
import { KeySnapshot, queryRequest } from "./key-snapshot.ts";

export function watchVersions(
  { keyspace }: Pick<DataSession, "keyspace">,
  keys: readonly Key[],
): Promise<readonly Uint8Array[]> {
  return mapConcurrent(keys, async (key) => {
    const done = await keyspace.send(queryRequest(key));
    const { high, low } = keyVersionOf(new KeySnapshot(done).record);
    const writer = new ByteWriter(8);
    writer.u32(high);
    writer.u32(low);
    return writer.finish();
  });
}
