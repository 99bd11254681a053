/** What a node is made of: who it is, what it may spend, and where its effects go. */
import type { Random } from "../base/random.ts";
import type { SipKey } from "../base/siphash.ts";
import type { MembershipConfig } from "../cluster/membership/membership-config.ts";
import type { LayoutConfig } from "../cluster/rebalance/layout-config.ts";
import type { ForgettingConfig } from "../consensus/cas/forgetting-config.ts";
import type { ActorId } from "../model/causality/actor.ts";
import type { EpochLease } from "../model/causality/epochs.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { NodeConfig } from "../protocol/config.ts";
import type { Effects } from "../protocol/effects.ts";
import type { RepairConfig } from "../replication/anti-entropy/repair-config.ts";
import type { HintRows } from "../replication/handoff/hints.ts";
import type { PurgeConfig } from "../replication/tombstone-gc/purge-config.ts";
import type { Fact } from "./events.ts";
import type { Message } from "./messages.ts";

export interface NodeSetup {
  readonly id: NodeId;
  /** How others reach this node, as they are told. */
  readonly address: string;
  readonly actor: ActorId;
  readonly generation: number;
  readonly config: NodeConfig;
  readonly membership: MembershipConfig;
  readonly repair: RepairConfig;
  readonly purge: PurgeConfig;
  /** The same of registers. */
  readonly forgetting: ForgettingConfig;
  /** How a layout goes over to another one. */
  readonly changes: LayoutConfig;
  readonly layout: Layout;
  /** Where to ask who is there, while members of the layout are missing. */
  readonly seeds: readonly string[];
  /** An operator has said that its disk counts, though nobody else may be left to ask. */
  readonly isVouchedFor?: boolean;
  readonly epochs: EpochLease;
  /** Shared by all nodes of a cluster: seals the contexts that clients carry. */
  readonly secret: SipKey;
  readonly random: Random;
  readonly rows: HintRows;
  readonly effects: Effects<Message, Fact>;
}
