/**
 * The door of a node that serves Redis clients beside its own program: to the program it is the
 * same door, and closing it closes both.
 */
import type { Backend, OutcomeCallback } from "../../client/request/backend.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import { RespServer } from "./resp-server.ts";
import type { RespSettings } from "./resp-settings.ts";

export class RespServingBackend implements Backend {
  /** Where Redis clients find it. */
  readonly address: string;
  readonly #backend: Backend;
  readonly #server: RespServer;

  /** Rejects as `RespServer.start` does, and then the door is closed too. */
  static async open(
    node: RunningNode,
    backend: Backend,
    settings: RespSettings,
  ): Promise<RespServingBackend> {
    try {
      return new RespServingBackend(backend, await RespServer.start(node, backend, settings));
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

  layout(): Layout {
    return this.#backend.layout();
  }

  async close(): Promise<void> {
    await this.#server.close();
    await this.#backend.close();
  }
}
