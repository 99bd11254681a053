/** The state of log recovery in the whole cluster, collected by querying all nodes in parallel. */
import { type NodeReply, queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeOf } from "../../core/model/node-id.ts";
import { nodesOf } from "../../core/model/ring/node-layout.ts";
import type {
  LogRecoveryCommand,
  LogRecoveryReport,
  LogRecoveryWait,
} from "../../core/commit-log/admin.ts";

/** One node in the `--json` output. */
export interface RecoveryDocument extends LogRecoveryReport {
  readonly id: string;
  readonly address: string;
  readonly state: "up" | "down";
  /** The reason why the node counts as down. Empty if it is up. */
  readonly reason: string;
}

export class CommitLogRecoveryView {
  readonly layout: Layout;
  readonly nodes: readonly RecoveryDocument[];

  private constructor(layout: Layout, nodes: readonly RecoveryDocument[]) {
    this.layout = layout;
    this.nodes = nodes;
  }

  /** Sends the command to every process in the layout and combines the responses by node. */
  static async fetch(
    client: Pick<RemoteClient, "layout" | "admin">,
    command: LogRecoveryCommand,
    timeoutMs: number,
  ): Promise<CommitLogRecoveryView> {
    const layout = client.layout();
    const replies = await queryAllNodes(layout.nodes, (id) =>
      client.admin(id, `commit-log-recovery.${command}`, {}, timeoutMs),
    );
    const nodes = nodesOf(layout.nodes).map(({ id, address }) => {
      const processes = replies.filter(({ node }) => nodeOf(node.id) === id);
      return { id, address, ...combineProcesses(processes) };
    });
    return new CommitLogRecoveryView(layout, nodes);
  }

  get recovering(): readonly RecoveryDocument[] {
    return this.nodes.filter(({ partitions }) => partitions > 0);
  }

  get down(): readonly RecoveryDocument[] {
    return this.nodes.filter(({ state }) => state === "down");
  }

  /**
   * True if no node is recovering and all of `ids` responded. An unresponsive node proves nothing.
   */
  haveRecovered(ids: ReadonlySet<string>): boolean {
    return this.nodes.every(({ id, state, partitions }) => {
      return partitions === 0 && (state === "up" || !ids.has(id));
    });
  }

  /** The number of partitions left to recover, summed over all nodes. */
  get partitions(): number {
    return this.nodes.reduce((sum, { partitions }) => sum + partitions, 0);
  }

  get document(): object {
    const { clusterId, epoch } = this.layout;
    return { clusterId, epoch, nodes: this.nodes };
  }
}

/** A node counts as down if any of its processes is. */
function combineProcesses(
  replies: readonly NodeReply<LogRecoveryReport>[],
): Omit<RecoveryDocument, "id" | "address"> {
  const failed = replies.find(({ report }) => report === undefined);
  const reports = replies.flatMap(({ report }) => report ?? []);
  return {
    state: failed === undefined ? "up" : "down",
    reason: failed?.reason ?? "",
    partitions: reports.reduce((sum, { partitions }) => sum + partitions, 0),
    forced: reports.reduce((sum, { forced }) => sum + forced, 0),
    waits: waitsByNode(reports.flatMap(({ waits }) => waits)),
  };
}

function waitsByNode(waits: readonly LogRecoveryWait[]): readonly LogRecoveryWait[] {
  const combined = new Map<string, LogRecoveryWait>();
  for (const { node: member, reason, partitions } of waits) {
    const node = nodeOf(member);
    const name = `${node} ${reason}`;
    const earlier = combined.get(name)?.partitions ?? 0;
    combined.set(name, { node, reason, partitions: earlier + partitions });
  }
  return [...combined.keys()].sort().map((name) => combined.get(name)!);
}
