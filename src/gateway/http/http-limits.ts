/** Limits on the resources that untrusted clients can use in the HTTP gateway. */
import { DEFAULT_CONFIG } from "../../core/protocol/config.ts";

export interface HttpLimits {
  /** Connections that have sent a request with valid credentials. */
  readonly connectionsMax: number;
  /** Size of one request body: a value or a batch. */
  readonly bodyBytesMax: number;
  /** Size of the request line and headers. A context can have thousands of entries. */
  readonly headerBytesMax: number;
  readonly headerTimeoutMs: number;
  /** Time from the first byte of a request to the last. */
  readonly requestTimeoutMs: number;
  /** Time after which a connection without traffic is closed. */
  readonly idleMs: number;
  /** Time that shutdown waits for requests in flight. */
  readonly drainMs: number;
}

export const HTTP_LIMITS: HttpLimits = {
  connectionsMax: 1_024,
  bodyBytesMax: DEFAULT_CONFIG.valueBytesMax,
  headerBytesMax: 64 * 1024,
  headerTimeoutMs: 10_000,
  requestTimeoutMs: 60_000,
  idleMs: 120_000,
  drainMs: 5_000,
};
