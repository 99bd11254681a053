/**
 * A TCP connection that batches its output: all bytes produced during an event-loop tick are
 * written once, at the end of the tick.
 *
 *     writer ──▶ pending ──(end of tick)──▶ in flight ──(write callback)──▶ pool
 *
 * At most one write is in flight. If the peer reads slowly, output accumulates in the pending
 * buffer, so senders must check `outboundBytes` to keep memory bounded. A buffer is reused only
 * after its write callback, because the kernel may read it until then.
 *
 * Subclasses parse the incoming bytes, as frames or as Redis commands.
 */
import type { Socket } from "node:net";
import { assert } from "../../core/base/assert.ts";
import type { ByteWriter } from "../../core/base/bytes.ts";
import type { ConnectionAuth, TransportSecurity } from "./security.ts";
import type { Tick, TickTask } from "./tick.ts";
import type { WriterPool } from "./writer-pool.ts";

/** The kernel probes an idle connection after this delay, which detects a vanished peer machine. */
const KEEP_ALIVE_AFTER_MS = 5_000;
/** The time that the peer has to read the final bytes and close the connection. */
const LINGER_MS = 1_000;
/** A connection that is refused is not read beyond this many bytes. */
const REFUSED_BYTES_MAX = 64 * 1024;

export interface SocketHandler {
  /** Called when a write has completed and `outboundBytes` has decreased. */
  onWritten(): void;
  /** Called once, regardless of which side closed. The reason is human-readable. */
  onClose(reason: string): void;
}

/** The state shared by all connections of a node or client. */
export interface SocketEnv {
  readonly tick: Tick;
  readonly pool: WriterPool;
  /** If undefined, connections use plain TCP. */
  readonly security?: TransportSecurity | undefined;
  /** If undefined, this side has no credentials and requires none. */
  readonly auth?: ConnectionAuth | undefined;
}

