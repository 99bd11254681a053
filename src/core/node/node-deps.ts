/** What a node is made of: who it is, what it may spend, and where its effects go. */
import type { Random } from "../base/random.ts";
import type { SipKey } from "../base/siphash.ts";
import type { MembershipConfig } from "../cluster/membership/membership-config.ts";
import type { LayoutConfig } from "../cluster/rebalance/layout-config.ts";
import type { RegisterGcConfig } from "../consensus/cas/register-gc.ts";
import type { ActorId } from "../model/causality/actor.ts";
import type { EpochLease } from "../model/causality/epoch-lease.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { NodeConfig } from "../protocol/config.ts";
import type { Effects } from "../protocol/effects.ts";
import type { AntiEntropyConfig } from "../replication/anti-entropy/config.ts";
import type { HintRows } from "../replication/handoff/hint-store.ts";
import type { TombstoneGcConfig } from "../replication/tombstone-gc/config.ts";
import type { CoreEvent } from "./events.ts";
import type { Message } from "./messages.ts";

export interface NodeDeps {
  readonly id: NodeId;
  /** How others reach this node, as they are told. */
  readonly address: string;
  readonly actor: ActorId;
  readonly generation: number;
  readonly config: NodeConfig;
  readonly membership: MembershipConfig;
  readonly antiEntropy: AntiEntropyConfig;
  readonly tombstoneGc: TombstoneGcConfig;
  /** The same of registers. */
  readonly registerGc: RegisterGcConfig;
  /** How a layout goes over to another one. */
  readonly rebalance: LayoutConfig;
  readonly layout: Layout;
  /** Where to ask who is there, while members of the layout are missing. */
  readonly seeds: readonly string[];
  /** An operator has said that its disk counts, though nobody else may be left to ask. */
  readonly trustRestoredData?: boolean;
  readonly epochs: EpochLease;
  /** Shared by all nodes of a cluster: seals the contexts that clients carry. */
  readonly secret: SipKey;
  readonly random: Random;
  readonly rows: HintRows;
  readonly effects: Effects<Message, CoreEvent>;
}
