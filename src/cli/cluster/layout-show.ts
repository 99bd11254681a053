/** `gramme layout show`: the members, what they own, and where a change of that is. */
import { balanceOf } from "../../core/model/ring/balance.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { strategyTold } from "../../core/model/ring/strategies.ts";
import { changeText, LayoutLook } from "./layout-look.ts";
import { paint, print, printJson, remark, table } from "../shared/output.ts";

export async function showLayout(
  client: RemoteClient,
  isJson: boolean,
  timeoutMs: number,
): Promise<void> {
  const look = await LayoutLook.ask(client, timeoutMs);
  if (isJson) return printJson(layoutDocument(look));
  const { layout } = look;
  const { clusterId, epoch, replicas, partitionCount, strategy, nodes, change } = layout;
  print(
    `cluster ${paint("bold", clusterId)}, epoch ${epoch}: ${nodes.length} nodes, ` +
      `${replicas} replicas, ${partitionCount} partitions (${strategy})`,
  );
  print("");
  print(membersTable(look));
  remarkLook(look);
  if (change !== undefined) remarkChange(look);
}

/** What every order prints with `--json`, among others. */
export function layoutDocument(look: LayoutLook): object {
  const { layout, problems } = look;
  const { clusterId, epoch, replicas, strategy, partitionCount, voters, removed } = layout;
  const { perNode, maxOverMean } = balanceOf(layout);
  const leaving = layout.change?.leaving ?? [];
  const nodes = layout.nodes.map(({ id, address, zone, weight }) => {
    const { partitions, home } = perNode.get(id)!;
    const reason = problems.get(id) ?? "";
    const state = reason === "" ? "up" : "down";
    const owned = { partitions, partitionsNext: nextOf(layout, id), home };
    const isLeaving = leaving.includes(id);
    return { id, address, zone, weight, state, reason, ...owned, isLeaving };
  });
  const placement = strategyTold(strategy);
  const head = { clusterId, epoch, replicas, ...placement, partitions: partitionCount };
  const change = look.changeDocument;
  return { ...head, maxOverMean, nodes, voters: [...new Set(voters.flat())], removed, change };
}

export function remarkChange(look: LayoutLook): void {
  remark(changeText(look.layout));
  for (const why of look.whyItWaits) remark(why);
}

function membersTable({ layout, problems }: LayoutLook): string {
  const { nodes, voters, change } = layout;
  const { perNode } = balanceOf(layout);
  const isVoter = new Set(voters.flat());
  const head = ["NODE", "ADDRESS", "ZONE", "WEIGHT", "OWNS", "HOME OF", "VOTES", "STATE"];
  const rows = nodes.map(({ id, address, zone, weight }) => {
    const { partitions, home } = perNode.get(id)!;
    const next = nextOf(layout, id);
    const owns = change === undefined ? `${partitions}` : `${partitions}, then ${next}`;
    const isLeaving = change?.leaving.includes(id) === true;
    const up = isLeaving ? paint("yellow", "leaving") : paint("green", "up");
    const state = problems.has(id) ? paint("red", "down") : up;
    const votes = isVoter.has(id) ? "yes" : "-";
    return [id, address, zone || "-", `${weight}`, owns, `${home}`, votes, state];
  });
  return table({ head, right: ["WEIGHT", "OWNS", "HOME OF"], rows });
}

function nextOf(layout: Layout, id: string): number {
  let count = 0;
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    if (layout.nextOwners(partition).some((owner) => owner === id)) count++;
  }
  return count;
}

function remarkLook({ problems }: LayoutLook): void {
  for (const [id, reason] of problems) remark(`${id} does not answer: ${reason}`);
}
