/**
 * Runs Redis commands on a `cas` bucket, where a key is a register that holds a single string. The
 * gateway reads the register, evaluates the command or script on a temporary CRDT record, and
 * writes the result back if the version is unchanged. On a conflict it retries.
 *
 * This makes `SET NX`, `GETSET` and `INCR` linearizable: they fail without a majority, and never
 * have two winners.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { SuccessOutcome } from "../../../client/request/call.ts";
import { Context } from "../../../client/request/context.ts";
import { GrammeError, toGrammeError } from "../../../client/request/gramme-error.ts";
import { requestContext } from "../../../client/request/version.ts";
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { encodeRecord } from "../../../core/model/causality/record-codec.ts";
import { EMPTY_RECORD, KEY_TTL, type CausalRecord } from "../../../core/model/causality/record.ts";
import { siblingsOf } from "../../../core/model/causality/register.ts";
import { applyMutation } from "../../../core/model/crdt/apply-mutation.ts";
import { applySteps } from "../../../core/model/crdt/apply-steps.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type CoreReceipt, failed, type Outcome } from "../../../core/protocol/outcomes.ts";
import { mutationOf } from "../../../core/replication/coordinator/collection-write.ts";
import { checkDataType } from "../../../core/model/crdt/data-type.ts";
import {
  decodeQuery,
  effectiveExpiryOf,
  selectParts,
  visibleText,
} from "../../../core/model/crdt/query.ts";
import {
  type CasOptions,
  decodeCasOptions,
  decodeVersion,
  encodeCasOptions,
} from "../../../core/protocol/cas-options.ts";
import {
  type ClientRequest,
  type OperationKind,
  TTL_MS_MAX,
} from "../../../core/protocol/requests.ts";
import { RedisError } from "../resp/redis-error.ts";

type SendRequest = (request: ClientRequest) => Promise<SuccessOutcome>;

type RegisterTtl = Pick<ClientRequest, "ttlMs"> & Pick<CasOptions, "keepsTtl">;

const ROUNDS_MAX = 100;
const NO_TIME = 0;

export async function executeOnRegister(
  request: ClientRequest,
  send: SendRequest,
): Promise<SuccessOutcome> {
  const { operation, value, context } = request;
  if (operation !== "query" && operation !== "mutate") {
    return send(registerRequest(request, operation, value, context));
  }
  const [outcome, last] = await updateRegister(request, send, async (step) => step(request));
  if (outcome.kind === "failed") throw toGrammeError(outcome, request);
  return { ...outcome, context: last.context, receipt: last.receipt };
}

/**
 * Calls `run`, whose steps work on a copy of the request's key, and stores the copy. Returns the
 * result of `run` and the outcome of the last request.
 */
export async function updateRegister<T>(
  request: ClientRequest,
  send: SendRequest,
  run: (step: (request: ClientRequest) => Outcome) => Promise<T>,
): Promise<readonly [T, SuccessOutcome]> {
  for (let round = 1; ; round++) {
    const read = await send(registerRequest(request, "get", EMPTY_BYTES, EMPTY_BYTES));
    const copy = new RegisterCopy(request.key, read);
    const { record: before, wallMs } = copy;
    const result = await run((step) => copy.step(step));
    if (copy.record === before) return [result, read];
    const text = textOf(copy.record, wallMs);
    const ttl = text === undefined ? { ttlMs: 0 } : ttlFor(before, copy.record);
    const operation = text ? "put" : "delete";
    try {
      return [
        result,
        await send(registerRequest(request, operation, text ?? EMPTY_BYTES, read.context, ttl)),
      ];
    } catch (error) {
      if (!GrammeError.is(error) || error.code !== "CONFLICT" || round === ROUNDS_MAX) throw error;
      await sleep(Math.random() * round);
    }
  }
}

