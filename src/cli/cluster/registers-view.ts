/** The lost votes of a whole cluster, as its nodes tell them when all of them are asked at once. */
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import type { VoteOrder, VoteReport } from "../../core/consensus/cas/admin.ts";
import { NO_VOTES_LOST } from "../../core/consensus/cas/admin.ts";

/** What `--json` tells of one node. */
export interface VotesDocument extends VoteReport {
  readonly id: string;
  readonly address: string;
  readonly state: "up" | "down";
  /** Why it counts as down; empty for a node that is up. */
  readonly reason: string;
}

export class RegistersView {
  readonly layout: Layout;
  readonly nodes: readonly VotesDocument[];

  private constructor(layout: Layout, nodes: readonly VotesDocument[]) {
    this.layout = layout;
    this.nodes = nodes;
  }

  /** Gives the order to every node of the layout, and gathers what they say. */
  static async ask(
    client: Pick<RemoteClient, "layout" | "lostVotes">,
    order: VoteOrder,
    timeoutMs: number,
  ): Promise<RegistersView> {
    const layout = client.layout();
    const told = layout.nodes.map((node) => askNode(client, node, order, timeoutMs));
    return new RegistersView(layout, await Promise.all(told));
  }

  get losers(): readonly VotesDocument[] {
    return this.nodes.filter(({ hasLost }) => hasLost);
  }

  get down(): readonly VotesDocument[] {
    return this.nodes.filter(({ state }) => state === "down");
  }

  /** All of these have said that they have their votes again: silence says nothing. */
  areWhole(ids: ReadonlySet<string>): boolean {
    return this.nodes.every(({ id, state, hasLost }) => {
      return !hasLost && (state === "up" || !ids.has(id));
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

async function askNode(
  client: Pick<RemoteClient, "lostVotes">,
  { id, address }: LayoutNode,
  order: VoteOrder,
  timeoutMs: number,
): Promise<VotesDocument> {
  const report = await client.lostVotes(id, order, timeoutMs);
  if (!("kind" in report)) return { id, address, state: "up", reason: "", ...report };
  return { id, address, state: "down", reason: report.detail, ...NO_VOTES_LOST };
}
