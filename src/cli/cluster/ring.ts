/**
 * `gramme ring`: shows partition ownership and balance, and with `--key` the placement of one key.
 *
 *     key ──crc16──▶ slot ──top bits──▶ partition ──layout──▶ replicas, coordinator first
 *
 * The layout comes from one node. It is identical on every node at the same epoch.
 */
import type { Command } from "commander";
import { nodeName } from "../../core/model/node-id.ts";
import { balanceOf } from "../../core/model/ring/placement/balance.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import type { NodeLoad } from "../../core/model/ring/placement/balance.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeLayoutOf } from "../../core/model/ring/node-layout.ts";
import { resolveStrategy } from "../../core/model/ring/placement/strategies.ts";
import { slotOf } from "../../core/model/ring/slot.ts";
import { withCluster } from "../shared/cluster.ts";
import { clusterFlags, addExamples, type ClusterFlags } from "../shared/flags.ts";
import { describeReplicas } from "../../core/model/ring/regions.ts";
import { regionCell, formatChange } from "./layout-view.ts";
import { colorize, formatCount, print, printJson, formatTable } from "../shared/output.ts";
import { BUCKET_DEFAULT } from "../kv/request-flags.ts";
import { letterOf, renderRing } from "./ring-diagram.ts";

interface RingFlags extends ClusterFlags {
  readonly key?: string;
}

interface KeyLocation {
  readonly key: string;
  readonly slot: number;
  readonly partition: number;
  readonly owners: readonly string[];
  /** While the partition moves, the other nodes that must also store its writes. */
  readonly coOwners: readonly string[];
}

export function defineRing(command: Command): void {
  clusterFlags(command, "connection timeout").option("-k, --key <key>", "mark this key's position");
  addExamples(command, [
    ["gramme ring", ""],
    ["gramme ring --key user:1", "show the key's slot, partition and replicas"],
    ["gramme ring --json", "list the owners of every partition"],
  ]);
  command.action(async (flags: RingFlags) => {
    await withCluster(flags, async (client) => {
      const layout = nodeLayoutOf(client.layout());
      const location = flags.key === undefined ? undefined : locateKey(layout, flags.key);
      if (flags.json) return printJson(ringDocument(layout, location));
      printRing(layout, location);
    });
  });
}

function locateKey(layout: Layout, userKey: string): KeyLocation {
  // A key has the same slot in every bucket.
  const key = toFullKey(BUCKET_DEFAULT, userKey);
  const partition = layout.partitioner.of(key);
  const { owners, coOwners } = layout.holders(partition);
  return { key: userKey, slot: slotOf(key), partition, owners, coOwners };
}

function ringDocument(layout: Layout, location: KeyLocation | undefined): object {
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
  if (location !== undefined) return { ...ring, key: location };
  return { ...ring, owners: Array.from({ length: partitions }, (_, each) => layout.owners(each)) };
}

function printRing(layout: Layout, location: KeyLocation | undefined): void {
  const { clusterId, epoch, strategy, partitionCount } = layout;
  print(
    `cluster ${colorize("bold", clusterId)}, epoch ${epoch}: ` +
      `${formatCount(partitionCount, "partition")}, ${describeReplicas(layout)}, ` +
      `placement ${strategy}`,
  );
  if (layout.change !== undefined) print(`  ${formatChange(layout)}`);
  print("");
  print(renderRing(layout, location?.partition));
  print("");
  printLoads(layout);
  if (location !== undefined) printKeyLocation(layout, location);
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

function printKeyLocation(
  layout: Layout,
  { key, slot, partition, ...location }: KeyLocation,
): void {
  const nameOf = (owner: string): string => {
    const node = layout.nodes.find(({ id }) => id === owner)!;
    const region = node.region === undefined ? "" : ` in ${node.region}`;
    return `${letterOf(layout, node.id)} ${nodeName(owner)} (${node.address})${region}`;
  };
  const names = location.owners.map(nameOf);
  const others = location.coOwners.filter((owner) => !location.owners.includes(owner));
  print("");
  print(`key ${JSON.stringify(key)}: slot ${slot}, partition ${partition}`);
  print(`  coordinator  ${names[0] ?? ""}`);
  for (const name of names.slice(1)) print(`  replica      ${name}`);
  for (const other of others) print(`  pending      ${nameOf(other)}, while the partition moves`);
}

/** A share of 1 is exactly fair. */
function formatPercent(share: number): string {
  return `${(share * 100).toFixed(1)} %`;
}
