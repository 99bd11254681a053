/** The section `limits`: bounds on the connections to peers and clients. */
import type { NodeConfig } from "../../core/protocol/config.ts";
import { FRAME_OVERHEAD_BYTES } from "../../core/wire/frame.ts";
import { RELOADABLE, section, setting, type ValuesOf } from "./setting.ts";
import { SettingsError } from "./settings-error.ts";
import { duration, GIB, integer, KIB, MIB, MINUTE, size } from "./value-schemas.ts";

/** Limits on the connections to peers and native clients. Sizes are in bytes. */
export type ServerLimits = ValuesOf<typeof LIMITS>;

export const LIMITS = section({
  outboundBytesMax: setting(
    size(64 * KIB, GIB),
    64 * MIB,
    "Size of the send queue for one peer; as it fills, low-priority messages are dropped first",
  ),
  frameBytesMax: setting(
    size(128 * KIB, GIB),
    256 * MIB,
    "Maximum size of a message between nodes; it must fit the largest record",
    { isClusterWide: true },
  ),
  clientConnectionsMax: setting(
    integer(1, 100_000),
    1_024,
    "Maximum number of native client connections; further connections are rejected",
    RELOADABLE,
  ),
  clientInFlightMax: setting(
    integer(1, 100_000),
    1_024,
    "Number of open requests at which the node stops reading from a client connection",
    RELOADABLE,
  ),
  clientOutboundBytesMax: setting(
    size(64 * KIB, GIB),
    64 * MIB,
    "Size of unread responses at which the node stops reading from a client connection",
    RELOADABLE,
  ),
  clientIdleMs: setting(
    duration(0, 2 ** 31 - 1),
    10 * MINUTE,
    "Close a client connection that has been idle this long; 0 disables the timeout",
    RELOADABLE,
  ),
  handshakeTimeoutMs: setting(
    duration(10, MINUTE),
    5_000,
    "Time allowed for a new connection to complete its handshake",
  ),
  peerTimeoutMs: setting(
    duration(100, 10 * MINUTE),
    3_000,
    "Ping a peer that has been unresponsive this long, and disconnect after twice this time",
  ),
  reconnectDelayMsMin: setting(
    duration(1, MINUTE),
    50,
    "Shortest delay before reconnecting to a peer",
  ),
  reconnectDelayMsMax: setting(
    duration(1, 10 * MINUTE),
    1_000,
    "Longest delay before reconnecting to a peer",
  ),
  drainMs: setting(
    duration(0, 10 * MINUTE),
    5_000,
    "Time that a stopping node waits for open requests to finish",
    RELOADABLE,
  ),
});

/** Throws a SettingsError if a limit conflicts with another setting. */
export function checkLimits(limits: ServerLimits, config: NodeConfig): void {
  const { reconnectDelayMsMin, reconnectDelayMsMax, frameBytesMax } = limits;
  if (reconnectDelayMsMin > reconnectDelayMsMax) {
    const problem = `must not exceed limits.reconnectDelayMsMax, which is ${reconnectDelayMsMax}`;
    const remedy = "change one of the two";
    throw new SettingsError("limits.reconnectDelayMsMin", reconnectDelayMsMin, problem, remedy);
  }
  const bytesMin = Math.max(config.valueBytesMax, config.recordBytesMax) + FRAME_OVERHEAD_BYTES;
  if (frameBytesMax < bytesMin) {
    const problem = `must be at least ${bytesMin} bytes to fit the largest record and its key`;
    const remedy = "raise it, or lower request.recordBytesMax and request.valueBytesMax";
    throw new SettingsError("limits.frameBytesMax", frameBytesMax, problem, remedy);
  }
}
