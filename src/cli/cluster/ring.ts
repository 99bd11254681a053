/**
 * `gramme ring`: shows partition ownership and balance. `gramme locate` shows where one key is.
 *
 *     key ──crc16──▶ slot ──top bits──▶ partition ──layout──▶ replicas, coordinator first
 *
 * The layout comes from one node. It is identical on every node at the same epoch.
 */
import type { Command } from "commander";
import { balanceOf } from "../../core/model/ring/placement/balance.ts";
import type { NodeLoad } from "../../core/model/ring/placement/balance.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeLayoutOf } from "../../core/model/ring/node-layout.ts";
import { resolveStrategy } from "../../core/model/ring/placement/strategies.ts";
import { withCluster } from "../shared/cluster.ts";
import { clusterFlags, addExamples, type ClusterFlags } from "../shared/flags.ts";
import { describeReplicas } from "../../core/model/ring/regions.ts";
import { regionCell, formatChange } from "./layout-view.ts";
import { colorize, formatCount, print, printJson, formatTable } from "../shared/output.ts";
import { letterOf, renderRing } from "./ring-diagram.ts";

export function defineRing(command: Command): void {
  clusterFlags(command, "connection timeout");
  addExamples(command, [
    ["gramme ring", ""],
    ["gramme ring --json", "list the owners of every partition"],
  ]);
  command.action(async (flags: ClusterFlags) => {
    await withCluster(flags, async (client) => {
      const layout = nodeLayoutOf(client.layout());
      if (flags.json) return printJson(ringDocument(layout));
      printRing(layout);
    });
  });
}

function ringDocument(layout: Layout): object {
  const { clusterId, epoch, strategy, replicas, partitionCount: partitions } = layout;
  const { perNode, maxOverMean, coordinatorMaxOverMean } = balanceOf(layout);
  const nodes = layout.nodes.map(({ id, address, weight, region = "", zone }) => {
    const { partitions: owned, coordinated, share, coordinatorShare } = perNode.get(id)!;
    return {
      id,
      address,
      weight,
      region,
      zone,
      partitions: owned,
      coordinated,
      share,
      coordinatorShare,
    };
  });
  const balance = { maxOverMean, coordinatorMaxOverMean };
  const head = { clusterId, epoch, ...resolveStrategy(strategy), replicas, partitions };
  const ring = { ...head, nodes, balance };
  return { ...ring, owners: Array.from({ length: partitions }, (_, each) => layout.owners(each)) };
}

function printRing(layout: Layout): void {
  const { clusterId, epoch, strategy, partitionCount } = layout;
  print(
    `cluster ${colorize("bold", clusterId)}, epoch ${epoch}: ` +
      `${formatCount(partitionCount, "partition")}, ${describeReplicas(layout)}, ` +
      `placement ${strategy}`,
  );
  if (layout.change !== undefined) print(`  ${formatChange(layout)}`);
  print("");
  print(renderRing(layout));
  print("");
  printLoads(layout);
}

function printLoads(layout: Layout): void {
  const { perNode, maxOverMean, coordinatorMaxOverMean } = balanceOf(layout);
  const head = [
    "",
    "NODE",
    "ADDRESS",
    ...regionCell(layout),
    "ZONE",
    "WEIGHT",
    "OWNS",
    "SHARE",
    "COORDINATES",
    "COORD SHARE",
  ];
  const right = ["WEIGHT", "OWNS", "SHARE", "COORDINATES", "COORD SHARE"];
  const rows = layout.nodes.map(({ id, address, zone, weight }) => {
    const { partitions, coordinated, share, coordinatorShare }: NodeLoad = perNode.get(id)!;
    const numbers = [
      String(partitions),
      formatPercent(share),
      String(coordinated),
      formatPercent(coordinatorShare),
    ];
    return [
      letterOf(layout, id),
      id,
      address,
      ...regionCell(layout, id),
      zone || "-",
      String(weight),
      ...numbers,
    ];
  });
  print(formatTable({ head, right, rows }));
  print("");
  print(
    `the fullest node owns ${formatPercent(maxOverMean)} of its fair share; the ` +
      `busiest coordinator has ${formatPercent(coordinatorMaxOverMean)}`,
  );
}

/** A share of 1 is exactly fair. */
function formatPercent(share: number): string {
  return `${(share * 100).toFixed(1)} %`;
}
