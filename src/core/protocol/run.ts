/**
 * A run is a series of commands of one partition that is admitted, forwarded, planned, committed
 * and answered as one request. See docs/internals/runs.md.
 *
 * The request is the first command, and has the others in `later`. They share its options and its
 * call ID. Its outcome has their outcomes, also in `later`.
 *
 * The coordinator may end a run after any command, and always does so in a Dynamo bucket. The
 * commands without an outcome have had no effect, so the caller sends them in its next run.
 */
import { hasSizeLimit } from "../model/buckets/catalogue.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { Outcome } from "./outcomes.ts";
import { payloadBytes } from "./request-size.ts";
import { type ClientRequest, isReadOnly, withEnvelope } from "./requests.ts";

/** These two limit the work of a run, which its coordinator does in one turn. */
export const RUN_COMMANDS_MAX = 256;
export const RUN_BYTES_MAX: number = 128 * 1024;

const NO_OUTCOMES: readonly Outcome[] = [];

/** Whether the request is a command on one key, which can share a run with others. */
export function isKeyCommand({ operation, context }: ClientRequest): boolean {
  if (operation === "range" || operation === "batch" || operation === "transaction") return false;
  return context.length === 0;
}

/** A run that starts with a read has no call ID, so it must not write. */
export function mayFollow(first: ClientRequest, command: ClientRequest): boolean {
  return isKeyCommand(command) && (isReadOnly(command.operation) || !isReadOnly(first.operation));
}

/** Whether a follower may try to answer the request, if its bucket is linearizable. */
export function suitsFollower({ catalogue, regions }: Layout, request: ClientRequest): boolean {
  // The leader answers an unconfirmed get without a round trip, and with its pending changes.
  if (!isGet(request) || request.isUnconfirmed || !request.later.every(isGet)) return false;
  // Across regions, the wait for the barrier in flight would take longer than a forwarded get.
  if (regions.length > 1) return false;
  // The leader evicts the keys whose use it has not seen.
  return !hasSizeLimit(catalogue.of(request.key) ?? {});
}

function isGet({ operation }: ClientRequest): boolean {
  return operation === "get";
}

export function runOf(
  first: ClientRequest,
  later: readonly ClientRequest[],
  isShared = false,
): ClientRequest {
  const { id, timeoutMs, wallMs, forwarded } = first;
  // Rule L47: The commands share one confirmation, which any of them may need.
  const isUnconfirmed = first.isUnconfirmed && later.every((command) => command.isUnconfirmed);
  return withEnvelope(first, { id, timeoutMs, wallMs, forwarded, isUnconfirmed, isShared, later });
}

export function commandBytes(command: ClientRequest): number {
  return command.key.length + payloadBytes(command);
}

export function laterBytes({ later }: ClientRequest): number {
  let bytes = 0;
  for (const command of later) bytes += commandBytes(command);
  return bytes;
}

/** Returns one outcome for each later command that has run. */
export function laterOutcomesOf(outcome: Outcome): readonly Outcome[] {
  return (outcome.kind !== "failed" && outcome.later) || NO_OUTCOMES;
}
