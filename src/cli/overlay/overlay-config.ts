/** Resolves the settings of `gramme overlay start`, and defines `gramme overlay config`. */
import { join } from "node:path";
import type { Command } from "commander";
import {
  OVERLAY_NODE_DEFAULT,
  OVERLAY_NODE_SETTINGS,
  type OverlaySettings,
  resolveOverlaySettings,
} from "../../overlay/overlay-settings.ts";
import { OVERLAY_SETTINGS } from "../../overlay/process-settings.ts";
import type { ProcessSettings } from "../../server/config/process-settings.ts";
import { defineConfigCommands } from "../node/config.ts";
import {
  addStartFlags,
  type ConfiguredSettings,
  readStartSettings,
  rejectExposedGateways,
  toObject,
  toProcessSettings,
  toUsageError,
} from "../node/resolved-config.ts";

export interface OverlayStartConfig {
  readonly configured: ConfiguredSettings;
  /** The argument for `startOverlay`. */
  readonly node: OverlaySettings & { readonly listen: string };
  readonly process: ProcessSettings;
}

export function addOverlayStartFlags(command: Command): Command {
  return addStartFlags(command, OVERLAY_SETTINGS, "GRAMME_OVERLAY_CONFIG");
}

/** Resolves the flags of `addOverlayStartFlags`. The node is durable unless it has `--memory`. */
export async function readOverlayStartConfig(command: Command): Promise<OverlayStartConfig> {
  const { configured, isMemory } = await readStartSettings(command, OVERLAY_SETTINGS);
  const provided: OverlaySettings = toObject(configured, OVERLAY_NODE_SETTINGS);
  const { listen = OVERLAY_NODE_DEFAULT } = provided;
  // The port keeps the default directories of several local nodes apart.
  const dataDir = join(".gramme", `overlay-${listen.slice(listen.lastIndexOf(":") + 1)}`);
  const node = { listen, ...(!isMemory && { dataDir }), ...provided };
  try {
    resolveOverlaySettings(node);
    const processSettings = toProcessSettings(configured);
    rejectExposedGateways(processSettings);
    return { configured, node, process: processSettings };
  } catch (error) {
    throw toUsageError(error, configured);
  }
}

export function defineOverlayConfig(command: Command): void {
  defineConfigCommands(command, {
    settings: OVERLAY_SETTINGS,
    exampleFlags: "--config overlay.yaml",
    exampleKey: "kademlia.alpha",
    addFlags: addOverlayStartFlags,
    resolve: async (each) => {
      const { configured, node } = await readOverlayStartConfig(each);
      return {
        id: node.listen,
        configured,
        defaultOf: ({ name, section, default: fixed }) => {
          const value = name === "listen" || name === "dataDir" ? node[name] : fixed;
          const isUnused = section === "storage" && node.dataDir === undefined;
          return value === undefined || isUnused ? [] : [{ name, value, from: "default" }];
        },
      };
    },
  });
}
