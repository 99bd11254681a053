/**
 * The settings of an overlay process, and their validation.
 *
 *     { listen: "0.0.0.0:7500", advertise: "db1:7500", seeds: ["db2:7500"], allowInsecure: true }
 *     { seeds: ["db2:7500"] }              client only: stores no records
 *
 * A setting that is invalid or would have no effect is rejected by name.
 */
import * as v from "valibot";
import type { OverlayConfig } from "../core/kademlia/overlay-config.ts";
import { CLUSTER_OVERLAY, overlayConfig } from "../core/kademlia/overlay-config.ts";
import { REPLICAS_MAX } from "../core/model/ring/layout.ts";
import { advertisedAddress, validateAddress } from "../server/config/member-settings.ts";
import { SEEDS_MAX } from "../server/config/node-settings.ts";
import { section, validate } from "../server/config/setting.ts";
import { SettingsError } from "../server/config/settings-error.ts";
import {
  ADDRESS,
  BOOLEAN,
  integer,
  listOf,
  REMOTE_ADDRESS,
  text,
} from "../server/config/value-schemas.ts";
import { type Address, formatAddress } from "../net/tcp/address.ts";
import { isLoopback } from "../net/tcp/loopback.ts";

/** The settings of a process that joins an overlay, as a node or as a client. */
export interface OverlaySettings {
  /** The overlay's name. Nodes with different names reject each other. Default: `open`. */
  readonly name?: string;
  /** The host:port to listen on. If omitted, the process is a client and stores no records. */
  readonly listen?: string;
  /** Allows a non-loopback `listen` address, although overlay connections are unauthenticated. */
  readonly allowInsecure?: boolean;
  /** The host:port that other nodes dial, if it differs from `listen`. */
  readonly advertise?: string;
  /** The host:port addresses of existing overlay nodes. Omit it for the first node. */
  readonly seeds?: readonly string[];
  /** A directory that keeps the node id across restarts. Records are never written to disk. */
  readonly dataDir?: string;
  /** Tuning parameters. Use the same values on all nodes. */
  readonly config?: Partial<OverlayConfig>;
}

export interface ResolvedOverlaySettings {
  readonly name: string;
  /** Undefined for a client-only process. */
  readonly endpoint: { readonly listen: Address; readonly advertise: Address } | undefined;
  readonly seeds: readonly string[];
  readonly dataDir: string | undefined;
  readonly config: OverlayConfig;
}

export const OVERLAY_NAME_DEFAULT = "open";
/**
 * A busy process can respond more slowly than any network, so the RPC timeout is longer. Dead nodes
 * rarely cost the full timeout, because their machine rejects the connection.
 */
const PROCESS_OVERLAY: OverlayConfig = { ...CLUSTER_OVERLAY, rpcTimeoutMs: 2_000 };
const OVERLAY = section<OverlaySettings>({
  name: v.optional(
    text("a name of 1 to 48 characters of A-Z a-z 0-9 . _ -", /^[A-Za-z0-9._-]{1,48}$/),
  ),
  listen: v.optional(ADDRESS),
  allowInsecure: v.optional(BOOLEAN),
  advertise: v.optional(ADDRESS),
  seeds: v.optional(listOf(REMOTE_ADDRESS, "db1:7500, db2:7500", SEEDS_MAX)),
  dataDir: v.optional(text("a path like /var/lib/gramme")),
  // The core validates this section in `overlayConfig`.
  config: v.optional(v.any()),
});

/**
 * Returns the cluster id for handshakes. The prefix avoids accidental matches with real clusters.
 */
export function clusterIdOf(name: string): string {
  return `overlay.${name}`;
}

/** Throws a SettingsError for the first invalid setting. */
export function resolveOverlaySettings(input: OverlaySettings): ResolvedOverlaySettings {
  const {
    name = OVERLAY_NAME_DEFAULT,
    listen,
    advertise,
    seeds = [],
    dataDir,
  } = validate(OVERLAY, input);
  const addresses = seeds.map((seed) => formatAddress(validateAddress("seeds", seed)));
  const checked = {
    name,
    seeds: [...new Set(addresses)],
    config: resolveConfig(input.config ?? {}),
  };
  if (listen !== undefined) {
    const own = { id: "", listen, ...(advertise !== undefined && { advertise }) };
    const address = advertisedAddress({ ...own, peers: [], seeds: [] });
    const endpoint = { listen: validateAddress("listen", listen), advertise: address };
    if (input.allowInsecure !== true && !isLoopback(endpoint.listen.host)) {
      const problem =
        "any host that can connect could read and write all records of the Kademlia overlay";
      throw new SettingsError(
        "listen",
        listen,
        problem,
        "listen on a loopback address or, on a trusted network, set --allow-insecure " +
          "(allowInsecure)",
      );
    }
    return { ...checked, endpoint, dataDir };
  }
  if (checked.seeds.length === 0) {
    const problem = "at least one seed is required when listen is not set";
    throw new SettingsError(
      "seeds",
      seeds,
      problem,
      "set seeds to a running node of the Kademlia overlay, or set listen to start a new overlay",
    );
  }
  for (const [field, value] of Object.entries({ advertise, dataDir })) {
    if (value === undefined) continue;
    throw new SettingsError(
      field,
      value,
      "has no effect without listen",
      "remove it, or set listen",
    );
  }
  return { ...checked, endpoint: undefined, dataDir: undefined };
}

function resolveConfig(input: Partial<OverlayConfig>): OverlayConfig {
  const config = overlayConfig(input, PROCESS_OVERLAY);
  if ("problem" in config) {
    const field = /overlay\.(\w+)/.exec(config.problem)?.[1] as keyof OverlayConfig;
    throw new SettingsError(
      `config.${field}`,
      input[field],
      config.problem,
      "correct it, or remove it to use the default",
    );
  }
  validate(integer(1, REPLICAS_MAX), config.replicas, "config.replicas");
  return config;
}
