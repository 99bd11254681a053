/**
 * Starts a single node with a Redis gateway, and provides a client that sends and receives raw RESP
 * bytes.
 */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import type { NodeSettings } from "#src/server/config/node-settings.ts";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import { runRedisProgram } from "#src/gateway/redis/lazy-program-runner.ts";
import { RespServer } from "#src/gateway/redis/resp-server.ts";
import type { RespSettings } from "#src/gateway/redis/resp-settings.ts";

export interface RedisNode extends AsyncDisposable {
  readonly port: number;
  /** The address of the native port. */
  readonly address: string;
  readonly server: RespServer;
  readonly host: RunningNode["host"];
}

export async function redisNode(
  settings: Partial<RespSettings> = {},
  nodeSettings: Pick<NodeSettings, "limits" | "request" | "tombstones"> = {},
): Promise<RedisNode> {
  const node = await startNode(
    {
      id: "n0",
      listen: "127.0.0.1:0",
      partitions: 16,
      ...nodeSettings,
    },
    { runProgram: runRedisProgram },
  );
  const server = await RespServer.start(node, { listen: "127.0.0.1:0", ...settings });
  return {
    port: server.port,
    address: node.address,
    server,
    host: node.host,
    [Symbol.asyncDispose]: async () => {
      await server.close();
      await node.stop();
    },
  };
}

/** Maps a database to a sharded bucket. */
export async function shardDatabase({ catalogue }: RespServer, database = 0): Promise<void> {
  await catalogue.change(`sharded${database}`, { database });
}

const END = "end of talk";

export class RawRedisClient implements Disposable {
  readonly socket: Socket;
  #received = "";

  constructor(port: number) {
    this.socket = connect(port, "127.0.0.1");
    this.socket.setEncoding("latin1");
    this.socket.on("data", (text: string) => {
      this.#received += text;
    });
  }

  /**
   * Sends the lines and returns their raw replies. A trailing `ECHO` marks the end of the replies.
   */
  async send(...lines: readonly string[]): Promise<string> {
    const end = `$${END.length}\r\n${END}\r\n`;
    this.socket.write(`${lines.join("\r\n")}\r\nECHO "${END}"\r\n`, "latin1");
    while (!this.#received.endsWith(end)) {
      if (this.socket.closed) {
        const [sent, received] = [lines.join("; "), this.#received].map((text) => text.slice(-500));
        throw new Error(`the connection closed during "${sent}", after these replies: ${received}`);
      }
      await this.#dataOrClose();
    }
    return this.#take().slice(0, -end.length);
  }

  /** Sends the lines and returns everything received until the server closes the connection. */
  async readUntilClose(...lines: readonly string[]): Promise<string> {
    if (lines.length > 0) this.socket.write(`${lines.join("\r\n")}\r\n`, "latin1");
    if (!this.socket.closed) await once(this.socket, "close");
    return this.#take();
  }

  [Symbol.dispose](): void {
    this.socket.destroy();
  }

  async #dataOrClose(): Promise<void> {
    const done = new AbortController();
    const { signal } = done;
    try {
      await Promise.race(["data", "close"].map((event) => once(this.socket, event, { signal })));
    } finally {
      done.abort();
    }
  }

  #take(): string {
    const received = this.#received;
    this.#received = "";
    return received;
  }
}
