/**
 * Measures the CPU time that an open console costs the node that serves it. That node is a process
 * of its own. The other members run in this process, so that a large cluster fits on one machine.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { startNode } from "#src/server/lifecycle/start-node.ts";
import { freePorts, NodeProcess } from "./nodes.ts";
import { columns } from "./record.ts";

export interface ConsoleResult {
  readonly nodes: number;
  /** The share of one core, in percent. */
  readonly idlePercent: number;
  readonly openPercent: number;
  readonly documentBytes: number;
}

const PHASE_SECONDS = 20;
const READY_WITHIN_MS = 120_000;

export async function benchConsole(nodes: number): Promise<ConsoleResult> {
  const [http, ...addresses] = (await freePorts(nodes + 1)).map((port) => `127.0.0.1:${port}`);
  const members = addresses.map((address, index) => ({ id: `n${index}`, address }));
  const peers = members.map(({ id, address }) => `${id}=${address}`).join(",");
  const args = ["--id", "n0", "--listen", addresses[0]!, "--peers", peers, "--http", http!];
  const serving = new NodeProcess("n0", [...args, "--memory"], READY_WITHIN_MS);
  const get = async (path: string): Promise<string> =>
    (await fetch(`http://${http}/v1/${path}`)).text();
  /** Polls like the Overview, which is the most expensive view. */
  const cpuPercent = async (isOpen: boolean): Promise<number> => {
    const before = JSON.parse(await get("status")) as NodeStatus;
    for (let second = 0; second < PHASE_SECONDS; second++) {
      if (isOpen) await Promise.all([get("cluster"), second % 2 === 0 && get("history")]);
      await sleep(1_000);
    }
    const after = JSON.parse(await get("status")) as NodeStatus;
    return (100 * (after.cpuMs - before.cpuMs)) / (after.uptimeMs - before.uptimeMs);
  };
  const others = await Promise.all(
    members.slice(1).map(({ id, address }) => startNode({ id, listen: address, peers: members })),
  );
  try {
    await serving.start();
    // The first phase opens the connections and lets the initial anti-entropy rounds finish.
    await cpuPercent(true);
    const [openPercent, idlePercent] = [await cpuPercent(true), await cpuPercent(false)];
    const document = await get("cluster");
    const { verdict } = JSON.parse(document) as ClusterView;
    if (verdict.level !== "healthy") throw new Error(verdict.headline);
    return { nodes, idlePercent, openPercent, documentBytes: document.length };
  } finally {
    await Promise.all([serving.stop(), ...others.map((node) => node.stop())]);
  }
}

export function formatConsole(results: readonly ConsoleResult[]): string {
  const rows = results.map(({ nodes, idlePercent, openPercent, documentBytes }) => [
    String(nodes),
    idlePercent.toFixed(2),
    openPercent.toFixed(2),
    String(documentBytes),
  ]);
  return columns([["nodes", "idle CPU %", "CPU % with a console", "document bytes"], ...rows]);
}
