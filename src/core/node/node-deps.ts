/** The constructor arguments of a `Node`: its identity, configuration, storage and effects. */
import type { Random } from "../base/random.ts";
import type { SipKey } from "../base/hashes/siphash.ts";
import type { MembershipConfig } from "../cluster/membership/membership-config.ts";
import type { LayoutConfig } from "../cluster/rebalance/layout-config.ts";
import type { ActorId } from "../model/causality/actor.ts";
import type { EpochLease } from "../model/causality/epoch-lease.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import type { NodeConfig } from "../protocol/config.ts";
import type { Effects } from "../protocol/effects.ts";
import type { Failed } from "../protocol/outcomes.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import type { AntiEntropyConfig } from "../repair/anti-entropy/config.ts";
import type { CollectionsConfig } from "../replica/collections/config.ts";
import type { TombstoneGcConfig } from "../repair/tombstone-gc/config.ts";
import type { CoreEvent } from "./events.ts";
import type { Message } from "./messages.ts";
import type { CombinedWrites, EngineReader } from "../storage/engine.ts";

export interface NodeDeps {
  readonly id: NodeId;
  /** The address that this node advertises to its peers. */
  readonly address: string;
  readonly actor: ActorId;
  readonly generation: number;
  readonly config: NodeConfig;
  readonly membership: MembershipConfig;
  readonly antiEntropy: AntiEntropyConfig;
  readonly tombstoneGc: TombstoneGcConfig;
  /** Whether the process is working at capacity. A host without a real CPU omits it. */
  readonly isBusy?: () => boolean;
  /** The size of the further rows that the member can store. The default is no limit. */
  readonly freeBytes?: () => number;
  /** Overrides the sizes and the memory limit of large collections. */
  readonly collections?: Partial<CollectionsConfig>;
  /** Timing and limits for layout changes. */
  readonly rebalance: LayoutConfig;
  readonly layout: Layout;
  /** Addresses to contact while some members of the layout have not been found. */
  readonly seeds: readonly string[];
  /** The operator has declared this node's data valid, even if no other member can confirm it. */
  readonly trustRestoredData?: boolean;
  /** The node has no data directory, so every restart loses its rows and its votes. */
  readonly isVolatile?: boolean;
  /** Lowers the memory for the replies of recent writes. */
  readonly replyBytesMax?: number;
  /** Refuses a resent write for lack of space. The host checks all other requests by itself. */
  readonly checkSpace?: (request: ClientRequest) => Failed | undefined;
  readonly epochs: EpochLease;
  /** The cluster-wide key that authenticates the causal contexts handed to clients. */
  readonly secret: SipKey;
  readonly random: Random;
  readonly rows: EngineReader;
  readonly combinedWrites: CombinedWrites;
  readonly effects: Effects<Message, CoreEvent>;
}

/** The settings that `Node.reconfigure` replaces. */
export type CoreSettings = Pick<
  NodeDeps,
  "config" | "membership" | "antiEntropy" | "tombstoneGc" | "collections"
>;
