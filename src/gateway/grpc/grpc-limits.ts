/** Limits on the resources that untrusted clients can use in the gRPC gateway. */
import { DEFAULT_CONFIG } from "../../core/protocol/config.ts";

export interface GrpcLimits {
  /** Connections that have made a call with valid credentials. */
  readonly connectionsMax: number;
  /** Concurrent calls per connection. */
  readonly callsMax: number;
  /** Size of one request message. */
  readonly messageBytesMax: number;
  /** Time for a new connection to start its first call. */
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
  handshakeTimeoutMs: 10_000,
  drainMs: 5_000,
};
