/** How much the gRPC door holds for strangers: every number has a bound (law 7). */
import { DEFAULT_CONFIG } from "../../core/protocol/config.ts";

export interface GrpcLimits {
  readonly connectionsMax: number;
  /** Calls that one connection may have open. */
  readonly callsMax: number;
  /** Of one message, before it is read and before it is sent. */
  readonly messageBytesMax: number;
  /** Of all messages together that are being read by the short way: see `unary-stream.ts`. */
  readonly bufferedBytesMax: number;
  /** In which a new connection has to say something. */
  readonly handshakeTimeoutMs: number;
  /** How long a door that closes waits for the answers that are due. */
  readonly drainMs: number;
}

const MIB = 1024 * 1024;

export const GRPC_LIMITS: GrpcLimits = {
  connectionsMax: 1_024,
  callsMax: 256,
  // The longest value, with everything that stands around it.
  messageBytesMax: DEFAULT_CONFIG.valueBytesMax + MIB,
  bufferedBytesMax: 256 * MIB,
  handshakeTimeoutMs: 10_000,
  drainMs: 5_000,
};
