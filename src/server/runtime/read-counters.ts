/** Reads the counters of this member, for its status, its history and its metrics. */
import type { NodeCounters } from "../../core/node/reports/counters.ts";
import type { HintReport } from "../../core/dynamo/handoff/admin.ts";
import type { EngineStats } from "../../core/storage/engine.ts";

/** The part of `Host` that has the counters. */
export interface CountedHost {
  readonly node: { readonly openRequests: number };
  stats(): EngineStats;
  hints(command: { readonly kind: "list" }): HintReport;
}

export function readCounters(host: CountedHost): NodeCounters {
  const { keys, bytes } = host.stats();
  const { user, system } = process.cpuUsage();
  return {
    keys,
    bytes,
    hints: host.hints({ kind: "list" }).targets.reduce((sum, target) => sum + target.keys, 0),
    openRequests: host.node.openRequests,
    cpuMs: Math.round((user + system) / 1_000),
    residentBytes: residentBytes(),
  };
}

/** Linux reports the size in a file, which a process without a free descriptor cannot open. */
function residentBytes(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    return 0;
  }
}
