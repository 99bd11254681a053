/** What a coordinator does with the ID of a call. See docs/internals/exactly-once.md. */
import { ByteReader, ByteWriter, copyTransient } from "../base/bytes.ts";
import { bucketOf } from "../model/keys/key.ts";
import type { CallReply } from "../protocol/call-id.ts";
import { readOutcome, writeOutcome } from "../protocol/outcome-codec.ts";
import { type Failed, failed, type Outcome } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import { formerPartitionOf } from "../quorum/bucket-rules.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";

/** How far the time in a new call ID may be from the coordinator's wall time. */
const TOLERANCE_MS = 2_000;
/** A reply of this size is always stored, even beside the largest commit. */
const SMALL_REPLY_BYTES = 256;
const SCRATCH = new Uint8Array(16 * 1024);

/**
 * Refuses an ID whose time is far off. An early one would be forgotten too soon, and a late one
 * would move the fence past the calls of others. Safety does not depend on this check.
 */
export function checkCallTime(
  env: CoordinatorEnv,
  { request }: AdmittedRequest,
  fenceMs: number,
): Failed | undefined {
  const { timeMs, isResent } = request.call!;
  const isEarly = !isResent && timeMs < Math.min(request.wallMs, env.wall.ms) - TOLERANCE_MS;
  const isLate = timeMs > Math.max(env.wall.ms + TOLERANCE_MS, fenceMs + 1);
  return isEarly || isLate ? staleCall(env, fenceMs) : undefined;
}

/** Refuses a call from before a move of its bucket, unless it can be looked up in a former log. */
export function checkMoveFence(env: CoordinatorEnv, request: ClientRequest): Failed | undefined {
  const [{ key, call }, layout] = [request, env.layout()];
  if (call === undefined || layout.catalogue.placements.size === 0) return undefined;
  const { logFenceMs } = layout.catalogue.placementOf(bucketOf(key));
  if (call.timeMs > logFenceMs) return undefined;
  if (formerPartitionOf(layout, request) !== undefined) return undefined;
  // Rule L22: Another request of the call may have acted in a former log, or have been settled.
  return call.isResent ? { ...unknownCall(), isSettled: true } : staleCall(env, logFenceMs);
}

/** `needed` is a time for a new ID, and `got` is the coordinator's time. */
export function staleCall({ self, wall }: CoordinatorEnv, fenceMs: number): Failed {
  const got = Math.max(0, Math.floor(wall.ms));
  const detail = `node ${self} does not accept the time in the ID of this write`;
  return failed("STALE_CALL", detail, { needed: Math.max(got, fenceMs + 1), got });
}

export function unknownCall(): Failed {
  const detail = "the response was lost, and no reachable node remembers the writes of that time";
  return failed("OUTCOME_UNKNOWN", detail);
}

/** Returns undefined for a request without a call ID. */
export function encodeReply(
  request: ClientRequest,
  outcome: Outcome,
  bytesMax: number,
): CallReply | undefined {
  const { call } = request;
  if (call === undefined) return undefined;
  const writer = new ByteWriter(SCRATCH);
  writeOutcome(writer, outcome);
  if (writer.length <= Math.max(bytesMax, SMALL_REPLY_BYTES)) {
    return { call, outcome: copyTransient(writer.view()) };
  }
  const detail = "the write has run, but its response was lost and was too large to be stored";
  return encodeReply(request, failed("OUTCOME_UNKNOWN", detail), bytesMax);
}

export function decodeReply(bytes: Uint8Array): Outcome {
  // The caller may keep or change the values in the outcome.
  const reader = new ByteReader(Uint8Array.from(bytes));
  const outcome = readOutcome(reader);
  if (outcome === undefined || !reader.finished) return unknownCall();
  return outcome.kind === "failed" ? { ...outcome, isSettled: true } : outcome;
}
