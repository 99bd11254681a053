/**
 * A TCP proxy in front of a node. It can close all connections, or silently stop forwarding like a
 * machine that lost power.
 */
import { createConnection, createServer, type Server, type Socket } from "node:net";

export class TcpProxy {
  readonly port: number;
  /** The total number of connections accepted. */
  dialCount = 0;
  /** The delay in each direction, for new connections. */
  delayMs = 0;
  readonly #server: Server;
  readonly #targetPort: number;
  readonly #sockets: Set<Socket> = new Set();
  #isDead = false;

  private constructor(server: Server, port: number, targetPort: number) {
    this.#server = server;
    this.port = port;
    this.#targetPort = targetPort;
    server.on("connection", (socket: Socket) => this.#onConnection(socket));
  }

  static start(port: number, targetPort: number): Promise<TcpProxy> {
    return new Promise((resolve, reject) => {
      const server = createServer();
      server.once("error", reject);
      server.listen({ host: "127.0.0.1", port }, () => {
        resolve(new TcpProxy(server, port, targetPort));
      });
    });
  }

  /** The number of open sockets, which is two for each connection. */
  get socketCount(): number {
    return this.#sockets.size;
  }

  /** Closes all current connections at both ends. New connections still work. */
  cut(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Silently stops forwarding in both directions, including on new connections. */
  goDead(): void {
    this.#isDead = true;
    for (const socket of this.#sockets) socket.pause();
  }

  revive(): void {
    this.#isDead = false;
    for (const socket of this.#sockets) socket.resume();
  }

  close(): void {
    this.#server.close();
    this.cut();
  }

  #onConnection(near: Socket): void {
    this.dialCount++;
    const far = createConnection({ host: "127.0.0.1", port: this.#targetPort });
    this.#relay(near, far);
    this.#relay(far, near);
  }

  #relay(from: Socket, to: Socket): void {
    this.#sockets.add(from);
    from.setNoDelay(true);
    const { delayMs } = this;
    from.on("data", (chunk) => {
      if (delayMs === 0) to.write(chunk);
      else setTimeout(() => to.write(chunk), delayMs);
    });
    from.on("error", () => {});
    from.on("close", () => {
      this.#sockets.delete(from);
      to.destroy();
    });
    if (this.#isDead) from.pause();
  }
}
