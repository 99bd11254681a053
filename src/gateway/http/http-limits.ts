/** How much the HTTP door holds for strangers: every number has a bound (law 7). */
import { DEFAULT_CONFIG } from "../../core/protocol/config.ts";

export interface HttpLimits {
  readonly connectionsMax: number;
  /** Of one request: a value, or a batch of them. */
  readonly bodyBytesMax: number;
  /** Of all requests and answers together that are not over. */
  readonly bufferedBytesMax: number;
  /** The first line and all headers: a context may have thousands of entries. */
  readonly headerBytesMax: number;
  readonly headerTimeoutMs: number;
  /** From the first byte of a request to its last. */
  readonly requestTimeoutMs: number;
  /** In which nothing is sent or taken. */
  readonly idleMs: number;
  /**
   * Before a door closes, `/readyz` says no for so long, and all else goes on: whoever sends
   * clients here has the time to notice.
   */
  readonly shutdownDelayMs: number;
  /** How long it then waits for the answers that are due. */
  readonly drainMs: number;
}

const MIB = 1024 * 1024;

export const HTTP_LIMITS: HttpLimits = {
  connectionsMax: 1_024,
  bodyBytesMax: DEFAULT_CONFIG.valueBytesMax,
  bufferedBytesMax: 256 * MIB,
  headerBytesMax: 64 * 1024,
  headerTimeoutMs: 10_000,
  requestTimeoutMs: 60_000,
  idleMs: 120_000,
  shutdownDelayMs: 0,
  drainMs: 5_000,
};
