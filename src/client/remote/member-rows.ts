/**
 * Gives an embedded node access to the rows of all members, for scans and feeds. It reads local
 * rows directly and queries other members as a client. It opens separate connections on first use,
 * so that key listings do not delay replication traffic.
 */
import type { LookupFunction } from "node:net";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import { unavailable } from "../../core/retry/call-outcome.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { BulkResponse, BulkRequest, BulkRequestBody } from "../../core/wire/bulk-codec.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import { DEADLINE_MS_DEFAULT } from "../../core/retry/retries.ts";
import { parseAddress } from "../../net/tcp/address.ts";
import { DEFAULT_REMOTE_OPTIONS } from "./remote-options.ts";
import { withTimeout } from "./with-timeout.ts";
import { clientSocketEnv, RemoteClient } from "./remote-client.ts";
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
    timeoutMs?: number,
  ): Promise<BulkResponse | CallFailure> {
    const local = this.#local;
    if (node !== local.host.id) {
      return this.#call((client) => client.copy(node, request, timeoutMs));
    }
    // A stopped node would respond with "busy", although waiting for it cannot help.
    if (local.host.state === "stopped") return this.#unavailable("the local node has stopped");
    return callLocal(timeoutMs, (respond) => {
      local.handleBulkRequest({ ...request, id: 0 }, { respond });
    });
  }

  /** Returns the status of another member. */
  status(node: NodeId, timeoutMs: number): Promise<NodeStatus | CallFailure> {
    return this.#call((client) => client.status(node, timeoutMs));
  }

  /** Calls an admin method on a member, or on the local node if `node` is undefined. */
  async admin<Method extends AdminMethod>(
    node: NodeId | undefined,
    method: Method,
    params: AdminParams<Method>,
    timeoutMs?: number,
    caller?: RequestClient,
  ): Promise<AdminResult<Method> | CallFailure> {
    if (node !== undefined && node !== this.#local.host.id) {
      return this.#call((client) => client.admin(node, method, params, timeoutMs));
    }
    return callLocal(timeoutMs, (respond) => {
      void Promise.resolve(this.#local.admin[method](params, caller)).then(respond);
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await (await this.#peers)?.close();
  }

  /** Shares the node's layout, because all addresses that the client knows may have changed. */
  async #call<Result>(
    send: (client: RemoteClient) => Promise<Result>,
  ): Promise<Result | CallFailure> {
    const client = this.#isClosed ? undefined : await (this.#peers ??= this.#createClient());
    if (client === undefined) return this.#unavailable("no address of another member is known");
    const layout = this.#local.layout();
    if (layout !== this.#sharedLayout) client.onLayout(layout);
    this.#sharedLayout = layout;
    return send(client);
  }

  #createClient(): Promise<RemoteClient> | undefined {
    const { host, socketEnv, lookup } = this.#local;
    const seeds = this.#local.layout().nodes.flatMap(({ id, address: text }) => {
      const address = parseAddress(text);
      return id === host.id || "problem" in address ? [] : address;
    });
    if (seeds.length === 0) return undefined;
    return clientSocketEnv({}, socketEnv).then((env) => {
      return new RemoteClient(seeds, DEFAULT_REMOTE_OPTIONS, env, { lookup });
    });
  }

  #unavailable(problem: string): CallFailure {
    if (!this.#isClosed) return unavailable(problem);
    return { ...unavailable("the store is closed"), isFinal: true };
  }
}

async function callLocal<Response>(
  timeoutMs: number = DEADLINE_MS_DEFAULT,
  send: (respond: (response: Response) => void) => void,
): Promise<Response | CallFailure> {
  const response = await withTimeout<Response>(timeoutMs, (respond) => {
    send(respond);
    // Nothing needs to be canceled: a late response is ignored.
    return () => {};
  });
  return response ?? unavailable(`the local node did not respond within ${timeoutMs} ms`);
}
