/**
 * The backend of an embedded node that also serves Redis clients. It passes the application's
 * requests through unchanged. Closing it closes both the Redis server and the wrapped backend.
 */
import type { Backend, OutcomeCallback } from "../../client/request/backend.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import { RespServer } from "./resp-server.ts";
import type { RespSettings } from "./resp-settings.ts";

export class RespServingBackend implements Backend {
  /** The address of the Redis listener. */
  readonly address: string;
  readonly #backend: Backend;
  readonly #server: RespServer;

  /** Starts the Redis server. If `RespServer.start` rejects, this closes `backend` and rethrows. */
  static async open(
    node: RunningNode,
    backend: Backend,
    settings: RespSettings,
  ): Promise<RespServingBackend> {
    try {
      const server = await RespServer.start(node, settings, {
        onEvent: (event) => node.host.emit(event),
      });
      return new RespServingBackend(backend, server);
    } catch (error) {
      await backend.close();
      throw error;
    }
  }

  private constructor(backend: Backend, server: RespServer) {
    this.#backend = backend;
    this.#server = server;
    this.address = server.address;
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    return this.#backend.submit(request, settle);
  }

  cancel(id: number): void {
    this.#backend.cancel(id);
  }

  wallMs(): number | undefined {
    return this.#backend.wallMs?.();
  }

  layout(): Layout {
    return this.#backend.layout();
  }

  async close(): Promise<void> {
    await this.#server.close();
    await this.#backend.close();
  }
}
