/**
 * The text form of a key version, which is 16 hexadecimal digits, and the request of a put or
 * delete that depends on one. Such a write is an atomic batch with one check and one item.
 */
import { assert } from "../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import {
  ABSENT_VERSION,
  formatVersion,
  type KeyVersion,
} from "../../core/model/crdt/key-version.ts";
import { decodeAtomicResults } from "../../core/protocol/atomic-batch.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { SuccessOutcome } from "./call.ts";
import type { PutOptions } from "./call-options.ts";
import { GrammeError } from "./gramme-error.ts";

export function parseVersion(text: string): KeyVersion {
  if (typeof text !== "string" || !/^[0-9a-f]{16}$/.test(text)) {
    const remedy = "Pass an unmodified version from getVersioned, put, range or a CONFLICT error";
    const problem = "the expected version is not a valid version";
    throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
  }
  return { high: Number.parseInt(text.slice(0, 8), 16), low: Number.parseInt(text.slice(8), 16) };
}

/** Returns the version that a get has read or a put has written. */
export function versionIn(done: SuccessOutcome): string | undefined {
  if (done.kind === "not-found") return formatVersion(ABSENT_VERSION);
  const version = "version" in done ? done.version : undefined;
  return version && formatVersion(version);
}

/** Returns the request itself if it has no condition. Pass the outcome to `singleOutcomeOf`. */
export function withCondition(
  request: ClientRequest,
  { ifVersion, ifAbsent }: Pick<PutOptions, "ifVersion" | "ifAbsent">,
): ClientRequest {
  if (ifVersion === undefined && ifAbsent !== true) return request;
  const [key, value] = [request.key, request.value.slice()];
  const operation = request.operation === "put" ? "put" : "delete";
  const version = ifVersion === undefined ? ABSENT_VERSION : parseVersion(ifVersion);
  const items = [{ operation, key, value, context: EMPTY_BYTES, ttlMs: 0 } as const];
  return {
    ...request,
    operation: "batch",
    value: EMPTY_BYTES,
    body: { checks: [{ key, version }], items },
  };
}

/** Converts the result of a conditional write to the outcome of a put or delete. */
export function singleOutcomeOf(operation: "put" | "delete", done: SuccessOutcome): SuccessOutcome {
  if (done.kind !== "result") return done;
  const [result] = decodeAtomicResults(done.result.slice()) ?? [];
  assert(result !== undefined, "the response to a conditional write cannot be decoded");
  const { existed, context, version } = result;
  return operation === "put"
    ? { kind: "stored", context, receipt: done.receipt, version: version! }
    : { kind: "deleted", existed, context, receipt: done.receipt };
}
