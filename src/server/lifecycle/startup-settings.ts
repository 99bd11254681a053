/** Selects the settings of the startup state machine. */
import type { StartupSettings } from "../../core/cluster/startup/startup.ts";
import { createStrategy } from "../../core/model/ring/placement/create-strategy.ts";
import { formatNode } from "../config/member-settings.ts";
import { initialLayout, type ResolvedSettings } from "../config/node-settings.ts";
import { nodeOf } from "../../core/model/node-id.ts";

/** `address` is the advertised address, with the port that was bound. */
export function startupSettingsOf(
  settings: ResolvedSettings,
  address: string,
  joinBlocker?: () => string | undefined,
): StartupSettings {
  const { id, clusterId, initialMembers, replicas, regionReplicas, partitions, storage } = settings;
  const member = { ...settings.members.find((each) => each.id === nodeOf(id))!, id, address };
  const strategy = createStrategy(settings.placement, settings.virtualNodes);
  const shape = { clusterId, replicas, regionReplicas, partitionCount: partitions };
  return {
    clusterId,
    member,
    memberText: formatNode(member),
    autoJoin: settings.autoJoin,
    joinBlocker,
    bootstrap: initialMembers.length === 0 ? undefined : { initialMembers, strategy, ...shape },
    configured: initialLayout(settings),
    isJoining: settings.join.length > 0,
    skipMembershipCheck: settings.skipMembershipCheck,
    trustRestoredData: settings.trustRestoredData,
    discardRestoredData: storage?.discardRestoredData === true,
  };
}
