/** The cluster-wide state of `cas` recovery, collected by querying all nodes in parallel. */
import { queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { CasRecoveryCommand, CasRecoveryReport } from "../../core/consensus/cas/admin.ts";
import { EMPTY_CAS_RECOVERY_REPORT } from "../../core/consensus/cas/admin.ts";

/** One node in the `--json` output. */
export interface CasRecoveryDocument extends CasRecoveryReport {
  readonly id: string;
  readonly address: string;
  readonly state: "up" | "down";
  /** The reason why the node counts as down. Empty if it is up. */
  readonly reason: string;
}

export class CasRecoveryView {
  readonly layout: Layout;
  readonly nodes: readonly CasRecoveryDocument[];

  private constructor(layout: Layout, nodes: readonly CasRecoveryDocument[]) {
    this.layout = layout;
    this.nodes = nodes;
  }

  /** Sends the command to every node in the layout and collects the responses. */
  static async fetch(
    client: Pick<RemoteClient, "layout" | "admin">,
    command: CasRecoveryCommand,
    timeoutMs: number,
  ): Promise<CasRecoveryView> {
    const layout = client.layout();
    const replies = await queryAllNodes(layout.nodes, (id) =>
      client.admin(id, `cas-recovery.${command}`, {}, timeoutMs),
    );
    const nodes = replies.map(({ node: { id, address }, report, reason }): CasRecoveryDocument => {
      const state = report === undefined ? "down" : "up";
      return { id, address, state, reason, ...(report ?? EMPTY_CAS_RECOVERY_REPORT) };
    });
    return new CasRecoveryView(layout, nodes);
  }

  get recovering(): readonly CasRecoveryDocument[] {
    return this.nodes.filter(({ isRecovering }) => isRecovering);
  }

  get down(): readonly CasRecoveryDocument[] {
    return this.nodes.filter(({ state }) => state === "down");
  }

  /**
   * True if no node is recovering and all of `ids` responded. An unresponsive node proves nothing.
   */
  haveRecovered(ids: ReadonlySet<string>): boolean {
    return this.nodes.every(({ id, state, isRecovering }) => {
      return !isRecovering && (state === "up" || !ids.has(id));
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
