/**
 * A poll is a read that serves only to learn, from its receipt, which replicas have the latest row
 * of a key. It also repairs the others. It compares rows and bypasses the commit log, so it has the
 * same form in a bucket of either kind.
 */
import { callOf, type CommandCall } from "../commands/command.ts";
import { POLL } from "../commands/keys.ts";
import type { Key } from "../model/keys/key.ts";
import { clientRequest, type ClientRequest } from "./requests.ts";

/** Unlike a get, this query succeeds for a key of any type. It selects no members. */
export const POLL_QUERY: CommandCall = callOf(POLL, undefined);

export function replicaPoll(key: Key, replicas: number, timeoutMs: number): ClientRequest {
  const levels = { r: replicas, pr: replicas };
  return clientRequest({ operation: "query", key, body: POLL_QUERY, ...levels, timeoutMs });
}

export function isReplicaPoll({ operation, r, pr, body }: ClientRequest): boolean {
  return operation === "query" && body.command === POLL && typeof r === "number" && pr === r;
}
