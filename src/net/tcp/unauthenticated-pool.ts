/**
 * Bounds the connections and gRPC streams whose clients have not authenticated yet.
 *
 * When the pool is full, the oldest entries are closed. An honest client authenticates within a few
 * round trips, so a flood of idle connections cannot lock it out. An entry costs a fixed amount,
 * which limits their number, plus the bytes that its socket has received or has yet to send.
 */
import type { Socket } from "node:net";

const POOL_BYTES = 32 * 1024 * 1024;
/** Allows 1,024 connections. When a cluster restarts, all of its clients connect at once. */
const CONNECTION_BYTES = 32 * 1024;
const STREAM_BYTES = 128 * 1024;
const SWEEP_INTERVAL_MS = 100;
/** A connection that exceeds this is closed without affecting the others. */
const TRAFFIC_BYTES_MAX = 1024 * 1024;

export interface UnauthenticatedEntry {
  /** The `performance.now()` at which the entry is closed. Its owner may change it. */
  deadlineAt: number;
  bytes: number;
  readonly socket: Socket | undefined;
  readonly close: (reason: string) => void;
}

export class UnauthenticatedPool {
  /** In order of arrival. */
  readonly #entries: Set<UnauthenticatedEntry> = new Set();
  #bytes = 0;
  #timer: NodeJS.Timeout | undefined = undefined;

  /** The entry is removed when the socket closes. `timeoutMs` may be Infinity. */
  addConnection(
    socket: Socket,
    timeoutMs: number,
    close: (reason: string) => void = () => socket.destroy(),
  ): UnauthenticatedEntry {
    const deadlineAt = performance.now() + timeoutMs;
    const entry = this.#add({ deadlineAt, bytes: CONNECTION_BYTES, socket, close });
    socket.once("close", () => this.remove(entry));
    return entry;
  }

  addStream(timeoutMs: number, close: () => void): UnauthenticatedEntry {
    const deadlineAt = performance.now() + timeoutMs;
    return this.#add({ deadlineAt, bytes: STREAM_BYTES, socket: undefined, close });
  }

  /** Call this when the client has authenticated or left. Later calls have no effect. */
  remove(entry: UnauthenticatedEntry): void {
    if (!this.#entries.delete(entry)) return;
    this.#bytes -= entry.bytes;
    if (this.#entries.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #add(entry: UnauthenticatedEntry): UnauthenticatedEntry {
    this.#entries.add(entry);
    this.#bytes += entry.bytes;
    this.#timer ??= setInterval(() => this.#sweep(), SWEEP_INTERVAL_MS).unref();
    this.#evictOldest();
    return entry;
  }

  #sweep(): void {
    const now = performance.now();
    for (const entry of this.#entries) {
      const { socket } = entry;
      const traffic = socket === undefined ? 0 : socket.bytesRead + socket.writableLength;
      if (now >= entry.deadlineAt) {
        this.#close(entry, "the client did not authenticate in time");
      } else if (traffic > TRAFFIC_BYTES_MAX) {
        this.#close(entry, "the client sent too much data before it authenticated");
      } else if (traffic > entry.bytes) {
        this.#bytes += traffic - entry.bytes;
        entry.bytes = traffic;
      }
    }
    this.#evictOldest();
  }

  #evictOldest(): void {
    for (const entry of this.#entries) {
      if (this.#bytes <= POOL_BYTES) return;
      this.#close(entry, "too many unauthenticated connections");
    }
  }

  #close(entry: UnauthenticatedEntry, reason: string): void {
    this.remove(entry);
    entry.close(reason);
  }
}

/**
 * All ports share one pool. It belongs to the process, like the file descriptors that it protects,
 * because the gateways listen before their node exists.
 */
export const UNAUTHENTICATED: UnauthenticatedPool = new UnauthenticatedPool();
