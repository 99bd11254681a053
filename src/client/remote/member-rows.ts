/**
 * Gives an embedded node access to the rows of all members, for scans and feeds. It reads local
 * rows directly and queries other members as a client. It opens separate connections on first use,
 * so that key listings do not delay replication traffic.
 */
import type { LookupFunction } from "node:net";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import { unavailable } from "../../core/retry/call-outcome.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { BulkResponse, BulkRequest, BulkRequestBody } from "../../core/wire/bulk-codec.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import { ConnectError } from "./connect-error.ts";
import { withTimeout } from "./with-timeout.ts";
import { RemoteClient } from "./remote-client.ts";
import type { StoreRows } from "../api/store.ts";
import type {
  AdminHandlers,
  AdminMethod,
  AdminParams,
  AdminResult,
} from "../../net/admin-methods.ts";
import type { SocketEnv } from "../../net/tcp/batching-socket.ts";

/** The part of `RunningNode` that this module uses. */
export interface LocalNodeRows {
  readonly host: { readonly id: NodeId; readonly state: string };
  /** Provides the node's credentials for connections to other members. */
  readonly socketEnv?: SocketEnv;
  readonly admin: AdminHandlers;
  /** Resolves the names of members. */
  readonly lookup?: LookupFunction;
  /** Returns the layout with dialable addresses. */
  layout(): Layout;
  handleBulkRequest(
    request: BulkRequest,
    requester: { readonly client?: RequestClient; respond(response: BulkResponse): void },
  ): void;
}

/** Concurrent calls share the first connection attempt, so a short timeout must not end it. */
const CONNECT_TIMEOUT_MS_MIN = 1_000;

export class MemberRows implements StoreRows {
  readonly #local: LocalNodeRows;
  #peers: Promise<RemoteClient> | undefined = undefined;
  #sharedLayout: Layout | undefined = undefined;
  #isClosed = false;

  constructor(local: LocalNodeRows) {
    this.#local = local;
  }

  get region(): string {
    return this.layout().regionOf(this.#local.host.id);
  }

  layout(): Layout {
    return this.#local.layout();
  }

  async copy(
    node: NodeId,
    request: BulkRequestBody,
    timeoutMs: number,
  ): Promise<BulkResponse | CallFailure> {
    if (node === this.#local.host.id) return this.#copyLocal(request, timeoutMs);
    return this.#call(timeoutMs, (client) => client.copy(node, request, timeoutMs));
  }

  /** Returns the status of another member. */
  status(node: NodeId, timeoutMs: number): Promise<NodeStatus | CallFailure> {
    return this.#call(timeoutMs, (client) => client.status(node, timeoutMs));
  }

  /** Calls an admin method on a member, or on the local node if `node` is undefined. */
  async admin<Method extends AdminMethod>(
    node: NodeId | undefined,
    method: Method,
    params: AdminParams<Method>,
    timeoutMs: number,
    caller?: RequestClient,
  ): Promise<AdminResult<Method> | CallFailure> {
    if (node !== undefined && node !== this.#local.host.id) {
      return this.#call(timeoutMs, (client) => client.admin(node, method, params, timeoutMs));
    }
    const result = await withTimeout<AdminResult<Method>>(timeoutMs, (settle) => {
      void Promise.resolve(this.#local.admin[method](params, caller)).then(settle);
      return () => {};
    });
    return result ?? unavailable(`the local node did not respond within ${timeoutMs} ms`);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const peers = await this.#peers?.catch(() => undefined);
    await peers?.close();
  }

  async #call<Result>(
    timeoutMs: number,
    send: (client: RemoteClient) => Promise<Result>,
  ): Promise<Result | CallFailure> {
    if (this.#isClosed) return unavailable("the store is closed");
    try {
      return await send(await this.#connected(Math.max(timeoutMs, CONNECT_TIMEOUT_MS_MIN)));
    } catch (error) {
      if (error instanceof ConnectError) return unavailable(error.message);
      throw error;
    }
  }

  async #copyLocal(
    request: BulkRequestBody,
    timeoutMs: number,
  ): Promise<BulkResponse | CallFailure> {
    // A stopped node would respond with "busy", which the caller retries for over a minute.
    if (this.#local.host.state === "stopped") return unavailable("the local node has stopped");
    const answer = await withTimeout<BulkResponse>(timeoutMs, (settle) => {
      this.#local.handleBulkRequest({ ...request, id: 0 }, { respond: settle });
      // Nothing needs to be canceled: a late response is ignored.
      return () => {};
    });
    const problem = `the local node did not return its rows within ${timeoutMs} ms`;
    return answer ?? unavailable(`${problem}; it may be overloaded`);
  }

  /** Shares the node's layout, because all addresses that the client knows may have changed. */
  async #connected(connectTimeoutMs: number): Promise<RemoteClient> {
    const client = await this.#connect(connectTimeoutMs);
    const layout = this.#local.layout();
    if (layout !== this.#sharedLayout) client.onLayout(layout);
    this.#sharedLayout = layout;
    return client;
  }

  #connect(connectTimeoutMs: number): Promise<RemoteClient> {
    if (this.#peers !== undefined) return this.#peers;
    const { nodes, clusterId } = this.#local.layout();
    const peers = nodes.filter(({ id, address }) => id !== this.#local.host.id && address !== "");
    const addresses = peers.map(({ address }) => address);
    const options = { clusterId, connectTimeoutMs };
    const { socketEnv, lookup } = this.#local;
    const connecting = RemoteClient.connect(addresses, options, { ...socketEnv, lookup });
    this.#peers = connecting;
    // After a failure, the next call connects again.
    connecting.catch(() => (this.#peers = undefined));
    return connecting;
  }
}
