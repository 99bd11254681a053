/**
 * The base of the minimal protocol clients. They share the cores with the servers, so a client that
 * is slower than the others would count against its store.
 */
import { connect, type Socket } from "node:net";

interface Pending {
  readonly resolve: (response: string) => void;
  readonly reject: (error: Error) => void;
}

/** A TCP connection that sends and receives binary strings, with one character per byte. */
export abstract class Connection {
  readonly #socket: Socket;
  readonly #pending: Map<number, Pending> = new Map();
  #input = "";
  #output = "";

  constructor(port: number) {
    this.#socket = connect({ port, host: "127.0.0.1", noDelay: true });
    this.#socket.on("data", (chunk) => {
      const input = this.#input + chunk.toString("latin1");
      let at = 0;
      for (let end; (end = this.parse(input, at)) !== undefined;) at = end;
      this.#input = input.slice(at);
    });
    // The close event follows every error, and rejects the pending requests.
    this.#socket.on("error", () => {});
    this.#socket.on("close", () => {
      for (const id of this.#pending.keys()) this.reject(id, `port ${port} is closed`);
    });
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  close(): void {
    this.#socket.destroy();
  }

  /** Handles the message at `at` and returns its end, or undefined if it is incomplete. */
  protected abstract parse(input: string, at: number): number | undefined;

  /** Everything that is sent in one turn of the event loop shares a system call. */
  protected send(bytes: string): void {
    if (this.#output === "") {
      process.nextTick(() => {
        this.#socket.write(this.#output, "latin1");
        this.#output = "";
      });
    }
    this.#output += bytes;
  }

  protected exchange(id: number, bytes: string): Promise<string> {
    if (this.isClosed) return Promise.reject(new Error("the connection is closed"));
    this.send(bytes);
    return new Promise((resolve, reject) => {
      this.#pending.set(id, { resolve, reject });
    });
  }

  protected resolve(id: number, response: string): void {
    this.#pending.get(id)?.resolve(response);
    this.#pending.delete(id);
  }

  protected reject(id: number, problem: string): void {
    this.#pending.get(id)?.reject(new Error(problem));
    this.#pending.delete(id);
  }
}

/** Keeps numbered connections open, and replaces those that have closed. */
export class Connections<T extends Connection> {
  readonly #open: Map<number, T> = new Map();

  get(index: number, open: () => T): T {
    if (this.#open.get(index)?.isClosed !== false) this.#open.set(index, open());
    return this.#open.get(index)!;
  }

  close(): void {
    for (const connection of this.#open.values()) connection.close();
  }
}
