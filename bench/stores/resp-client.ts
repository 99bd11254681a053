/** A minimal client for the Redis protocol. It serves both Redis and Gramme's Redis port. */
import { Connection } from "./connection.ts";
import { type Client, type Operation, VALUE } from "./store.ts";

const WAIT = encode(["WAIT", "1", "0"]);
const BULK_VALUE = `$${VALUE.length}\r\n${VALUE}\r\n`;

export class RespClient extends Connection implements Client {
  readonly #usesWait: boolean;
  /** The number of replies that each open request still needs, oldest first. */
  readonly #missing: number[] = [];
  #sent = 0;

  /** With `usesWait`, `WAIT 1` follows each put or pipeline of puts in the same write. */
  constructor(port: number, usesWait = false) {
    super(port);
    this.#usesWait = usesWait;
  }

  put(key: string): Promise<unknown> {
    return this.pipeline("put", [key]);
  }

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
    const waits = operation === "put" && this.#usesWait;
    return waits ? this.#request(bytes + WAIT, keys.length + 1) : this.#request(bytes, keys.length);
  }

  /** Sends a command whose reply is not an array. */
  command(...args: string[]): Promise<string> {
    return this.#request(encode(args), 1);
  }

  protected parse(input: string, at: number): number | undefined {
    const lineEnd = input.indexOf("\r\n", at);
    if (lineEnd < 0) return undefined;
    const length = input[at] === "$" ? Number(input.slice(at + 1, lineEnd)) : 0;
    const end = length > 0 ? lineEnd + length + 4 : lineEnd + 2;
    if (end > input.length) return undefined;
    const id = this.#sent - this.#missing.length;
    if (input[at] === "-" || length < 0) this.reject(id, `the reply was ${input.slice(at, end)}`);
    if (--this.#missing[0]! > 0) return end;
    this.#missing.shift();
    this.resolve(id, input.slice(at, end));
    return end;
  }

  #request(bytes: string, replies: number): Promise<string> {
    this.#missing.push(replies);
    return this.exchange(this.#sent++, bytes);
  }
}

function encode(args: readonly string[]): string {
  return `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join("")}`;
}
