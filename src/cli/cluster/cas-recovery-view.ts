/** The lost votes of a whole cluster, as its nodes tell them when all of them are asked at once. */
import { queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { CasRecoveryCommand, CasRecoveryReport } from "../../core/consensus/cas/admin.ts";
import { EMPTY_CAS_RECOVERY_REPORT } from "../../core/consensus/cas/admin.ts";

/** What `--json` tells of one node. */
export interface CasRecoveryDocument extends CasRecoveryReport {
  readonly id: string;
  readonly address: string;
  readonly state: "up" | "down";
  /** Why it counts as down; empty for a node that is up. */
  readonly reason: string;
}

export class CasRecoveryView {
  readonly layout: Layout;
  readonly nodes: readonly CasRecoveryDocument[];

  private constructor(layout: Layout, nodes: readonly CasRecoveryDocument[]) {
    this.layout = layout;
    this.nodes = nodes;
  }

  /** Gives the order to every node of the layout, and gathers what they say. */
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

  /** All of these have said that they have their votes again: silence says nothing. */
  haveRecovered(ids: ReadonlySet<string>): boolean {
    return this.nodes.every(({ id, state, isRecovering }) => {
      return !isRecovering && (state === "up" || !ids.has(id));
    });
  }

  /** Partitions that are still to be learned, at all nodes together. */
  get partitions(): number {
    return this.nodes.reduce((sum, { partitions }) => sum + partitions, 0);
  }

  get document(): object {
    const { clusterId, epoch } = this.layout;
    return { clusterId, epoch, nodes: this.nodes };
  }
}
