import { Connections } from "../stores/connection.ts";
import { RespClient } from "../stores/resp-client.ts";

const STALLED_AFTER_MS = 1_000;

/**
 * One connection for each caller. Kvrocks 2.14 occasionally stops responding on a connection that
 * uses `WAIT`, although its replicas have every write. The request is then repeated on a new one.
 */
export class KvrocksClients {
  readonly #connections: Connections<RespClient> = new Connections();
  readonly #open: () => RespClient;

  constructor(port: number) {
    this.#open = () => new RespClient(port, true);
  }

  async send<T>(caller: number, request: (client: RespClient) => Promise<T>): Promise<T> {
    const client = this.#connections.get(caller, this.#open);
    let hasStalled = false;
    const timer = setTimeout(() => {
      hasStalled = true;
      client.close();
    }, STALLED_AFTER_MS);
    try {
      return await request(client);
    } catch (error) {
      if (!hasStalled) throw error;
      console.error("Kvrocks did not respond, so the client reconnects.");
      return await request(this.#connections.get(caller, this.#open));
    } finally {
      clearTimeout(timer);
    }
  }

  close(): void {
    this.#connections.close();
  }
}
