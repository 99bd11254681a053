/** Every message that nodes exchange: the replication protocol, plus one envelope per subsystem. */
import type { MembershipEnvelope } from "../cluster/membership/messages.ts";
import type {
  RebalanceEnvelope,
  LayoutRequest,
  LayoutResponse,
} from "../cluster/rebalance/messages.ts";
import type { CasEnvelope } from "../consensus/cas/messages.ts";
import type { ReplicationMessage } from "../protocol/messages.ts";
import type { AntiEntropyEnvelope } from "../replication/anti-entropy/messages.ts";
import type { SizeLimitEnvelope } from "../replication/size-limit/messages.ts";
import type { CollectionEnvelope } from "../replication/collections/messages.ts";
import type { GcEnvelope } from "../replication/tombstone-gc/messages.ts";

export type Message =
  | ReplicationMessage
  | MembershipEnvelope
  | AntiEntropyEnvelope
  | GcEnvelope
  | SizeLimitEnvelope
  | CollectionEnvelope
  | RebalanceEnvelope
  | CasEnvelope
  | LayoutRequest
  | LayoutResponse;
