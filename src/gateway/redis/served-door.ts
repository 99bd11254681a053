/**
 * The door of a node that serves Redis clients beside its own program: to the program it is the
 * same door, and closing it closes both.
 */
import type { Door, Settle } from "../../client/request/door.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import { RespServer } from "./resp-server.ts";
import type { RespSettings } from "./resp-settings.ts";

export class ServedDoor implements Door {
  /** Where Redis clients find it. */
  readonly address: string;
  readonly #door: Door;
  readonly #server: RespServer;

  /** Rejects as `RespServer.start` does, and then the door is closed too. */
  static async open(node: RunningNode, door: Door, settings: RespSettings): Promise<ServedDoor> {
    try {
      return new ServedDoor(door, await RespServer.start(node, door, settings));
    } catch (error) {
      await door.close();
      throw error;
    }
  }

  private constructor(door: Door, server: RespServer) {
    this.#door = door;
    this.#server = server;
    this.address = server.address;
  }

  submit(request: ClientRequest, settle: Settle): number {
    return this.#door.submit(request, settle);
  }

  cancel(id: number): void {
    this.#door.cancel(id);
  }

  layout(): Layout {
    return this.#door.layout();
  }

  async close(): Promise<void> {
    await this.#server.close();
    await this.#door.close();
  }
}
