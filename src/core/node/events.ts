/** Every event that the core emits. Logs, metrics, traces and the simulator consume this stream. */
import type { MembershipFact } from "../cluster/membership/events.ts";
import type { LayoutFact } from "../cluster/rebalance/events.ts";
import type { ReplicationFact } from "../protocol/events.ts";
import type { RepairFact } from "../replication/anti-entropy/events.ts";
import type { PurgeFact } from "../replication/tombstone-gc/events.ts";

export type Fact =
  | MembershipFact
  | RepairFact
  | PurgeFact
  | LayoutFact
  | ReplicationFact;
