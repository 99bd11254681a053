/**
 * Failure detector settings, with defaults for a local network.
 *
 * The three intervals determine the cost and speed of detection, and the multipliers determine its
 * accuracy. docs/internals/membership.md has measurements for the defaults.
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

interface Bound {
  readonly min: number;
  readonly max: number;
}

const BOUNDS: { readonly [Field in keyof MembershipConfig]: Bound } = {
  probeIntervalMs: { min: 10, max: 60_000 },
  probeTimeoutMs: { min: 5, max: 30_000 },
  indirectProbes: { min: 0, max: 16 },
  gossipIntervalMs: { min: 5, max: 60_000 },
  gossipNodes: { min: 1, max: 16 },
  gossipToDeadMs: { min: 0, max: 3_600_000 },
  pushPullIntervalMs: { min: 100, max: 3_600_000 },
  suspicionMult: { min: 1, max: 20 },
  suspicionMaxMult: { min: 1, max: 20 },
  awarenessMax: { min: 0, max: 20 },
  retransmitMult: { min: 1, max: 20 },
  rejoinIntervalMs: { min: 100, max: 3_600_000 },
  forgetAfterMs: { min: 1_000, max: 365 * 24 * 3_600_000 },
  membersMax: { min: 1, max: 65_536 },
  packetBytesMax: { min: 1_024, max: 65_536 },
  relaysMax: { min: 0, max: 65_536 },
};

/** Applies the overrides to the defaults, or returns a message that names the invalid setting. */
export function membershipConfig(
  overrides: Partial<MembershipConfig>,
): MembershipConfig | { readonly problem: string } {
  for (const field of Object.keys(overrides)) {
    if (!(field in BOUNDS)) return { problem: `membership.${field} is not a known field` };
  }
  const config: MembershipConfig = { ...LAN_MEMBERSHIP, ...overrides };
  for (const field of Object.keys(BOUNDS) as (keyof MembershipConfig)[]) {
    const { min, max } = BOUNDS[field];
    const value = config[field];
    if (!Number.isInteger(value) || value < min || value > max) {
      return {
        problem: `membership.${field} must be an integer from ${min} to ${max}, got ${value}`,
      };
    }
  }
  const { probeIntervalMs, probeTimeoutMs } = config;
  if (probeTimeoutMs < probeIntervalMs) return config;
  return {
    problem:
      `membership.probeTimeoutMs ${probeTimeoutMs} must be below probeIntervalMs ` +
      `${probeIntervalMs}: indirect probes need the rest of the interval`,
  };
}
