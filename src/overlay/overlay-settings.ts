/**
 * The settings of one process in an overlay, checked.
 *
 *     { listen: "0.0.0.0:7500", advertise: "db1:7500", seeds: ["db2:7500"], allowInsecure: true }
 *     { seeds: ["db2:7500"] }              it asks, and holds nothing for others
 *
 * As everywhere, what cannot be or would do nothing is refused by name.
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

export interface OverlaySettings {
  /** Nodes of different overlays refuse each other. Without it, `open`. */
  readonly name?: string;
  /** Where to listen. Without it this process only asks, and nobody else will know it. */
  readonly listen?: string;
  /** It may listen beyond this machine, though it asks nobody who he is. */
  readonly allowInsecure?: boolean;
  /** How others reach it, where that differs. */
  readonly advertise?: string;
  /** Some nodes of the overlay, host:port; none for the first. */
  readonly seeds?: readonly string[];
  /** Where its id is kept, so that it comes back to the same place. Nothing else is. */
  readonly dataDir?: string;
  /** The same on all nodes. */
  readonly config?: Partial<OverlayConfig>;
}

export interface ResolvedOverlaySettings {
  readonly name: string;
  /** Nothing for a process that only asks. */
  readonly endpoint: { readonly listen: Address; readonly advertise: Address } | undefined;
  readonly seeds: readonly string[];
  readonly dataDir: string | undefined;
  readonly config: OverlayConfig;
}

export const OVERLAY_NAME_DEFAULT = "open";
/**
 * A process on a busy machine answers later than any network. Those that are gone are seldom waited
 * for: their machine refuses the connection.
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

/** In a greeting, where no cluster has this name by accident. */
export function clusterIdOf(name: string): string {
  return `overlay.${name}`;
}

/** Throws a SettingsError for the first thing that cannot be. */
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
      const problem = "any host that can connect could read and write all records of the overlay";
      throw new SettingsError(
        "listen",
        listen,
        problem,
        "on a trusted network, set --allow-insecure (allowInsecure)",
      );
    }
    return { ...checked, endpoint, dataDir };
  }
  if (checked.seeds.length === 0) {
    const problem = "a process that does not listen has nobody to ask without any";
    throw new SettingsError("seeds", seeds, problem, "name a node of the overlay, or set listen");
  }
  for (const [field, value] of Object.entries({ advertise, dataDir })) {
    if (value === undefined) continue;
    throw new SettingsError(field, value, "has no effect without listen", "leave it out");
  }
  return { ...checked, endpoint: undefined, dataDir: undefined };
}

function resolveConfig(input: Partial<OverlayConfig>): OverlayConfig {
  const config = overlayConfig(input, PROCESS_OVERLAY);
  if ("problem" in config) {
    const field = /overlay\.(\w+)/.exec(config.problem)?.[1] as keyof OverlayConfig;
    throw new SettingsError(`config.${field}`, input[field], config.problem, "leave it out");
  }
  validate(integer(1, REPLICAS_MAX), config.replicas, "config.replicas");
  return config;
}
