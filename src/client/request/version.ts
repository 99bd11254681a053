/**
 * Builds the context field of a request, which in a `cas` bucket holds the expected version.
 *
 * A version is an opaque token for one value of one key. Each `cas` write also carries a random
 * operation ID that its retries share, so that it is applied at most once.
 */
import type { CasOptions } from "../../core/protocol/cas-options.ts";
import {
  ABSENT,
  CAS_OPERATION_ID_LIMIT,
  encodeCasOptions,
  decodeVersion,
} from "../../core/protocol/cas-options.ts";
import type { BucketMode, OperationKind } from "../../core/protocol/requests.ts";
import type { AnyOptions } from "./call-options.ts";
import { type ClientClock, SYSTEM_CLOCK } from "./clock.ts";
import { Context, contextBytes } from "./context.ts";
import { GrammeError } from "./gramme-error.ts";

/** Returns the causal context for an ordinary request, or the encoded options of a `cas` write. */
export function requestContext(
  mode: BucketMode,
  operation: OperationKind,
  options: Pick<AnyOptions, "context" | "ifVersion" | "ifAbsent"> & Pick<CasOptions, "keepsTtl">,
  clock: ClientClock = SYSTEM_CLOCK,
): Uint8Array {
  const { context, ifVersion, ifAbsent } = options;
  if (mode !== "cas" || operation === "get") return contextBytes(context);
  const expected = ifAbsent === true ? ABSENT : expectedVersion(context, ifVersion);
  const casOptions = { operation: randomOperationId(clock), since: 0, expected };
  return encodeCasOptions(options.keepsTtl ? { ...casOptions, keepsTtl: true } : casOptions);
}

/** Returns the version token for the context of a `cas` response. */
export function versionOf(context: Uint8Array): string {
  return new Context(context).toString();
}

/** Returns the fencing token in the context of a `cas` response, or undefined without a value. */
export function fencingTokenOf(context: Uint8Array): number | undefined {
  const { operationId, counter } = decodeVersion(context) ?? ABSENT;
  return operationId === 0 ? undefined : counter;
}

function expectedVersion(context: Context | undefined, ifVersion: unknown): CasOptions["expected"] {
  if (context === undefined && ifVersion === undefined) return undefined;
  const source = ifVersion === undefined ? context : Context.parse(ifVersion as string);
  const expected = decodeVersion(contextBytes(source));
  if (expected !== undefined) return expected;
  const hint = "Pass a version from getVersioned, put or a CONFLICT error";
  throw new GrammeError("INVALID_ARGUMENT", "the expected version is not a valid version", {
    hint,
  });
}

function randomOperationId(clock: ClientClock): number {
  return 1 + Math.floor(clock.random() * (CAS_OPERATION_ID_LIMIT - 1));
}
