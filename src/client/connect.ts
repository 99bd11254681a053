/** Opens a store on a remote cluster, without loading any server code. */
import type { NodeStatus } from "../core/node/reports/status.ts";
import { UNAUTHENTICATED } from "../core/wire/auth-codec.ts";
import { loadTelemetry } from "../net/telemetry.ts";
import { Store } from "./api/store.ts";
import { ConnectError } from "./remote/connect-error.ts";
import { RemoteClient } from "./remote/remote-client.ts";
import { checkRemoteOptions, type RemoteOptions } from "./remote/remote-options.ts";
import { GrammeError } from "./request/gramme-error.ts";

/**
 * Connects to a cluster and returns a store. One reachable address is enough, because the client
 * learns the other members from it.
 *
 * @param cluster The "host:port" addresses of one or more nodes.
 * @throws {@link GrammeError} with code `OPEN_FAILED` if no node returns the layout, `FORBIDDEN`
 * for a missing or invalid token, or `INVALID_ARGUMENT` for an invalid address or option.
 *
 * @example
 * ```ts
 * await using db = await connect(["db1:7411", "db2:7411"], { requestTimeoutMs: 500 });
 * await db.put("greeting", "hello");
 * ```
 */
export async function connect(
  cluster: readonly string[],
  options: Partial<RemoteOptions> = {},
): Promise<Store> {
  checkAddresses(cluster);
  checkRemoteOptions(options);
  await loadTelemetry();
  const client = await connectClient(cluster, options);
  return new Store({ backend: client, rows: client, status: () => statuses(client) });
}

export function checkAddresses(cluster: readonly string[]): void {
  if (
    !Array.isArray(cluster) ||
    cluster.length === 0 ||
    cluster.some((address) => typeof address !== "string")
  ) {
    const remedy = 'Pass the address of at least one node, such as ["127.0.0.1:7411"]';
    const problem = "cluster must be a non-empty array of addresses";
    throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
  }
}

async function connectClient(
  cluster: readonly string[],
  options: Partial<RemoteOptions>,
): Promise<RemoteClient> {
  try {
    return await RemoteClient.connect(cluster, options);
  } catch (cause) {
    if (!(cause instanceof ConnectError)) throw cause;
    throw connectFailure(cause);
  }
}

export function connectFailure(cause: ConnectError): GrammeError {
  const { code, message } = cause;
  if (code === "INVALID_ADDRESS") {
    const remedy = "Use an address such as 127.0.0.1:7411 or [::1]:7411";
    return new GrammeError("INVALID_ARGUMENT", message, { remedy, cause });
  }
  if (code === UNAUTHENTICATED) {
    const remedy = "Pass a valid token from gramme tokens create in the option token";
    return new GrammeError("FORBIDDEN", message, { remedy, cause });
  }
  const retryable = code === "UNAVAILABLE";
  const remedy = retryable
    ? "Check the addresses and that the nodes are running, then retry"
    : "Check that the addresses belong to this cluster, and that protocol versions and " +
      "TLS settings match";
  return new GrammeError("OPEN_FAILED", message, { remedy, retryable, cause });
}

/** Returns the status of each member that responds. The others appear in their peers' status. */
export async function statuses(client: RemoteClient): Promise<readonly NodeStatus[]> {
  const { queryStatuses } = await import("./remote/query-all-nodes.ts");
  const replies = await queryStatuses(client.layout(), (id) => client.status(id));
  const known = replies.flatMap(({ report }) => report ?? []);
  if (known.length > 0) return known;
  const reasons = replies.map(({ reason }) => reason).join("; ");
  throw new GrammeError("UNAVAILABLE", `no node returned its status (${reasons})`, {
    retryable: true,
  });
}
