/** The section `overlay`: the Kademlia parameters of a node that has the setting `kademlia`. */
import { CONTACTS_MAX } from "../../core/kademlia/messages.ts";
import { DEFAULT_OVERLAY, type OverlayConfig } from "../../core/kademlia/overlay-config.ts";
import { section, setting, type ValuesOf } from "./setting.ts";
import { DAY, duration, integer } from "./value-schemas.ts";

/** The Kademlia parameters of a node. */
export type OverlaySettings = ValuesOf<typeof OVERLAY>;

export const OVERLAY = section({
  k: setting(
    integer(1, CONTACTS_MAX),
    DEFAULT_OVERLAY.bucketSize,
    "Contacts per k-bucket and per reply, and the number of nodes that store a record",
    { isClusterWide: true },
  ),
  alpha: setting(
    integer(1, CONTACTS_MAX),
    DEFAULT_OVERLAY.lookupConcurrency,
    "Number of nodes that a lookup of this node queries at the same time",
  ),
  rpcTimeoutMs: setting(
    duration(100, DEFAULT_OVERLAY.lookupTimeoutMs),
    DEFAULT_OVERLAY.rpcTimeoutMs,
    "Longest wait for one reply; on a fast network, the timeout falls to a tenth of it",
  ),
  refreshIntervalMs: setting(
    duration(1_000, DAY),
    DEFAULT_OVERLAY.refreshIntervalMs,
    "Time between refreshes of each k-bucket",
  ),
  recordTtlMs: setting(
    duration(1_000, 365 * DAY),
    DEFAULT_OVERLAY.recordTtlMs,
    "Lifetime of an overlay record; it does not apply to the keys of buckets",
    { isClusterWide: true },
  ),
  recordsMax: setting(
    integer(0, 1_000_000),
    DEFAULT_OVERLAY.recordsMax,
    "Maximum number of overlay records on this node; further records are rejected",
  ),
});

export function toOverlayConfig({ k, alpha, ...others }: OverlaySettings): OverlayConfig {
  return {
    ...DEFAULT_OVERLAY,
    ...others,
    bucketSize: k,
    lookupConcurrency: alpha,
    neighborIntervalMs: Math.min(DEFAULT_OVERLAY.neighborIntervalMs, others.refreshIntervalMs),
    republishIntervalMs: Math.min(DEFAULT_OVERLAY.republishIntervalMs, others.recordTtlMs / 4),
  };
}