function registerRequest(
  request: ClientRequest,
  operation: OperationKind,
  value: Uint8Array,
  version: Uint8Array,
  { ttlMs, ...keeping }: RegisterTtl = { ttlMs: request.ttlMs },
): ClientRequest {
  const expected = version.length === 0 ? {} : { context: new Context(version) };
  let context = requestContext("cas", operation, expected);
  if (keeping.keepsTtl) context = encodeCasOptions({ ...decodeCasOptions(context)!, ...keeping });
  return { ...request, operation, value, context, ttlMs };
}

class RegisterCopy {
  record: CausalRecord;
  /** Only the replicas decide that a value has expired, so it must be alive for the steps. */
  readonly wallMs: number;
  readonly #key: Key;
  readonly #receipt: CoreReceipt;
  #writes = 0;

  constructor(key: Key, read: SuccessOutcome) {
    this.record = recordFor(read);
    this.wallMs = Math.min(Date.now(), effectiveExpiryOf(this.record, NO_TIME) - 1);
    this.#key = key;
    this.#receipt = read.receipt;
  }

  step(request: ClientRequest): Outcome {
    const { operation, key, value } = request;
    if (key !== this.#key) {
      return failed(
        "MODE_MISMATCH",
        "in a cas bucket, a script or transaction can use only one key",
      );
    }
    const { record, wallMs } = this;
    const shared = { context: EMPTY_BYTES, receipt: this.#receipt };
    if (operation === "get") {
      const siblings = siblingsOf(record, wallMs);
      return siblings.length > 0
        ? { kind: "found", siblings, ...shared }
        : { kind: "not-found", ...shared };
    }
    if (operation === "query") {
      const detail = checkDataType(record, decodeQuery(value)!.dataType, wallMs);
      if (detail !== undefined) return failed("WRONG_TYPE", detail);
      const parts = encodeRecord(selectParts(record, undefined, wallMs));
      return { kind: "parts", parts, ...shared };
    }
    const change = mutationOf(request)!;
    const author = { high: 0, low: 0, epoch: ++this.#writes, n: 1, wallMs };
    const result = applyMutation(record, change, author);
    if ("code" in result) return failed(result.code, result.detail);
    if (result.delta.context.length > 0) this.record = record.join(result.delta);
    if (operation === "put") return { kind: "stored", ...shared };
    if (operation === "mutate") {
      return { kind: "parts", parts: encodeRecord(result.before), ...shared };
    }
    return { kind: "deleted", existed: visibleText(record, wallMs) !== undefined, ...shared };
  }
}

/** Builds a CRDT record from the register's value. Its dots are derived from the version. */
function recordFor(read: SuccessOutcome): CausalRecord {
  if (read.kind !== "found") return EMPTY_RECORD;
  const put = { kind: "put", path: "", value: read.siblings[0]!.value, when: "always" } as const;
  const { operationId, expiresAtMs: untilMs } = decodeVersion(read.context)!;
  const steps = untilMs === 0 ? [put] : [put, { kind: "expire-at", untilMs } as const];
  const actor = { high: (operationId / 2 ** 32) | 0, low: operationId | 0, epoch: 1 };
  return applySteps(EMPTY_RECORD, steps, { ...actor, n: 1, wallMs: NO_TIME }) as CausalRecord;
}

function ttlFor(before: CausalRecord, after: CausalRecord): RegisterTtl {
  const expiresAtMs = effectiveExpiryOf(after, NO_TIME);
  if (expiresAtMs === Number.POSITIVE_INFINITY) return { ttlMs: 0 };
  if (expiresAtMs === effectiveExpiryOf(before, NO_TIME)) return { ttlMs: 0, keepsTtl: true };
  return { ttlMs: Math.min(Math.max(1, expiresAtMs - Date.now()), TTL_MS_MAX) };
}

function textOf(record: CausalRecord, wallMs: number): Uint8Array | undefined {
  if (record.dots.every(({ path, kind }) => path === "" || kind === KEY_TTL)) {
    return visibleText(record, wallMs);
  }
  throw new RedisError(
    "ERR a cas bucket holds only strings; for other types, use a bucket in another mode",
  );
}
