/**
 * Benchmark targets for Redis and HTTP/1.1, whose responses arrive in request order. Requests are
 * encoded by hand, and responses are parsed only far enough to find their status and end. A client
 * library would use more CPU than the node being measured.
 */
import { connect, type Socket } from "node:net";
import { connect as connectSecurely } from "node:tls";
import type { Address } from "../../net/tcp/address.ts";
import {
  type OnResponse,
  type Workload,
  BUCKET,
  keyName,
  type BenchConnection,
  CONNECTION_LOST,
  connectionPool,
  type BenchTarget,
  type ConnectionOptions,
} from "./target.ts";

interface TextProtocol {
  /** The requests to send when a connection opens. */
  readonly handshake: readonly string[];
  readonly headEnd: string;
  request(isPut: boolean, key: number): string;
  bodyBytes(head: string): number;
  failure(head: string): string | undefined;
}

export function redisTarget(
  options: ConnectionOptions,
  { bucket = BUCKET, value, r, w }: Workload,
): BenchTarget {
  const text = Buffer.from(value).toString("latin1");
  const command = (...args: string[]): string =>
    `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join("")}`;
  const hasOptions = r !== "default" || w !== "default";
  const protocol: TextProtocol = {
    handshake: [
      ...(options.token === undefined ? [] : [command("AUTH", options.token)]),
      // The bucket comes first, because the initial database is linearizable and refuses r and w.
      command("GRAMME.BUCKET", bucket),
      ...(hasOptions ? [command("GRAMME.OPTIONS", "r", `${r}`, "w", `${w}`)] : []),
    ],
    headEnd: "\r\n",
    request: (isPut, key) =>
      isPut ? command("SET", keyName(key), text) : command("GET", keyName(key)),
    bodyBytes: (head) => (head.startsWith("$") && head !== "$-1" ? Number(head.slice(1)) + 2 : 0),
    failure: (head) => /^-(\w*)/.exec(head)?.[1],
  };
  return connectionPool(options, (next) => new TextConnection(protocol, options, next));
}

export function httpTarget(
  options: ConnectionOptions,
  { bucket = BUCKET, value, r, w }: Workload,
): BenchTarget {
  const bearer = options.token === undefined ? "" : `authorization: Bearer ${options.token}\r\n`;
  const rest = ` HTTP/1.1\r\nhost: localhost\r\n${bearer}`;
  const body = `content-length: ${value.length}\r\n\r\n${Buffer.from(value).toString("latin1")}`;
  const put = `${w === "default" ? "" : `?w=${w}`}${rest}${body}`;
  const get = `${r === "default" ? "" : `?r=${r}`}${rest}\r\n`;
  const protocol: TextProtocol = {
    handshake: [],
    headEnd: "\r\n\r\n",
    request: (isPut, key) =>
      `${isPut ? "PUT" : "GET"} /v1/kv/${bucket}/${keyName(key)}${isPut ? put : get}`,
    bodyBytes: (head) => Number(/\ncontent-length: (\d+)/i.exec(head)?.[1] ?? 0),
    failure: (head) =>
      /^HTTP\/1.1 (?:20.|300)/.test(head) ? undefined : `HTTP ${head.slice(9, 12)}`,
  };
  return connectionPool(options, (next) => new TextConnection(protocol, options, next));
}

class TextConnection implements BenchConnection {
  readonly #protocol: TextProtocol;
  readonly #options: ConnectionOptions;
  readonly #next: () => Address;
  readonly #waiting: OnResponse[] = [];
  #socket: Socket | undefined = undefined;
  #unsent = "";
  #received = "";
  /** The total size of the response whose head has arrived. */
  #expectedBytes = 0;

  constructor(protocol: TextProtocol, options: ConnectionOptions, next: () => Address) {
    this.#protocol = protocol;
    this.#options = options;
    this.#next = next;
  }

  get inFlight(): number {
    return this.#waiting.length;
  }

  send(isPut: boolean, key: number, onResponse: OnResponse): void {
    this.#socket ??= this.#dial();
    this.#enqueue(this.#protocol.request(isPut, key), onResponse);
  }

  close(): void {
    this.#socket?.destroy();
  }

  #enqueue(request: string, onResponse: OnResponse): void {
    this.#waiting.push(onResponse);
    if (this.#unsent === "") queueMicrotask(this.#flush);
    this.#unsent += request;
  }

  readonly #flush = (): void => {
    this.#socket?.write(this.#unsent, "latin1");
    this.#unsent = "";
  };

  #dial(): Socket {
    const { ca, timeoutMs } = this.#options;
    const socket = ca ? connectSecurely({ ...this.#next(), ca }) : connect(this.#next());
    socket.setNoDelay(true).setEncoding("latin1");
    socket.setTimeout(timeoutMs, () => socket.destroy());
    socket.on("data", (text: string) => this.#onData(text)).on("error", () => {});
    socket.once("close", () => {
      [this.#socket, this.#received, this.#expectedBytes] = [undefined, "", 0];
      for (const onResponse of this.#waiting.splice(0)) onResponse(CONNECTION_LOST);
    });
    // A rejected handshake shows up as failures of the requests that follow.
    for (const request of this.#protocol.handshake) this.#enqueue(request, () => {});
    return socket;
  }

  #onData(text: string): void {
    const protocol = this.#protocol;
    this.#received += text;
    while (this.#received.length >= this.#expectedBytes) {
      const end = this.#received.indexOf(protocol.headEnd);
      if (end < 0) return;
      const head = this.#received.slice(0, end);
      this.#expectedBytes = end + protocol.headEnd.length + protocol.bodyBytes(head);
      if (this.#received.length < this.#expectedBytes) return;
      this.#received = this.#received.slice(this.#expectedBytes);
      this.#expectedBytes = 0;
      this.#waiting.shift()?.(protocol.failure(head));
    }
  }
}
