/** The part of a node's Kademlia overlay that its admin methods and its metrics use. */
import type { RpcType } from "../../core/kademlia/messages.ts";
import type { AdminParams, AdminResult, RoutingTableReport } from "../../net/admin-methods.ts";

export interface OverlayStats {
  /** The nodes in the routing table that respond. */
  readonly contacts: number;
  readonly records: number;
  /** Totals since the start. `elapsedMs` is the time that the sent requests have taken. */
  readonly rpcs: Readonly<Record<RpcType, { sent: number; received: number; elapsedMs: number }>>;
}

export interface OverlayService {
  respond(params: AdminParams<"kademlia.rpc">, partitions: number): AdminResult<"kademlia.rpc">;
  routingTable(): RoutingTableReport;
  stats(): OverlayStats;
  close(): void;
}
