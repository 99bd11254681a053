/**
 * The layout of a cluster as its nodes tell it now: all are asked at once, for a bounded time, and
 * the latest that any of them goes by counts.
 *
 *     n0  epoch 41, leads the change: n3 is being filled, 8 partitions
 *     n1  epoch 40
 *     n3  does not answer
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { LayoutFill, LayoutReport, LayoutWait } from "../../core/cluster/rebalance/admin.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { strategyTold } from "../../core/model/ring/strategies.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";

const LAYOUT_WITHIN_MS = 1_000;
const LOOK_EVERY_MS = 10;
const PAUSED = "it moves nothing before gramme layout resume, or back";

export class LayoutLook {
  readonly layout: Layout;
  /** Of the nodes that answered. */
  readonly reports: ReadonlyMap<NodeId, LayoutReport>;
  /** Why the others did not. */
  readonly problems: ReadonlyMap<NodeId, string>;

  private constructor(
    layout: Layout,
    reports: ReadonlyMap<NodeId, LayoutReport>,
    problems: ReadonlyMap<NodeId, string>,
  ) {
    this.layout = layout;
    this.reports = reports;
    this.problems = problems;
  }

  static async ask(client: RemoteClient, timeoutMs: number): Promise<LayoutLook> {
    const reports = new Map<NodeId, LayoutReport>();
    const problems = new Map<NodeId, string>();
    const { nodes } = client.layout();
    const asked = nodes.map(async ({ id }) => {
      const answer = await client.orderLayout(id, { kind: "look" }, timeoutMs);
      if (answer.kind === "report") reports.set(id, answer.report);
      else problems.set(id, answer.kind === "failed" ? answer.detail : answer.kind);
    });
    await Promise.all(asked);
    const epoch = Math.max(0, ...[...reports.values()].map((report) => report.epoch));
    // What is later than the client's own is on its way already.
    const endsAt = performance.now() + LAYOUT_WITHIN_MS;
    while (client.layout().epoch < epoch && performance.now() < endsAt) await sleep(LOOK_EVERY_MS);
    return new LayoutLook(client.layout(), reports, problems);
  }

  /** Why the change under way does not go on; who leads it knows. */
  get waits(): readonly LayoutWait[] {
    return [...this.reports.values()].flatMap(({ waits }) => waits);
  }

  /** The same for an operator, who may have paused it. */
  get whyItWaits(): readonly string[] {
    if (this.layout.change?.isPaused === true) return [PAUSED];
    return this.waits.map(waitText);
  }

  get fills(): readonly (LayoutFill & { readonly node: NodeId })[] {
    return [...this.reports].flatMap(([node, { fills }]) =>
      fills.map((fill) => ({ node, ...fill })),
    );
  }

  /** Partitions that are not where they will be. */
  get left(): number {
    return leftOf(this.layout);
  }

  get changeDocument(): object | null {
    const { change } = this.layout;
    if (change === undefined) return null;
    const [waiting = 0, filling = 0, draining = 0, moved = 0] = stagesOf(this.layout);
    const { strategy, replicas, leaving, isPaused } = change;
    const stages = { waiting, filling, draining, moved };
    return {
      ...strategyTold(strategy),
      replicas,
      leaving,
      isPaused,
      ...stages,
      waits: this.waits,
      fills: this.fills,
    };
  }
}

/** Partitions by stage: see `core/ring/change.ts`. */
export function stagesOf({ change }: Layout): readonly number[] {
  const stages = [0, 0, 0, 0];
  for (const stage of change?.stages ?? []) stages[stage]! += 1;
  return stages;
}

export function leftOf(layout: Layout): number {
  const [waiting = 0, filling = 0, draining = 0] = stagesOf(layout);
  return waiting + filling + draining;
}

/** Where a change is, in a clause. */
export function changeText(layout: Layout): string {
  const { change, partitionCount, nodes } = layout;
  const leaving = change?.leaving ?? [];
  const members = nodes.length - leaving.length;
  const way = change?.isPaused === true ? "paused on its way" : "on its way";
  const end = `${way} to ${members} ${members === 1 ? "node" : "nodes"}`;
  const left = leftOf(layout);
  const out = leaving.length === 0 ? "" : `, without ${leaving.join(", ")}`;
  if (left === 0) return `${end}${out}: all partitions are in their place`;
  return `${end}${out}: ${left} of ${partitionCount} partitions are not in their place yet`;
}

function waitText({ node, reason, partitions }: LayoutWait): string {
  const count = `${partitions} ${partitions === 1 ? "partition" : "partitions"}`;
  switch (reason) {
    case "away":
      return `${node} cannot be reached, and ${count} wait for it`;
    case "behind":
      return `${node} does not go by the last step yet, for ${count}`;
    case "filling":
      return `${node} is being brought ${count}`;
    case "erasing":
      return `${node} still erases what it once held of ${count}`;
    case "voting":
      return `${node} finds no majority of the voters for the next step`;
    case "giving":
      return `${node} still keeps what others need`;
  }
}
