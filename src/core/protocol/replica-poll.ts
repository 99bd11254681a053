/**
 * A poll is a read that serves only to learn, from its receipt, which replicas have the latest row
 * of a key. It also repairs the others. It compares rows and bypasses the commit log, so it has the
 * same form in a bucket of any mode.
 */
import { bytesEqual } from "../base/bytes.ts";
import { encodeQuery } from "../model/crdt/query.ts";
import type { Key } from "../model/ring/key.ts";
import { clientRequest, type ClientRequest } from "./requests.ts";

/** Unlike a get, this query succeeds for a key of any type. It selects no members. */
export const POLL_QUERY: Uint8Array = encodeQuery({ dataType: undefined, paths: [""] });

export function replicaPoll(key: Key, replicas: number, timeoutMs: number): ClientRequest {
  const levels = { r: replicas, pr: replicas };
  return clientRequest({ operation: "query", key, value: POLL_QUERY, ...levels, timeoutMs });
}

export function isReplicaPoll({ operation, r, pr, value }: ClientRequest): boolean {
  return (
    operation === "query" && typeof r === "number" && pr === r && bytesEqual(value, POLL_QUERY)
  );
}
