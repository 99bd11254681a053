/** Starts durable nodes with default settings, and controls the links between them. */
import assert from "node:assert/strict";
import { eventually } from "../../support/eventually.ts";
import { GrowingCluster, type GrowingOptions } from "../../support/clusters/growing-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";
import type { BlockedPorts } from "./silent-links.ts";

export interface DefaultNodes {
  readonly cluster: GrowingCluster;
  readonly redisPorts: readonly number[];
  readonly httpPorts: readonly number[];
}

export const STEP_WITHIN_MS = 300_000;
const SILENT_LINKS = new URL("./silent-links.js", import.meta.url).href;

/** Reserves ports for `count` nodes, and starts the first `members` of them. */
export async function startDefaultNodes(
  members: number,
  count: number,
  options: Pick<GrowingOptions, "cli" | "dirOf" | "joinOf"> = {},
): Promise<DefaultNodes> {
  const [redisPorts, httpPorts] = [await freePorts(count), await freePorts(count)];
  const cluster = await GrowingCluster.start(members, count, [], {
    hasDefaultSizes: true,
    ownArgs: (node) => ["--redis", at(redisPorts[node]!), "--http", at(httpPorts[node]!)],
    env: { NODE_OPTIONS: `--import ${SILENT_LINKS}` },
    ...options,
  });
  return { cluster, redisPorts, httpPorts };
}

/** Holds back all data in the selected directions, and delivers it in all others. */
export function cutLinks(
  cluster: GrowingCluster,
  isCut: (from: number, to: number) => boolean,
): void {
  const ports = cluster.addresses.map((address) => Number(address.split(":")[1]));
  for (const node of ports.keys()) {
    if (!cluster.isRunning(node)) continue;
    const blocked: BlockedPorts = {
      to: ports.filter((_, other) => isCut(node, other)),
      from: ports.filter((_, other) => isCut(other, node)),
    };
    cluster.running(node).process.stdin!.write(`${JSON.stringify(blocked)}\n`);
  }
}

/** Waits until the cluster can do without the node. */
export async function safeToStop(httpPorts: readonly number[], node: number): Promise<void> {
  const check = async (): Promise<void> => {
    const response = await fetch(`http://${at(httpPorts[node]!)}/v1/safe-to-stop`);
    assert.equal(response.status, 200, await response.text());
  };
  await eventually(`n${node} is safe to stop`, check, STEP_WITHIN_MS);
}
