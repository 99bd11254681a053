/**
 * Runs Redis commands on a `cas` bucket, where a key is a register that holds a single string. The
 * gateway reads the register, evaluates the query or mutation on a temporary CRDT record, and
 * writes the result back if the version is unchanged. On a conflict it retries.
 *
 * This makes `SET NX`, `GETSET` and `INCR` linearizable: they fail without a majority, and never
 * have two winners.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { SuccessOutcome } from "../../../client/request/call.ts";
import { Context } from "../../../client/request/context.ts";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { requestContext } from "../../../client/request/version.ts";
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { encodeRecord } from "../../../core/model/causality/record-codec.ts";
import { EMPTY_RECORD, KEY_TTL, type CausalRecord } from "../../../core/model/causality/record.ts";
import { type MutationResult, applyMutation } from "../../../core/model/crdt/apply-mutation.ts";
import { type CrdtMutation, decodeMutation } from "../../../core/model/crdt/mutation.ts";
import { checkDataType } from "../../../core/model/crdt/data-type.ts";
import { decodeQuery, effectiveExpiryOf, visibleText } from "../../../core/model/crdt/query.ts";
import {
  type CasOptions,
  decodeCasOptions,
  decodeVersion,
  encodeCasOptions,
} from "../../../core/protocol/cas-options.ts";
import type { ClientRequest, OperationKind } from "../../../core/protocol/requests.ts";
import { RedisError } from "../resp/redis-error.ts";

type SendRequest = (request: ClientRequest) => Promise<SuccessOutcome>;

type RegisterTtl = Pick<ClientRequest, "ttlMs"> & Pick<CasOptions, "keepsTtl">;

const ROUNDS_MAX = 100;
const NO_TIME = 0;

export async function executeOnRegister(
  request: ClientRequest,
  send: SendRequest,
): Promise<SuccessOutcome> {
  const execute = (
    operation: OperationKind,
    value: Uint8Array,
    version: Uint8Array,
    { ttlMs, ...keeping }: RegisterTtl = { ttlMs: request.ttlMs },
  ): Promise<SuccessOutcome> => {
    const expected = version.length === 0 ? {} : { context: new Context(version) };
    let context = requestContext("cas", operation, expected);
    if (keeping.keepsTtl) context = encodeCasOptions({ ...decodeCasOptions(context)!, ...keeping });
    return send({ ...request, operation, value, context, ttlMs });
  };
  const { operation, value, context } = request;
  if (operation !== "query" && operation !== "mutate") return execute(operation, value, context);
  for (let round = 1; ; round++) {
    const read = await execute("get", EMPTY_BYTES, EMPTY_BYTES);
    const record = recordFor(read);
    if (operation === "query") {
      const detail = checkDataType(record, decodeQuery(value)!.dataType, NO_TIME);
      if (detail !== undefined) throw new GrammeError("WRONG_TYPE", detail);
      return toQueryResult(record, read);
    }
    const change = decodeMutation(value);
    // Redis's text. The gateway encoded the mutation, so only a non-finite amount can be invalid.
    if (change === undefined) throw new RedisError("ERR increment would produce NaN or Infinity");
    // Only the replicas decide that a value has expired, so it must be alive for the mutation.
    const wallMs = Math.min(Date.now(), effectiveExpiryOf(record, NO_TIME) - 1);
    const { delta, before } = mutate(record, change, 0, wallMs);
    if (delta.context.length === 0) return toQueryResult(before, read);
    const after = record.join(delta);
    const text = textOf(after, wallMs);
    const ttl = text === undefined ? { ttlMs: 0 } : ttlFor(record, after);
    try {
      return toQueryResult(
        before,
        await execute(text ? "put" : "delete", text ?? EMPTY_BYTES, read.context, ttl),
      );
    } catch (error) {
      if (!GrammeError.is(error) || error.code !== "CONFLICT" || round === ROUNDS_MAX) throw error;
      await sleep(Math.random() * round);
    }
  }
}

/** Builds a CRDT record from the register's value. Its dots are derived from the version. */
function recordFor(read: SuccessOutcome): CausalRecord {
  if (read.kind !== "found") return EMPTY_RECORD;
  const put = { kind: "put", path: "", value: read.siblings[0]!.value, when: "always" } as const;
  const { operationId, expiresAtMs: untilMs } = decodeVersion(read.context)!;
  const steps = untilMs === 0 ? [put] : [put, { kind: "expire-at", untilMs } as const];
  return mutate(EMPTY_RECORD, { dataType: "text", steps }, operationId, NO_TIME).delta;
}

function ttlFor(before: CausalRecord, after: CausalRecord): RegisterTtl {
  const expiresAtMs = effectiveExpiryOf(after, NO_TIME);
  if (expiresAtMs === Number.POSITIVE_INFINITY) return { ttlMs: 0 };
  if (expiresAtMs === effectiveExpiryOf(before, NO_TIME)) return { ttlMs: 0, keepsTtl: true };
  return { ttlMs: Math.max(1, expiresAtMs - Date.now()) };
}

function mutate(
  record: CausalRecord,
  change: CrdtMutation,
  name: number,
  wallMs: number,
): MutationResult {
  const author = { high: (name / 2 ** 32) | 0, low: name | 0, epoch: 1, n: 1, wallMs };
  const result = applyMutation(record, change, author);
  if ("code" in result) throw new GrammeError(result.code, result.detail);
  return result;
}

function textOf(record: CausalRecord, wallMs: number): Uint8Array | undefined {
  if (record.dots.every(({ path, kind }) => path === "" || kind === KEY_TTL)) {
    return visibleText(record, wallMs);
  }
  throw new RedisError(
    "ERR a cas bucket holds only strings; for other types, use a bucket in another mode",
  );
}

function toQueryResult(record: CausalRecord, { context, receipt }: SuccessOutcome): SuccessOutcome {
  return { kind: "parts", parts: encodeRecord(record), context, receipt };
}
