/**
 * Connects CLI commands to a cluster. A command uses one remote client for its whole run.
 */
import { ConnectError } from "../../client/remote/connect-error.ts";
import { RemoteClient } from "../../client/remote/remote-client.ts";
import { checkRemoteOptions, type RemoteOptions } from "../../client/remote/remote-options.ts";
import type { AnyOptions } from "../../client/request/call-options.ts";
import { Call, type SuccessOutcome } from "../../client/request/call.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import { UNAUTHENTICATED } from "../../core/wire/auth-codec.ts";
import type { TlsFiles } from "../../net/tls/credentials.ts";
import { findDevPeers } from "./dev-control.ts";
import { NODE_DEFAULT, nodesOf, type ClusterFlags, tlsOf, tokenOf } from "./flags.ts";

/** Connects, calls `use`, and always closes the client afterward. */
export async function withCluster<T>(
  flags: ClusterFlags,
  use: (client: RemoteClient) => Promise<T>,
): Promise<T> {
  if (flags.dataDir !== undefined) {
    const { withDataDir } = await import("./data-dir.ts");
    return withDataDir(flags.dataDir, async (store) => withClient(await store.createClient(), use));
  }
  const client = await connectToCluster(
    nodesOf(flags),
    flags.timeout,
    tlsOf(flags),
    tokenOf(flags),
  );
  return withClient(client, use);
}

async function withClient<T>(
  client: RemoteClient,
  use: (client: RemoteClient) => Promise<T>,
): Promise<T> {
  try {
    return await use(client);
  } finally {
    await client.close();
  }
}

export async function connectToCluster(
  addresses: readonly string[],
  timeoutMs: number | undefined,
  tls?: TlsFiles,
  token?: string,
): Promise<RemoteClient> {
  checkRemoteOptions({ token });
  try {
    const options = timeoutMs === undefined ? {} : { connectTimeoutMs: timeoutMs };
    return await connectWithDevPeers(addresses, { ...options, token, ...(tls && { tls }) });
  } catch (error) {
    if (!(error instanceof ConnectError)) throw error;
    if (error.code === UNAUTHENTICATED) {
      const remedy =
        "Pass a valid token from gramme tokens create with --token-file or GRAMME_TOKEN";
      throw new GrammeError("FORBIDDEN", error.message, { remedy, cause: error });
    }
    const remedy =
      error.code === "NOT_SECURE"
        ? "Pass the cluster's CA certificate with --tls-ca, and a client certificate with " +
          "--tls-cert and --tls-key if the nodes require one"
        : "Check that the nodes are running (gramme dev). Only the addresses in --node or " +
          `GRAMME_NODE are tried (default ${NODE_DEFAULT}): list several, separated by commas`;
    throw new GrammeError("UNAVAILABLE", error.message, { remedy, retryable: true, cause: error });
  }
}

/** If an unreachable address is the first node of a running `gramme dev`, tries its other nodes. */
async function connectWithDevPeers(
  addresses: readonly string[],
  options: Partial<RemoteOptions>,
): Promise<RemoteClient> {
  try {
    return await RemoteClient.connect(addresses, options);
  } catch (error) {
    if (!(error instanceof ConnectError) || error.code !== "UNAVAILABLE") throw error;
    const peers = (await Promise.all(addresses.map(findDevPeers))).flat();
    const untried = peers.filter((peer) => !addresses.includes(peer));
    if (untried.length === 0) throw error;
    return RemoteClient.connect(untried, options);
  }
}

/** All requests of a command share one retry budget. */
const RETRY_BUDGET = retryBudget();

/** Rejects with a GrammeError if the request fails. */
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
