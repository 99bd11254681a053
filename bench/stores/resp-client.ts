/**
 * A minimal client for the Redis protocol. It serves both Redis and Gramme's Redis port.
 * A request fails if any of its replies is or contains an error or a null.
 */
import { batched } from "../batched.ts";
import { Connection } from "./connection.ts";
import { type Client, type Operation, type Store, VALUE } from "./store.ts";

/** A store with the Redis protocol. */
export interface RedisStore extends Store<RespClient> {
  /** The ports that accept writes. */
  readonly ports: readonly number[];
}

export type Command = readonly string[];

const WAIT = encode(["WAIT", "1", "0"]);
const BULK_VALUE = `$${VALUE.length}\r\n${VALUE}\r\n`;

export class RespClient extends Connection implements Client {
  readonly #usesWait: boolean;
  /** The number of replies that each open request still needs, oldest first. */
  readonly #missing: number[] = [];
  #sent = 0;
  /** The replies that the oldest open request has received. */
  #replies = "";

  /** With `usesWait`, `WAIT 1` is sent together with each request that writes. */
  constructor(port: number, usesWait = false) {
    super(port);
    this.#usesWait = usesWait;
  }

  /** Concurrent puts form one request, so they share its `WAIT`, which blocks the connection. */
  readonly put: Client["put"] = batched((keys) => this.pipeline("put", keys));

  get(key: string): Promise<unknown> {
    return this.pipeline("get", [key]);
  }

  pipeline(operation: Operation, keys: readonly string[]): Promise<unknown> {
    let bytes = "";
    for (const key of keys) {
      const bulkKey = `$${key.length}\r\n${key}\r\n`;
      if (operation === "get") bytes += `*2\r\n$3\r\nGET\r\n${bulkKey}`;
      else bytes += `*3\r\n$3\r\nSET\r\n${bulkKey}${BULK_VALUE}`;
    }
    return this.#request(bytes, keys.length, operation === "put");
  }

  command(...args: string[]): Promise<string> {
    return this.commands([args], false);
  }

  /** Sends the commands in one write, and returns their encoded replies. */
  commands(commands: readonly Command[], isWrite: boolean): Promise<string> {
    return this.#request(commands.map(encode).join(""), commands.length, isWrite);
  }

  protected parse(input: string, at: number): number | undefined {
    const id = this.#sent - this.#missing.length;
    let end = at;
    for (let values = 1; values > 0; values--) {
      const start = end;
      const lineEnd = input.indexOf("\r\n", start);
      if (lineEnd < 0) return undefined;
      const type = input[start];
      const length = type === "$" || type === "*" ? Number(input.slice(start + 1, lineEnd)) : 0;
      end = lineEnd + 2;
      if (type === "-" || length < 0) this.reject(id, `the reply was ${input.slice(start, end)}`);
      else if (type === "$") end += length + 2;
      else values += length;
      if (end > input.length) return undefined;
    }
    this.#replies += input.slice(at, end);
    if (--this.#missing[0]! > 0) return end;
    this.#missing.shift();
    this.resolve(id, this.#replies);
    this.#replies = "";
    return end;
  }

  #request(bytes: string, replies: number, isWrite: boolean): Promise<string> {
    const waits = isWrite && this.#usesWait;
    this.#missing.push(waits ? replies + 1 : replies);
    return this.exchange(this.#sent++, waits ? bytes + WAIT : bytes);
  }
}

function encode(args: Command): string {
  return `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join("")}`;
}
