/**
 * Reports the start and the end of an operation that consists of many ordinary requests, such as
 * clearing a bucket, to the audit log of one node. The nodes could not recognize it otherwise.
 */
import type { RequestClient } from "../../core/protocol/request-client.ts";
import type { AdminParams, OperationReport } from "../../net/admin-methods.ts";
import type { AdminBackend } from "./catalogue-client.ts";

export interface AuditedOperation<Result> extends Pick<
  OperationReport,
  "action" | "bucket" | "hasPrefix"
> {
  /** The client for which a gateway runs the operation. */
  readonly client?: RequestClient | undefined;
  /** Describes a result. Without this function, every result is a success. */
  readonly outcomeOf?: (result: Result) => Pick<OperationReport, "keys" | "code">;
}

/** A store without nodes to report to, such as a simulated one, has no `backend`. */
export async function runAudited<Result>(
  backend: AdminBackend | undefined,
  { client, outcomeOf, ...operation }: AuditedOperation<Result>,
  run: () => Promise<Result>,
): Promise<Result> {
  const report = async (end: Omit<AdminParams<"audit.report">, "action">): Promise<void> => {
    const params = { ...operation, ...end };
    // Whatever keeps the report from a node, the operation's own requests give the better error.
    await backend?.admin(undefined, "audit.report", params, undefined, client).catch(() => {});
  };
  await report({ result: "started" });
  let result: Result;
  try {
    result = await run();
  } catch (error) {
    await report({ result: "failed", code: codeOf(error) });
    throw error;
  }
  const outcome = outcomeOf?.(result);
  await report({ result: outcome?.code === undefined ? "succeeded" : "failed", ...outcome });
  return result;
}

/**
 * The message of an error may contain a key, so only its code is reported. The messages of
 * `GrammeError` and of Redis errors start with it.
 */
function codeOf(error: unknown): string {
  return /^[A-Z_]{3,32}(?=[: ])/.exec(error instanceof Error ? error.message : "")?.[0] ?? "ERROR";
}