export abstract class BatchingSocket<Handler extends SocketHandler> implements TickTask {
  handler: Handler;
  /**
   * The number of writes started. While it is unchanged, bytes added to `writer` are still unsent.
   */
  writeCount = 0;
  /** Like `writeCount`, without the writes that the socket has refused at once. */
  acceptedWriteCount = 0;
  receivedBytes = 0;
  /** The remote address, for events and logs. It is "unknown:0" for an outbound connection. */
  readonly remote: string;
  readonly #socket: Socket;
  readonly #env: SocketEnv;
  #pending: ByteWriter | undefined = undefined;
  #inFlight: ByteWriter | undefined = undefined;
  /** Bytes that follow the first `at` bytes of `#pending`, without a copy. */
  #attachment: { readonly at: number; readonly bytes: Uint8Array } | undefined = undefined;
  #inFlightBytes = 0;
  #isFlushScheduled = false;
  #isCorked = false;
  #isEnding = false;
  #isRefused = false;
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
   * The output buffer, which is flushed at the end of the tick. Write each message synchronously.
   */
  get writer(): ByteWriter {
    this.#scheduleFlush();
    return (this.#pending ??= this.#env.pool.acquire());
  }

  /** The IP address of the other side, or undefined while connecting. */
  get remoteHost(): string | undefined {
    if (this.#socket.connecting) return undefined;
    return this.#socket.remoteAddress?.replace(/^::ffff:(?=\d+\.)/, "");
  }

  get outboundBytes(): number {
    return this.#inFlightBytes + this.pendingBytes;
  }

  /** Whether a write is in flight, in which case new output waits for it. */
  get isWriting(): boolean {
    return this.#inFlight !== undefined;
  }

  /** The size of the next write. */
  get pendingBytes(): number {
    if (this.#pending === undefined) return 0;
    return this.#pending.length + (this.#attachment?.bytes.length ?? 0);
  }

  /** False once either side has started closing. Later output is discarded. */
  get isOpen(): boolean {
    return !this.#isEnding && !this.#isClosed;
  }

  /**
   * Appends bytes to the output without copying them, so they must never change. A write can have
   * one attachment, which must follow other output.
   */
  attach(bytes: Uint8Array): void {
    assert(this.#attachment === undefined, "the next write already has an attachment");
    this.#attachment = { at: this.writer.length, bytes };
  }

  /** Lets the process exit while the connection is open. */
  unref(): void {
    this.#socket.unref();
  }

  /** Stops reading. The rest of the current chunk is still delivered. */
  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  /**
   * Closes the connection after `idleMs` without traffic in either direction. 0 disables the
   * timeout.
   */
  closeWhenIdle(idleMs: number): void {
    this.#socket.setTimeout(idleMs, () => this.destroy(`idle for ${idleMs} ms`));
  }

  /** Flushes the pending output and then closes. No more input is delivered. */
  end(reason: string): void {
    if (!this.isOpen) return;
    this.#isEnding = true;
    this.#reason = reason;
    this.#scheduleFlush();
    // Unread input would turn the close into a TCP reset, which can discard the final output.
    this.#socket.resume();
    this.#lingerTimer = setTimeout(() => this.#socket.destroy(), LINGER_MS);
  }

  /** Like `end`, for a peer without credentials, which must not keep the process reading. */
  refuse(): void {
    this.#isRefused = true;
    this.end("refused");
  }

  /** Closes immediately. `onClose` is called in a later tick. */
  destroy(reason: string): void {
    if (this.#isClosed) return;
    if (this.isOpen) this.#reason = reason;
    this.#isEnding = true;
    this.#socket.destroy();
  }

  /** Hands the open socket to a new owner. The handler receives no further calls. */
  release(): Socket {
    this.#isClosed = true;
    // The error listener stays, because an error without a listener would end the process.
    return this.#socket.off("data", this.#handleData).off("close", this.#onClose);
  }

  onTickEnd(): void {
    this.#isFlushScheduled = false;
    if (this.#isClosed || this.#isCorked || this.#inFlight !== undefined) return;
    const writer = this.#pending;
    if (writer !== undefined && writer.length > 0) {
      const attachment = this.#attachment;
      this.#inFlightBytes = this.pendingBytes;
      this.#pending = undefined;
      this.#attachment = undefined;
      this.#inFlight = writer;
      this.writeCount++;
      if (attachment !== undefined) {
        this.#socket.write(writer.bytes.subarray(0, attachment.at));
        this.#socket.write(attachment.bytes);
      }
      const rest = writer.bytes.subarray(attachment?.at ?? 0, writer.length);
      this.#socket.write(rest, this.#onWritten);
      if (this.#socket.writable) this.acceptedWriteCount++;
    } else if (this.#isEnding) {
      this.#socket.end();
    }
  }

  /** Keeps the pending bytes until `uncork`, so that they share a write with later ones. */
  cork(): void {
    this.#isCorked = true;
  }

  uncork(): void {
    if (!this.#isCorked) return;
    this.#isCorked = false;
    this.#scheduleFlush();
  }

  /** Receives input in arbitrary chunks. */
  protected abstract onData(chunk: Uint8Array): void;

  #scheduleFlush(): void {
    if (this.#isFlushScheduled || this.#isClosed) return;
    this.#isFlushScheduled = true;
    this.#env.tick.add(this);
  }

  readonly #onWritten = (): void => {
    // After a close, the kernel may still be reading the buffer, so it is not returned to the pool.
    if (this.#isClosed || this.#inFlight === undefined) return;
    this.#env.pool.release(this.#inFlight);
    this.#inFlight = undefined;
    this.#inFlightBytes = 0;
    if (this.#pending !== undefined || this.#isEnding) this.#scheduleFlush();
    if (!this.#isEnding) this.handler.onWritten();
  };

  readonly #handleData = (chunk: Uint8Array): void => {
    this.receivedBytes += chunk.length;
    if (this.isOpen) this.onData(chunk);
    else if (this.#isRefused && this.receivedBytes > REFUSED_BYTES_MAX) this.pause();
  };

  readonly #onError = (error: Error): void => {
    // If several addresses failed, the AggregateError has a code but an empty message.
    const { code } = error as NodeJS.ErrnoException;
    const message = this.#env.security?.describeError(error) ?? error.message;
    if (this.isOpen) this.#reason = message === "" ? `${code}` : message;
  };

  readonly #onClose = (): void => {
    this.#isClosed = true;
    this.#pending = undefined;
    this.#attachment = undefined;
    this.#inFlight = undefined;
    this.#inFlightBytes = 0;
    clearTimeout(this.#lingerTimer);
    this.handler.onClose(this.#reason);
  };
}
