/**
 * Runs Redis commands on a `cas` bucket, where a key is a register that holds a single string. The
 * gateway reads the register, evaluates the command or script on a view of its value, and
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
import { EMPTY_RECORD, type CausalRecord } from "../../../core/model/causality/record.ts";
import { applySteps } from "../../../core/model/crdt/apply-steps.ts";
import { Collection } from "../../../core/model/crdt/collection.ts";
import { KeyView } from "../../../core/model/crdt/key-view.ts";
import { runMutation } from "../../../core/model/crdt/run-mutation.ts";
import { runQuery } from "../../../core/model/crdt/run-query.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type CoreReceipt, failed, type Outcome } from "../../../core/protocol/outcomes.ts";
import { decodeQuery } from "../../../core/model/crdt/query.ts";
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
import { mutationOf } from "../../../core/replication/coordinator/mutation-plan.ts";
import { RedisError } from "../resp/redis-error.ts";

type SendRequest = (request: ClientRequest) => Promise<SuccessOutcome>;

type RegisterTtl = Pick<ClientRequest, "ttlMs"> & Pick<CasOptions, "keepsTtl">;

const ROUNDS_MAX = 100;
const MUTATION_OPTIONS = { origin: "", defaultTtlMs: undefined, removalRows: Infinity };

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
    const view = viewOf(read);
    const { expiresAtMs } = view;
    const result = await run((step) => runStep(view, request.key, read.receipt, step));
    if (view.steps.length === 0) return [result, read];
    const text = textOf(view);
    const ttl = text === undefined ? { ttlMs: 0 } : ttlFor(expiresAtMs, view.expiresAtMs);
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

function runStep(view: KeyView, own: Key, receipt: CoreReceipt, request: ClientRequest): Outcome {
  const { operation, key, value } = request;
  if (key !== own) {
    return failed("MODE_MISMATCH", "in a cas bucket, a script or transaction can use only one key");
  }
  const shared = { context: EMPTY_BYTES, receipt };
  if (operation === "get") {
    const siblings = view.siblings();
    return siblings.length > 0
      ? { kind: "found", siblings, ...shared }
      : { kind: "not-found", ...shared };
  }
  const result =
    operation === "query"
      ? runQuery(view, decodeQuery(value)!)
      : runMutation(view, mutationOf(request)!, MUTATION_OPTIONS);
  if ("code" in result) return failed(result.code, result.detail);
  const answer = "answer" in result ? result.answer! : result;
  if (operation === "put") return { kind: "stored", ...shared };
  if (operation !== "delete") return { kind: "parts", ...answer, ...shared };
  return { kind: "deleted", existed: answer.summary.dataType !== undefined, ...shared };
}

/** Builds a view of the register's value. Its version is derived from that of the register. */
function viewOf(read: SuccessOutcome): KeyView {
  if (read.kind !== "found") return new KeyView(new Collection(), Date.now());
  const put = { kind: "put", path: "", value: read.siblings[0]!.value, when: "always" } as const;
  const { operationId, expiresAtMs: untilMs } = decodeVersion(read.context)!;
  const actor = { high: (operationId / 2 ** 32) | 0, low: operationId | 0, epoch: 1 };
  const author = { ...actor, n: 1, wallMs: 0 };
  const record = applySteps(EMPTY_RECORD, [put, { kind: "expire-at", untilMs }], author);
  // Only the replicas decide that a value has expired, so it must be alive for the steps.
  const wallMs = Math.min(Date.now(), (untilMs || Infinity) - 1);
  return new KeyView(Collection.of(record as CausalRecord), wallMs);
}

function ttlFor(beforeMs: number, afterMs: number): RegisterTtl {
  if (afterMs === Infinity) return { ttlMs: 0 };
  if (afterMs === beforeMs) return { ttlMs: 0, keepsTtl: true };
  return { ttlMs: Math.min(Math.max(1, afterMs - Date.now()), TTL_MS_MAX) };
}

function textOf(view: KeyView): Uint8Array | undefined {
  if ((view.dataType ?? "text") === "text") return view.get("");
  throw new RedisError(
    "ERR a cas bucket holds only strings; for other types, use a bucket in another mode",
  );
}
