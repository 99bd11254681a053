/**
 * Load in the two protocols whose answers come in the order of the requests: Redis and HTTP/1.1.
 * They are written here by hand, and read only as far as to find where an answer ends: a library
 * would take more of the machine than the node that is measured.
 */
import { connect, type Socket } from "node:net";
import { connect as connectSecurely } from "node:tls";
import type { Address } from "../../net/tcp/address.ts";
import {
  type Answered,
  type Asked,
  BUCKET,
  keyName,
  type Lane,
  LOST,
  overLanes,
  type Target,
  type Way,
} from "./target.ts";

interface Dialect {
  /** Requests with which a connection begins. */
  readonly greeting: readonly string[];
  readonly headEnd: string;
  request(isPut: boolean, key: number): string;
  bodyBytes(head: string): number;
  failure(head: string): string | undefined;
}

export function redisTarget(way: Way, { value, r, w }: Asked): Target {
  const text = Buffer.from(value).toString("latin1");
  const command = (...words: string[]): string =>
    `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`;
  const hasTerms = r !== "default" || w !== "default";
  const dialect: Dialect = {
    greeting: [
      ...(way.token === undefined ? [] : [command("AUTH", way.token)]),
      ...(hasTerms ? [command("GRAMME.TERMS", "r", `${r}`, "w", `${w}`)] : []),
      command("GRAMME.BUCKET", BUCKET),
    ],
    headEnd: "\r\n",
    request: (isPut, key) =>
      isPut ? command("SET", keyName(key), text) : command("GET", keyName(key)),
    bodyBytes: (head) => (head.startsWith("$") && head !== "$-1" ? Number(head.slice(1)) + 2 : 0),
    failure: (head) => /^-(\w*)/.exec(head)?.[1],
  };
  return overLanes(way, (next) => new TextLane(dialect, way, next));
}

export function httpTarget(way: Way, { value, r, w }: Asked): Target {
  const bearer = way.token === undefined ? "" : `authorization: Bearer ${way.token}\r\n`;
  const rest = ` HTTP/1.1\r\nhost: localhost\r\n${bearer}`;
  const body = `content-length: ${value.length}\r\n\r\n${Buffer.from(value).toString("latin1")}`;
  const put = `${w === "default" ? "" : `?w=${w}`}${rest}${body}`;
  const get = `${r === "default" ? "" : `?r=${r}`}${rest}\r\n`;
  const dialect: Dialect = {
    greeting: [],
    headEnd: "\r\n\r\n",
    request: (isPut, key) =>
      `${isPut ? "PUT" : "GET"} /v1/kv/${BUCKET}/${keyName(key)}${isPut ? put : get}`,
    bodyBytes: (head) => Number(/\ncontent-length: (\d+)/i.exec(head)?.[1] ?? 0),
    failure: (head) =>
      /^HTTP\/1.1 (?:20.|300)/.test(head) ? undefined : `HTTP ${head.slice(9, 12)}`,
  };
  return overLanes(way, (next) => new TextLane(dialect, way, next));
}

class TextLane implements Lane {
  readonly #dialect: Dialect;
  readonly #way: Way;
  readonly #next: () => Address;
  readonly #waiting: Answered[] = [];
  #socket: Socket | undefined = undefined;
  #unsent = "";
  #heard = "";
  /** Of the answer whose head has come. */
  #wantedBytes = 0;

  constructor(dialect: Dialect, way: Way, next: () => Address) {
    this.#dialect = dialect;
    this.#way = way;
    this.#next = next;
  }

  get open(): number {
    return this.#waiting.length;
  }

  send(isPut: boolean, key: number, answered: Answered): void {
    this.#socket ??= this.#dial();
    this.#say(this.#dialect.request(isPut, key), answered);
  }

  close(): void {
    this.#socket?.destroy();
  }

  #say(request: string, answered: Answered): void {
    this.#waiting.push(answered);
    if (this.#unsent === "") queueMicrotask(this.#flush);
    this.#unsent += request;
  }

  readonly #flush = (): void => {
    this.#socket?.write(this.#unsent, "latin1");
    this.#unsent = "";
  };

  #dial(): Socket {
    const { ca, timeoutMs } = this.#way;
    const socket = ca ? connectSecurely({ ...this.#next(), ca }) : connect(this.#next());
    socket.setNoDelay(true).setEncoding("latin1");
    socket.setTimeout(timeoutMs, () => socket.destroy());
    socket.on("data", (text: string) => this.#hear(text)).on("error", () => {});
    socket.once("close", () => {
      [this.#socket, this.#heard, this.#wantedBytes] = [undefined, "", 0];
      for (const answered of this.#waiting.splice(0)) answered(LOST);
    });
    // What is refused of it shows in what follows.
    for (const request of this.#dialect.greeting) this.#say(request, () => {});
    return socket;
  }

  #hear(text: string): void {
    const dialect = this.#dialect;
    this.#heard += text;
    while (this.#heard.length >= this.#wantedBytes) {
      const end = this.#heard.indexOf(dialect.headEnd);
      if (end < 0) return;
      const head = this.#heard.slice(0, end);
      this.#wantedBytes = end + dialect.headEnd.length + dialect.bodyBytes(head);
      if (this.#heard.length < this.#wantedBytes) return;
      this.#heard = this.#heard.slice(this.#wantedBytes);
      this.#wantedBytes = 0;
      this.#waiting.shift()?.(dialect.failure(head));
    }
  }
}
