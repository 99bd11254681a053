/**
 * Stops a node whose number of processes differs from the layout. Some of its partitions would
 * otherwise have no process, or be looked for in the wrong one.
 */
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeName, nodeOf } from "../../core/model/node-id.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";
import { SettingsError } from "../config/settings-error.ts";
import type { Host } from "../runtime/host.ts";

export function assertProcessCount(layout: Layout, id: NodeId, settings: ResolvedSettings): void {
  const error = mismatchOf(layout, id, settings.processes);
  if (error !== undefined) throw error;
}

/** A node without stored data may learn the layout of its cluster only after it has started. */
export function watchProcessCount(host: Host, settings: ResolvedSettings): void {
  host.onEvent((event) => {
    if (event.kind !== "members-updated") return;
    const error = mismatchOf(event.layout, host.id, settings.processes);
    if (error !== undefined) host.failed(`${error.message}; ${error.remedy}`);
  });
}

function mismatchOf(layout: Layout, id: NodeId, processes: number): SettingsError | undefined {
  const expected = layout.processCounts.get(nodeOf(id)) ?? processes;
  if (expected === processes) return undefined;
  const name = nodeName(id);
  const problem = `the cluster has ${name} as a member with --processes ${expected}`;
  const remedy = `use that number, or remove the node and add it as ${name}=HOST:PORT/${processes}`;
  return new SettingsError("processes", processes, problem, remedy);
}
