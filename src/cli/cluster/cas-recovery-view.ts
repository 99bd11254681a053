/** The lost votes of a whole cluster, as its nodes tell them when all of them are asked at once. */
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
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
    client: Pick<RemoteClient, "layout" | "lostVotes">,
    command: CasRecoveryCommand,
    timeoutMs: number,
  ): Promise<CasRecoveryView> {
    const layout = client.layout();
    const responses = layout.nodes.map((node) => queryNode(client, node, command, timeoutMs));
    return new CasRecoveryView(layout, await Promise.all(responses));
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

async function queryNode(
  client: Pick<RemoteClient, "lostVotes">,
  { id, address }: LayoutNode,
  command: CasRecoveryCommand,
  timeoutMs: number,
): Promise<CasRecoveryDocument> {
  const report = await client.lostVotes(id, command, timeoutMs);
  if (!("kind" in report)) return { id, address, state: "up", reason: "", ...report };
  return { id, address, state: "down", reason: report.detail, ...EMPTY_CAS_RECOVERY_REPORT };
}
