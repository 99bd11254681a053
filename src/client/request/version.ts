/**
 * Versions of values in `cas` buckets, and what a request says of them.
 *
 * A version is opaque text that names one value of one key. Every call on such a bucket carries an
 * id of its own as well, the same for all its tries: so it is done once, however often it is sent.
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
import { Context, contextBytes } from "./context.ts";
import { GrammeError } from "./gramme-error.ts";

/** What a request carries as its context. */
export function requestContext(
  mode: BucketMode,
  operation: OperationKind,
  options: Pick<AnyOptions, "context" | "ifVersion" | "ifAbsent">,
): Uint8Array {
  const { context, ifVersion, ifAbsent } = options;
  if (mode !== "cas") {
    if (ifVersion === undefined && ifAbsent === undefined) return contextBytes(context);
    const hint = 'Open the bucket with { mode: "cas" }';
    const problem = `a bucket of mode ${mode} takes no ifVersion and no ifAbsent`;
    throw new GrammeError("INVALID_ARGUMENT", problem, { hint });
  }
  if (operation === "get") return contextBytes(context);
  const expected = ifAbsent === true ? ABSENT : expectedVersion(context, ifVersion);
  return encodeCasOptions({ operation: randomOperationId(), since: 0, expected });
}

/** The text of a version, from the context of an answer. */
export function versionOf(context: Uint8Array): string {
  return new Context(context).toString();
}

function expectedVersion(context: Context | undefined, ifVersion: unknown): CasOptions["expected"] {
  if (context === undefined && ifVersion === undefined) return undefined;
  const source = ifVersion === undefined ? context : Context.parse(ifVersion as string);
  const expected = decodeVersion(contextBytes(source));
  if (expected !== undefined) return expected;
  const hint = "Pass the version that getVersioned, put or a CONFLICT told";
  throw new GrammeError("INVALID_ARGUMENT", "this is no version", { hint });
}

function randomOperationId(): number {
  return 1 + Math.floor(Math.random() * (CAS_OPERATION_ID_LIMIT - 1));
}
