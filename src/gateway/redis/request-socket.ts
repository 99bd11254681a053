/**
 * The server's end of a connection that exists only in memory. Its client has sent all commands
 * and half-closed it, so the server closes it after the last reply.
 */
import { Socket } from "node:net";

export class RequestSocket extends Socket {
  /** Resolves to everything that the server has written, which ends with a whole reply. */
  readonly output: Promise<Buffer>;
  readonly #chunks: Buffer[] = [];
  readonly #holdBytes: (bytes: number) => boolean;

  /** `holdBytes` counts the output. The connection is closed once it returns false. */
  constructor(input: Uint8Array, holdBytes: (bytes: number) => boolean) {
    super({ allowHalfOpen: true });
    this.#holdBytes = holdBytes;
    this.output = new Promise((resolve) => {
      this.once("close", () => resolve(Buffer.concat(this.#chunks.splice(0))));
    });
    this.push(input);
    this.push(null);
  }

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: string, onWritten: () => void): void {
    if (!this.#holdBytes(chunk.length)) return void this.destroy();
    // The server reuses its buffer after the callback.
    this.#chunks.push(Buffer.from(chunk));
    onWritten();
  }
}
