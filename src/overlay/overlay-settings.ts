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
import { advertisedAddress, validateAddress } from "../server/config/member-settings.ts";
import { SEEDS_MAX } from "../server/config/node-settings.ts";
import {
  forCommand,
  listSettings,
  section,
  type Setting,
  setting,
  validate,
} from "../server/config/setting.ts";
import { SettingsError } from "../server/config/settings-error.ts";
import {
  resolveStorage,
  STORAGE,
  type StorageOptions,
  type StorageSection,
  withoutCustomEngine,
} from "../server/config/storage-settings.ts";
import { ADDRESS, BOOLEAN, listOf, REMOTE_ADDRESS, text } from "../server/config/value-schemas.ts";
import type { StorageSettings } from "../server/disk/storage-settings.ts";
import { type Address, formatAddress } from "../net/tcp/address.ts";
import { isLoopback } from "../net/tcp/loopback.ts";
import { KADEMLIA, type KademliaSettings, resolveKademlia } from "./kademlia-settings.ts";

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
  /** The directory for the node id and the records. If omitted, both are lost at a restart. */
  readonly dataDir?: string;
  /** The storage engine and its options. They require `dataDir`. */
  readonly storage?: Omit<StorageOptions, "restored" | "trustRestoredData" | "discardRestoredData">;
  /** Tuning parameters. See docs/reference/configuration.md. */
  readonly kademlia?: Partial<KademliaSettings>;
}

export interface ResolvedOverlaySettings {
  readonly name: string;
  /** Undefined for a client-only process. */
  readonly endpoint: { readonly listen: Address; readonly advertise: Address } | undefined;
  readonly seeds: readonly string[];
  /** Undefined if the records are only in memory. */
  readonly storage: StorageSettings | undefined;
  readonly config: OverlayConfig;
}

export const OVERLAY_NAME_DEFAULT = "open";
export const OVERLAY_NODE_DEFAULT = "127.0.0.1:7500";

interface OverlaySection extends Omit<OverlaySettings, "storage" | "kademlia"> {
  readonly name: string;
  readonly storage: StorageSection;
  readonly kademlia: KademliaSettings;
}

const OVERLAY = section<OverlaySection>({
  name: setting(
    text("a name of 1 to 48 characters of A-Z a-z 0-9 . _ -", /^[A-Za-z0-9._-]{1,48}$/),
    OVERLAY_NAME_DEFAULT,
    "Name of the overlay; nodes with different names reject each other",
    {
      flag: "--name <overlay>",
      isClusterWide: true,
      howToChange: "start with an empty data directory",
    },
  ),
  listen: setting(ADDRESS, undefined, "Address to listen on for other nodes and native clients", {
    flag: "--listen <host:port>",
    defaultText: OVERLAY_NODE_DEFAULT,
  }),
  advertise: setting(ADDRESS, undefined, "Address that other nodes use to reach this node", {
    flag: "--advertise <host:port>",
    defaultText: "the listen address",
  }),
  seeds: setting(
    listOf(REMOTE_ADDRESS, "db1:7500, db2:7500", SEEDS_MAX),
    undefined,
    "Existing nodes to join; the first node needs none",
    { flag: "--seeds <host:port,...>" },
  ),
  allowInsecure: setting(
    BOOLEAN,
    false,
    "Listen on a non-loopback address; any host that can connect gets full access",
    { flag: "--allow-insecure" },
  ),
  dataDir: setting(
    text("a path like /var/lib/gramme"),
    undefined,
    "Directory in which the node stores its id and its records",
    { flag: "--data-dir <path>", defaultText: ".gramme/overlay-PORT" },
  ),
  kademlia: v.optional(KADEMLIA, {}),
  storage: v.optional(STORAGE, {}),
});

/** The flag-only storage settings control the restore check, which an overlay does not have. */
const RESTORE_SETTINGS = listSettings(OVERLAY).filter(({ isFlagOnly }) => isFlagOnly);

/** The settings of the node itself, without those of the process around it. */
export const OVERLAY_NODE_SETTINGS: readonly Setting[] = forCommand(
  "overlay",
  listSettings(OVERLAY).filter(({ isFlagOnly }) => !isFlagOnly),
);

/**
 * Returns the cluster id for handshakes. The prefix avoids accidental matches with real clusters.
 */
export function clusterIdOf(name: string): string {
  return `overlay.${name}`;
}

/** Throws a SettingsError for the first invalid setting. */
export function resolveOverlaySettings(input: OverlaySettings): ResolvedOverlaySettings {
  const settings = validate(OVERLAY, withoutCustomEngine(input), "", OVERLAY_NODE_SETTINGS);
  const { name, listen, advertise, seeds = [], dataDir, storage, kademlia } = settings;
  const restore = RESTORE_SETTINGS.find(({ field }) => field in (input.storage ?? {}));
  if (restore !== undefined) {
    throw new SettingsError(restore.name, undefined, "applies only to a cluster node", "remove it");
  }
  const addresses = seeds.map((seed) => formatAddress(validateAddress("seeds", seed)));
  const checked = {
    name,
    seeds: [...new Set(addresses)],
    config: resolveKademlia(kademlia),
    storage: resolveStorage(dataDir, storage, input.storage),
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
    return { ...checked, endpoint };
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
  return { ...checked, endpoint: undefined };
}
