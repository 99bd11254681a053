/** The versions of keys that `WATCH` records and `EXEC` compares. */
import { hash } from "node:crypto";
import { mapConcurrent } from "../../../client/request/map-concurrent.ts";
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { DataSession } from "./data-session.ts";
import { queryRequest } from "./key-snapshot.ts";

/**
 * Hashes the keys' records to detect changes. A record has a single canonical encoding, and every
 * write changes it.
 */
export function watchVersions(
  { keyspace }: Pick<DataSession, "keyspace">,
  keys: readonly Key[],
): Promise<readonly Uint8Array[]> {
  return mapConcurrent(keys, async (key) => {
    const done = await keyspace.send(queryRequest(key));
    return hash("sha256", done.kind === "parts" ? done.parts : EMPTY_BYTES, "buffer");
  });
}
