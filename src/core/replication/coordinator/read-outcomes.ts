/** Builds the outcomes that carry data: those of gets, queries and mutations. */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { CausalContext } from "../../model/causality/context.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import { type Sibling, siblingsOf } from "../../model/causality/register.ts";
import { partsBytes, type Answer } from "../../model/crdt/answer.ts";
import { clientContextOf } from "../../model/crdt/client-context.ts";
import { checkDataType } from "../../model/crdt/data-type.ts";
import type { KeyView } from "../../model/crdt/key-view.ts";
import { NAMED_PARTS_MAX } from "../../model/crdt/mutation.ts";
import { decodeQuery } from "../../model/crdt/query.ts";
import { runQuery } from "../../model/crdt/run-query.ts";
import {
  type CoreReceipt,
  type Outcome,
  type Failed,
  SIBLINGS_MAX,
  failed,
} from "../../protocol/outcomes.ts";
import type { ClientRequest } from "../../protocol/requests.ts";
import type { CoordinatorEnv } from "./env.ts";
import { contextFor } from "./operation.ts";
import { readsNewest } from "../../protocol/requests.ts";
import { type KeyVersion, valueVersionOf } from "../../model/crdt/key-version.ts";

const UNDECODABLE_QUERY: Failed = failed(
  "INVALID_REQUEST",
  `the collection query cannot be decoded; name at most ${NAMED_PARTS_MAX} members in it, and ` +
    "check that the client and the node run compatible versions",
);

/** Returns the result of a get. */
export function valueOutcome(
  env: CoordinatorEnv,
  request: ClientRequest,
  record: CausalRecord,
  counts: CoreReceipt,
  wallMs: number = env.wall.ms,
): Outcome {
  const siblings = siblingsOf(record, wallMs);
  const problem = siblings.length === 0 ? checkDataType(record, "text", wallMs) : undefined;
  if (problem !== undefined) return failed("WRONG_TYPE", problem);
  const context = contextFor(env, request, clientContextOf(record));
  const version = request.ignoresContext ? undefined : valueVersionOf(record, wallMs);
  return siblingsOutcome(env, request, siblings, context, counts, version);
}

/** Like `valueOutcome`, for the live values of a text. It sets their number in the receipt. */
export function siblingsOutcome(
  env: CoordinatorEnv,
  request: ClientRequest,
  all: readonly Sibling[],
  context: Uint8Array,
  counts: CoreReceipt,
  version?: KeyVersion,
): Outcome {
  const siblings = all.length > 1 && readsNewest(request.mode) ? all.slice(0, 1) : all;
  const count = siblings.length;
  if (count > SIBLINGS_MAX) {
    const detail = `the key has ${count} siblings, too many for a response; overwrite or delete it`;
    return failed("VALUE_TOO_LARGE", detail, { needed: SIBLINGS_MAX, got: count });
  }
  const receipt = count === counts.siblings ? counts : { ...counts, siblings: count };
  if (count > 1) env.effects.emit({ kind: "siblings-seen", key: request.key, count });
  if (count === 0) return { kind: "not-found", context, receipt };
  return version === undefined
    ? { kind: "found", siblings, context, receipt }
    : { kind: "found", siblings, context, receipt, version };
}

/** Runs the request's query on a view. */
export function queryOutcome(
  env: CoordinatorEnv,
  request: ClientRequest,
  view: KeyView,
  context: CausalContext | undefined,
  receipt: CoreReceipt,
): Outcome {
  const query = decodeQuery(request.value);
  if (query === undefined) return UNDECODABLE_QUERY;
  const answer = runQuery(view, query);
  if ("code" in answer) return failed(answer.code, answer.detail);
  return checkAnswerSize(env, answer) ?? partsOutcome(env, request, answer, context, receipt);
}

/** Only an answer about the whole key gets the context, because a write with it replaces all. */
export function partsOutcome(
  env: CoordinatorEnv,
  request: ClientRequest,
  { parts, summary, history }: Answer,
  seen: CausalContext | undefined,
  receipt: CoreReceipt,
): Outcome {
  const context = seen && history.length > 0 ? contextFor(env, request, seen) : EMPTY_BYTES;
  return { kind: "parts", parts, summary, history, context, receipt };
}

/** Limits the parts of a collection that a request names, because its response contains them. */
export function checkAnswerSize(
  { config: { recordBytesMax } }: CoordinatorEnv,
  { parts }: Answer,
): Failed | undefined {
  const bytes = parts.length < 2 ? 0 : partsBytes(parts);
  if (bytes <= recordBytesMax) return undefined;
  const detail =
    `the stored values that the request names have ${bytes} bytes, but ` +
    `request.recordBytesMax is ${recordBytesMax}; name fewer in one request`;
  return failed("VALUE_TOO_LARGE", detail, { needed: recordBytesMax, got: bytes });
}
