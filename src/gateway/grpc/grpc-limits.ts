/** Limits on the resources that untrusted clients can use in the gRPC gateway. */
import { DEFAULT_CONFIG } from "../../core/protocol/config.ts";

export interface GrpcLimits {
  readonly connectionsMax: number;
  /** Concurrent calls per connection. */
  readonly callsMax: number;
  /** Size of one request message. */
  readonly messageBytesMax: number;
  /** Total size of the requests buffered by the fast path; see `unary-stream.ts`. */
  readonly bufferedBytesMax: number;
  /** Time for a new connection to send its first bytes. */
  readonly handshakeTimeoutMs: number;
  /** Time that shutdown waits for calls in flight. */
  readonly drainMs: number;
}

const MIB = 1024 * 1024;

export const GRPC_LIMITS: GrpcLimits = {
  connectionsMax: 1_024,
  callsMax: 256,
  // The largest value, plus space for the rest of the message.
  messageBytesMax: DEFAULT_CONFIG.valueBytesMax + MIB,
  bufferedBytesMax: 256 * MIB,
  handshakeTimeoutMs: 10_000,
  drainMs: 5_000,
};
