/**
 * A store over sockets: `gramme/client` in one function, without any server code behind it.
 */
import type { NodeStatus } from "../core/node/status.ts";
import { loadTelemetry } from "../net/telemetry.ts";
import { Store } from "./api/store.ts";
import { ConnectError } from "./remote/connect-error.ts";
import { queryAllNodes } from "./remote/query-all-nodes.ts";
import { RemoteClient } from "./remote/remote-client.ts";
import { checkRemoteOptions, type RemoteOptions } from "./remote/remote-options.ts";
import { GrammeError } from "./request/gramme-error.ts";

/**
 * Resolves when one of the addresses, "host:port", has told who the members are; the others are
 * found through it. Rejects with OPEN_FAILED when none does.
 */
export async function connect(
  cluster: readonly string[],
  options: Partial<RemoteOptions> = {},
): Promise<Store> {
  if (!Array.isArray(cluster) || cluster.length === 0) {
    const hint = 'Name one node or more, like ["127.0.0.1:7411"]';
    throw new GrammeError("INVALID_ARGUMENT", "no address of the cluster is given", { hint });
  }
  checkRemoteOptions(options);
  await loadTelemetry();
  const client = await connectClient(cluster, options);
  return new Store({ backend: client, rows: client, status: () => statuses(client) });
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

function connectFailure(cause: ConnectError): GrammeError {
  const { code, message } = cause;
  if (code === "INVALID_ADDRESS") {
    const hint = "Write an address like 127.0.0.1:7411 or [::1]:7411";
    return new GrammeError("INVALID_ARGUMENT", message, { hint, cause });
  }
  const retryable = code === "UNAVAILABLE";
  const hint = retryable
    ? "Check the addresses and that the nodes run, and try again"
    : "Check that the addresses belong to this cluster and speak this version";
  return new GrammeError("OPEN_FAILED", message, { hint, retryable, cause });
}

/**
 * Of all members that answer. A member that does not is left out: its peers say how they see it.
 */
async function statuses(client: RemoteClient): Promise<readonly NodeStatus[]> {
  const replies = await queryAllNodes(client.layout().nodes, (id) => client.status(id));
  const known = replies.flatMap(({ report }) => report ?? []);
  if (known.length > 0) return known;
  throw new GrammeError("UNAVAILABLE", replies[0]?.reason ?? "no node answered", {
    retryable: true,
  });
}
