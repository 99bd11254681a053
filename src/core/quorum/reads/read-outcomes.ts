/** Builds the outcomes that carry data: those of gets and commands. */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { complete, type Steps } from "../../base/steps.ts";
import type { CausalContext } from "../../model/causality/context.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import { type Sibling, siblingsOf } from "../../model/causality/register.ts";
import { sealContext } from "../../model/causality/sealed-context.ts";
import { identityOf } from "../../model/causality/simple-overwrite.ts";
import { CommandRun, type CommandSettings } from "../../commands/command-run.ts";
import type { CommandCall } from "../../commands/command.ts";
import { clientContextOf } from "../../model/crdt/client-context.ts";
import { checkDataType } from "../../model/crdt/data-type.ts";
import type { KeyView } from "../../model/crdt/key-view.ts";
import type { Key } from "../../model/keys/key.ts";
import {
  type CoreReceipt,
  type Outcome,
  type Failed,
  type ReplyOutcome,
  SIBLINGS_MAX,
  failed,
} from "../../protocol/outcomes.ts";
import { type ClientRequest } from "../../protocol/requests.ts";
import type { CoordinatorEnv } from "../env.ts";
import { type AdmittedRequest, contextFor } from "../operation.ts";
import { type KeyVersion, valueVersionOf, versionOfDot } from "../../model/crdt/key-version.ts";
import { commandOf } from "../../commands/table.ts";

/** Returns the result of a get. */
export function valueOutcome(
  env: CoordinatorEnv,
  { request, rules }: Pick<AdmittedRequest, "request" | "rules">,
  record: CausalRecord,
  counts: CoreReceipt,
  wallMs: number = env.wall.ms,
): Outcome {
  const siblings = siblingsOf(record, wallMs);
  const problem = siblings.length === 0 ? checkDataType(record, "text", wallMs) : undefined;
  if (problem !== undefined) return failed("WRONG_TYPE", problem);
  const context = contextFor(env, request, clientContextOf(record));
  const version = request.ignoresContext ? undefined : valueVersionOf(record, wallMs);
  // A bucket can have siblings from the time before it became linearizable.
  const shown = siblings.length > 1 && rules.isLinearizable ? siblings.slice(0, 1) : siblings;
  return siblingsOutcome(env, request, shown, context, counts, version);
}

/** Like `valueOutcome`, for an encoded record and its `onlyValueOf`. `receipt` must count that. */
export function onlyValueOutcome(
  env: CoordinatorEnv,
  { key, ignoresContext }: ClientRequest,
  record: Uint8Array,
  only: Sibling,
  receipt: CoreReceipt,
): Outcome {
  const siblings = [only];
  if (ignoresContext) return { kind: "found", siblings, context: EMPTY_BYTES, receipt };
  const { dot, context: entries } = identityOf(record);
  const context = sealContext(env.secret, key, entries);
  return { kind: "found", siblings, context, receipt, version: versionOfDot(dot) };
}

/** Like `valueOutcome`, for the live values of a text. It sets their number in the receipt. */
function siblingsOutcome(
  env: CoordinatorEnv,
  request: ClientRequest,
  siblings: readonly Sibling[],
  context: Uint8Array,
  counts: CoreReceipt,
  version?: KeyVersion,
): Outcome {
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

/** Prepares a command of the request. One that only reads needs no `removalRows`. */
export function commandRunOf(
  env: CoordinatorEnv,
  admitted: AdmittedRequest,
  key: Key,
  call: CommandCall,
  removalRows = 0,
): CommandRun {
  return new CommandRun(call, commandSettingsOf(env, admitted, key, removalRows));
}

export function commandSettingsOf(
  env: CoordinatorEnv,
  { id }: AdmittedRequest,
  key: Key,
  removalRows: number,
): CommandSettings {
  const { catalogue } = env.layout();
  return {
    origin: `${env.identity.low}.${id}`,
    valueBytesMax: env.config.valueBytesMax,
    removalRows,
    defaultTtlMs: catalogue.of(key)?.ttlMs,
    catalogue,
  };
}

/** Runs or continues a command, and limits the parts of a collection that its reply contains. */
export function runOnView(env: CoordinatorEnv, run: CommandRun, view: KeyView): Failed | undefined {
  return complete(runInSteps(env, run, view));
}

/** Like `runOnView`, for a caller that can pause. */
export function* runInSteps(
  { config: { recordBytesMax } }: CoordinatorEnv,
  run: CommandRun,
  view: KeyView,
): Steps<Failed | undefined> {
  const isText = view.dataType === "text";
  const failure = yield* run.inSteps(view);
  if (failure !== undefined) return failed(failure.code, failure.message);
  if (isText || typeof run.reply !== "object") return undefined;
  const bytes = run.call.command.replyBytes?.(run.reply) ?? 0;
  if (bytes <= recordBytesMax) return undefined;
  const detail =
    `the stored values that the request names have ${bytes} bytes, but ` +
    `request.recordBytesMax is ${recordBytesMax}; name fewer in one request`;
  return failed("VALUE_TOO_LARGE", detail, { needed: recordBytesMax, got: bytes });
}

/** Runs the command of a `query` request on a view. */
export function queryOutcome(
  env: CoordinatorEnv,
  admitted: AdmittedRequest,
  view: KeyView,
  seen: CausalContext | undefined,
  receipt: CoreReceipt,
): Outcome {
  const { request } = admitted;
  const call = request.body as CommandCall;
  const run = commandRunOf(env, admitted, request.key, call);
  // Only a read of the whole key gets the context, because a write with it replaces all.
  const context =
    seen && commandOf(call).readsWholeKey ? contextFor(env, request, seen) : EMPTY_BYTES;
  return runOnView(env, run, view) ?? replyOutcome(run, receipt, context);
}

export function replyOutcome(
  { call: { command }, reply, events, existed }: CommandRun,
  receipt: CoreReceipt,
  context: Uint8Array = EMPTY_BYTES,
): ReplyOutcome {
  return { kind: "reply", command, reply, events, existed, context, receipt };
}
