/**
 * The way of the command line into a cluster: a remote client for as long as a verb runs, and one
 * request after the other through it, each tried again once where that means the same.
 */
import { ConnectError } from "../../client/remote/connect-error.ts";
import { RemoteClient } from "../../client/remote/remote-client.ts";
import type { AnyOptions } from "../../client/request/call-options.ts";
import { Call, type SuccessOutcome } from "../../client/request/call.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import type { TlsFiles } from "../../net/tls/credentials.ts";
import { nodesOf, type ClusterFlags, tlsOf } from "./flags.ts";

/** Hands the cluster to `use`, and leaves it afterwards, whatever happened. */
export async function withCluster<T>(
  flags: ClusterFlags,
  use: (client: RemoteClient) => Promise<T>,
): Promise<T> {
  const client = await connectToCluster(nodesOf(flags), flags.timeout, tlsOf(flags));
  try {
    return await use(client);
  } finally {
    await client.close();
  }
}

export async function connectToCluster(
  parseAddresses: readonly string[],
  timeoutMs: number | undefined,
  tls?: TlsFiles,
): Promise<RemoteClient> {
  try {
    const options = timeoutMs === undefined ? {} : { connectTimeoutMs: timeoutMs };
    return await RemoteClient.connect(parseAddresses, { ...options, ...(tls && { tls }) });
  } catch (error) {
    if (!(error instanceof ConnectError)) throw error;
    const hint = "Check that the nodes are running (gramme dev), or set --node or GRAMME_NODE";
    throw new GrammeError("UNAVAILABLE", error.message, { hint, retryable: true, cause: error });
  }
}

/** One for all that a verb asks. */
const RETRY_BUDGET = retryBudget();

/** Rejects with a GrammeError for every outcome that is a failure. */
export function sendRequest(
  client: RemoteClient,
  request: ClientRequest,
  options: Pick<AnyOptions, "retries"> = {},
): Promise<SuccessOutcome> {
  return new Promise((resolve, reject) => {
    const caller = { read: (done: SuccessOutcome) => done, resolve, reject };
    const scope = { backend: client, retryBudget: RETRY_BUDGET, isClosed: false };
    new Call(scope, request, options, caller).start();
  });
}
