/** A connection to an embedded node through the local socket of its data directory. */
import type { Socket } from "node:net";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import { LOCAL_ADDRESS } from "../../net/tcp/address.ts";
import type { FrameSocket } from "../../net/tcp/frame-socket.ts";
import { Connection, type ConnectionDelegate } from "./connection.ts";

/** Waits until some process serves the directory. It rejects only if waiting cannot help. */
export type OpenSocket = () => Promise<Socket>;

export class LocalConnection extends Connection {
  readonly #openSocket: OpenSocket;
  #frames: FrameSocket | undefined = undefined;
  #isOpening = false;
  #isEnded = false;

  constructor(openSocket: OpenSocket, delegate: ConnectionDelegate) {
    super(LOCAL_ADDRESS, delegate);
    this.#openSocket = openSocket;
  }

  override get isDialing(): boolean {
    return this.#isOpening || super.isDialing;
  }

  override get retryAt(): number | undefined {
    return this.#isOpening ? undefined : super.retryAt;
  }

  /** There is no backoff after a lost connection, because `openSocket` waits for the next node. */
  override connect(): void {
    if (this.rejectionCode !== undefined && !this.#isOpening) super.connect();
    else if (this.retryAt !== undefined) this.dial();
  }

  override onHandshakeComplete(frames: FrameSocket, remote: HandshakeMessage): void {
    this.#frames = frames;
    super.onHandshakeComplete(frames, remote);
  }

  /** Unlike TCP, a local socket refuses a write at once if the other process has ended. */
  override mayHaveSent(write: number): boolean {
    return write < this.#frames!.acceptedWriteCount;
  }

  /** The kernel closes the connection when the other process ends, so a silent one is only busy. */
  override get canFallSilent(): boolean {
    return false;
  }

  override end(reason: string): void {
    this.#isEnded = true;
    super.end(reason);
  }

  protected override dial(): void {
    if (this.#isEnded) return;
    this.#isOpening = true;
    this.#openSocket().then(
      (socket) => {
        this.#isOpening = false;
        if (this.#isEnded) socket.destroy();
        else super.dial(socket);
      },
      (error: Error) => {
        this.#isOpening = false;
        this.onClose(error.message);
      },
    );
  }
}
