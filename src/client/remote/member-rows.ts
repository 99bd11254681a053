/**
 * The way to the rows of all nodes for a program that is one of them: its own are read here, the
 * others are asked as any client asks. That takes connections of its own, so that lists of keys do
 * not stand in the way of what members say to each other. They are made when they are needed first.
 */
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import { unavailable } from "../../core/retry/call-outcome.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { BulkResponse, BulkRequest, BulkRequestBody } from "../../core/wire/bulk-codec.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { ConnectError } from "./connect-error.ts";
import { withTimeout } from "./with-timeout.ts";
import { RemoteClient } from "./remote-client.ts";
import type { StoreRows } from "../api/store.ts";
import type { SocketEnv } from "../../net/tcp/batching-socket.ts";

/** The node in this process: `RunningNode`. */
export interface LocalNodeRows {
  readonly host: { readonly id: NodeId };
  /** It shows others its own certificate. */
  readonly socketEnv?: SocketEnv;
  /** With addresses that can be dialled. */
  layout(): Layout;
  handleBulkRequest(
    request: BulkRequest,
    requester: { respond(response: BulkResponse): void },
  ): void;
}

export class MemberRows implements StoreRows {
  readonly #local: LocalNodeRows;
  #peers: Promise<RemoteClient> | undefined = undefined;
  #isClosed = false;

  constructor(local: LocalNodeRows) {
    this.#local = local;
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
    if (this.#isClosed) return unavailable("the store is closed");
    try {
      return await (await this.#connected(timeoutMs)).copy(node, request, timeoutMs);
    } catch (error) {
      if (error instanceof ConnectError) return unavailable(error.message);
      throw error;
    }
  }

  /** How another member is. */
  async status(node: NodeId, timeoutMs: number): Promise<NodeStatus | CallFailure> {
    try {
      return await (await this.#connected(timeoutMs)).status(node);
    } catch (error) {
      if (error instanceof ConnectError) return unavailable(error.message);
      throw error;
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const peers = await this.#peers?.catch(() => undefined);
    await peers?.close();
  }

  async #copyLocal(
    request: BulkRequestBody,
    timeoutMs: number,
  ): Promise<BulkResponse | CallFailure> {
    const answer = await withTimeout<BulkResponse>(timeoutMs, (settle) => {
      this.#local.handleBulkRequest({ ...request, id: 0 }, { respond: settle });
      // An answer that nobody waits for any more settles nothing.
      return () => {};
    });
    return answer ?? unavailable(`no answer within ${timeoutMs} ms`);
  }

  #connected(connectTimeoutMs: number): Promise<RemoteClient> {
    if (this.#peers !== undefined) return this.#peers;
    const { nodes, clusterId } = this.#local.layout();
    const peers = nodes.filter(({ id, address }) => id !== this.#local.host.id && address !== "");
    const addresses = peers.map(({ address }) => address);
    const options = { clusterId, connectTimeoutMs };
    const connecting = RemoteClient.connect(addresses, options, this.#local.socketEnv?.security);
    this.#peers = connecting;
    // The next one tries again.
    connecting.catch(() => (this.#peers = undefined));
    return connecting;
  }
}
