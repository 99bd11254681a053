/**
 * Failure detector settings, with defaults for a local network.
 *
 * The three intervals determine the cost and speed of detection, and the multipliers determine its
 * accuracy. See docs/internals/membership.md.
 */
import { DEFAULT_CONFIG } from "../../protocol/config.ts";

export interface MembershipConfig {
  /** One member is probed in each interval. */
  readonly probeIntervalMs: number;
  /** The time without an ack after which indirect probes are requested. */
  readonly probeTimeoutMs: number;
  readonly indirectProbes: number;
  readonly gossipIntervalMs: number;
  /** The number of members that receive queued updates in each gossip interval. */
  readonly gossipNodes: number;
  /** How long dead members still receive gossip, in case they are alive. */
  readonly gossipToDeadMs: number;
  /** The interval between full state exchanges with one member. It grows in large clusters. */
  readonly pushPullIntervalMs: number;
  /** The minimum suspicion timeout in a small cluster, in probe intervals. */
  readonly suspicionMult: number;
  /** The maximum suspicion timeout, as a multiple of the minimum. */
  readonly suspicionMaxMult: number;
  /** The maximum local health score. See `Awareness`. */
  readonly awarenessMax: number;
  /** An update is sent this many times per decimal digit of the cluster size. */
  readonly retransmitMult: number;
  /** The longest interval between attempts to contact the seeds, and the housekeeping interval. */
  readonly rejoinIntervalMs: number;
  /** How long a dead or departed member that is not in the layout is remembered. */
  readonly forgetAfterMs: number;
  readonly membersMax: number;
  /** The maximum frame size of a probe or gossip message, including its updates. */
  readonly packetBytesMax: number;
  /** The maximum number of concurrent indirect probes on behalf of other nodes. */
  readonly relaysMax: number;
}

export const LAN_MEMBERSHIP: MembershipConfig = {
  probeIntervalMs: 1_000,
  probeTimeoutMs: 500,
  indirectProbes: 3,
  gossipIntervalMs: DEFAULT_CONFIG.gossipIntervalMs,
  gossipNodes: 3,
  gossipToDeadMs: 30_000,
  pushPullIntervalMs: 30_000,
  suspicionMult: 4,
  suspicionMaxMult: 6,
  awarenessMax: 7,
  retransmitMult: 4,
  rejoinIntervalMs: 30_000,
  forgetAfterMs: 24 * 3_600_000,
  membersMax: 4_096,
  packetBytesMax: 1_400,
  relaysMax: 1_024,
};
