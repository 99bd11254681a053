/** What a starting node learns from one poll of the nodes that it can reach. */
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { NodeSpec } from "../../model/ring/node-layout.ts";

/** The response of a node that has a layout. It may be starting too. */
export interface MemberReport {
  readonly id: NodeId;
  readonly layoutEpoch: number;
  /** The node's layout, if it is later than `Startup.layout` and could be fetched. */
  readonly layout: Layout | undefined;
  readonly gcEpoch: number;
  /** The node's rows were not restored, or have passed the restore check. */
  readonly isVerified: boolean;
}

/** The response of a node that waits for the bootstrap. */
export interface BootstrapReport {
  readonly member: NodeSpec;
  /** A summary of the cluster settings. It must be identical on all initial members. */
  readonly shape: string;
  /** True once the node has found a layout that includes it and is about to start. */
  readonly isBeginning: boolean;
}

export interface PollResult {
  readonly members: readonly MemberReport[];
  readonly waiting: readonly BootstrapReport[];
  /** One entry for each endpoint without a response. `code` is set if it rejected the poll. */
  readonly failures: readonly { readonly problem: string; readonly code?: string }[];
  /** A summary of the failures for the operator, or an empty string. */
  readonly problem: string;
}

/** Returns the report with the latest layout, if any has one. */
export function latestOf(reports: readonly MemberReport[]): MemberReport | undefined {
  let latest: MemberReport | undefined;
  for (const report of reports) {
    if ((report.layout?.epoch ?? 0) > (latest?.layout?.epoch ?? 0)) latest = report;
  }
  return latest;
}
