/**
 * A TCP connection whose bytes leave together: what is said in a turn of the event loop is gathered
 * and written once, at its end.
 *
 *     writer ──▶ filling ──(end of turn)──▶ in flight ──(the kernel has it)──▶ pool
 *
 * At most one write is in flight. While the other side reads slowly, what is said gathers in
 * `filling` and leaves with the next write, so a slow reader costs one buffer, and `outboundBytes`
 * is what it costs: whoever writes looks at it first (law 7). A buffer is used again only after the
 * callback of its write: until then the kernel may still read from it.
 *
 * What the bytes that arrive mean, those know who extend this: frames, or Redis commands.
 */
import type { Socket } from "node:net";
import type { ByteWriter } from "../../core/base/bytes.ts";
import type { TransportSecurity } from "./security.ts";
import type { Tick, TickTask } from "./tick.ts";
import type { WriterPool } from "./writer-pool.ts";

/**
 * A silent connection is probed by the kernel after this long: also a peer whose machine vanished
 * is noticed.
 */
const KEEP_ALIVE_AFTER_MS = 5_000;
/** How long the other side has to read our last words and close. */
const LINGER_MS = 1_000;

export interface SocketHandler {
  /** A write has left: `outboundBytes` has shrunk. */
  onWritten(): void;
  /** Once, whoever closed. The reason is a phrase for a person. */
  onClose(reason: string): void;
}

/** What all the connections of a process share. */
export interface SocketEnv {
  readonly tick: Tick;
  readonly pool: WriterPool;
  /** Without it connections are plain TCP. */
  readonly security?: TransportSecurity;
}

export abstract class BatchingSocket<Handler extends SocketHandler> implements TickTask {
  handler: Handler;
  /** Writes so far: while it stays the same, what was written into `writer` has not left. */
  writeCount = 0;
  receivedBytes = 0;
  /** For facts and logs; a dialled one does not know it yet. */
  readonly remote: string;
  readonly #socket: Socket;
  readonly #env: SocketEnv;
  #pending: ByteWriter | undefined = undefined;
  #inFlight: ByteWriter | undefined = undefined;
  #isFlushScheduled = false;
  #isEnding = false;
  #isClosed = false;
  #reason = "closed by the other side";
  #lingerTimer: NodeJS.Timeout | undefined = undefined;

  constructor(socket: Socket, handler: Handler, env: SocketEnv) {
    this.handler = handler;
    this.#socket = socket;
    this.#env = env;
    this.remote = `${socket.remoteAddress ?? "unknown"}:${socket.remotePort ?? 0}`;
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_AFTER_MS);
    socket.on("data", this.#handleData);
    socket.on("error", this.#onError);
    socket.on("close", this.#onClose);
  }

  /**
   * What is said next goes in here, whole, before anything else runs; it leaves at the end of the
   * turn.
   */
  get writer(): ByteWriter {
    this.#scheduleFlush();
    return (this.#pending ??= this.#env.pool.acquire());
  }

  get outboundBytes(): number {
    const inFlight = this.#inFlight === undefined ? 0 : this.#inFlight.length;
    return this.#pending === undefined ? inFlight : inFlight + this.#pending.length;
  }

  /** A write has not left yet: what is written into `writer` waits for it. */
  get isWriting(): boolean {
    return this.#inFlight !== undefined;
  }

  /** Bytes of the next write. */
  get pendingBytes(): number {
    return this.#pending === undefined ? 0 : this.#pending.length;
  }

  /** True until the first word about closing. What is written afterwards goes nowhere. */
  get isOpen(): boolean {
    return !this.#isEnding && !this.#isClosed;
  }

  /** Stops reading. What this chunk still holds is handed on. */
  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  /**
   * Closes a connection on which nothing was said, in either direction, for so long. 0 for never.
   */
  closeWhenIdle(idleMs: number): void {
    this.#socket.setTimeout(idleMs, () => this.destroy(`idle for ${idleMs} ms`));
  }

  /** Says what is still to be said, then closes. Nothing more is handed on. */
  end(reason: string): void {
    if (!this.isOpen) return;
    this.#isEnding = true;
    this.#reason = reason;
    this.#scheduleFlush();
    // Bytes that nobody reads would turn our close into a reset that overtakes our last words.
    this.#socket.resume();
    this.#lingerTimer = setTimeout(() => this.#socket.destroy(), LINGER_MS);
  }

  /** Closes at once. `onClose` follows in a later turn. */
  destroy(reason: string): void {
    if (this.#isClosed) return;
    if (this.isOpen) this.#reason = reason;
    this.#isEnding = true;
    this.#socket.destroy();
  }

  onTickEnd(): void {
    this.#isFlushScheduled = false;
    if (this.#isClosed || this.#inFlight !== undefined) return;
    const writer = this.#pending;
    if (writer !== undefined && writer.length > 0) {
      this.#pending = undefined;
      this.#inFlight = writer;
      this.writeCount++;
      this.#socket.write(writer.bytes.subarray(0, writer.length), this.#onWritten);
    } else if (this.#isEnding) {
      this.#socket.end();
    }
  }

  /** What has arrived, as the socket cut it. */
  protected abstract onData(chunk: Uint8Array): void;

  #scheduleFlush(): void {
    if (this.#isFlushScheduled || this.#isClosed) return;
    this.#isFlushScheduled = true;
    this.#env.tick.add(this);
  }

  readonly #onWritten = (): void => {
    // After a close nobody can say what the kernel still reads: such a buffer goes to the
    // collector.
    if (this.#isClosed || this.#inFlight === undefined) return;
    this.#env.pool.release(this.#inFlight);
    this.#inFlight = undefined;
    if (this.#pending !== undefined || this.#isEnding) this.#scheduleFlush();
    if (!this.#isEnding) this.handler.onWritten();
  };

  readonly #handleData = (chunk: Uint8Array): void => {
    this.receivedBytes += chunk.length;
    if (this.isOpen) this.onData(chunk);
  };

  readonly #onError = (error: Error): void => {
    // Of several addresses that failed, each has a message of its own, and all together have none.
    const { code } = error as NodeJS.ErrnoException;
    const message = this.#env.security?.describeError(error) ?? error.message;
    if (this.isOpen) this.#reason = message === "" ? `${code}` : message;
  };

  readonly #onClose = (): void => {
    this.#isClosed = true;
    this.#pending = undefined;
    this.#inFlight = undefined;
    clearTimeout(this.#lingerTimer);
    this.handler.onClose(this.#reason);
  };
}
