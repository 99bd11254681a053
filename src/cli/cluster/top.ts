/**
 * `gramme top`: shows each node's activity as the difference between two status samples. On a
 * terminal the table is redrawn in place; otherwise each table or JSON line is appended.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { queryStatuses } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import { FIRST_BUCKET_MS } from "../../server/runtime/request-stats.ts";
import { withCluster } from "../shared/cluster.ts";
import {
  type AdminFlags,
  adminFlags,
  addExamples,
  durationOption,
  integerIn,
} from "../shared/flags.ts";
import { colorize, print, printJson, formatBytes, formatTable } from "../shared/output.ts";

interface TopFlags extends AdminFlags {
  readonly interval: number;
  readonly count?: number;
}

interface Activity extends Pick<NodeStatus, "residentBytes" | "keys" | "hints" | "openRequests"> {
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
  readonly failedPerSecond: number;
  /** The upper bound of the quantile's power-of-two bucket. Null if there were no requests. */
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
  readonly cpuShare: number;
}

interface Row {
  readonly id: string;
  /** Null unless both samples came from the same process. */
  readonly activity: Activity | null;
}

const CLEAR_SCREEN = "\u001b[H\u001b[J";
const NUMERIC_COLUMNS = [
  "READS/S",
  "WRITES/S",
  "FAILED/S",
  "P50",
  "P99",
  "IN FLIGHT",
  "CPU",
  "MEMORY",
  "KEYS",
  "HINTS",
];

export function defineTop(command: Command): void {
  adminFlags(command)
    .addOption(
      durationOption("--interval", "time between updates", {
        minMs: 100,
        maxMs: 3_600_000,
        defaultMs: 1_000,
      }),
    )
    .option("--count <count>", "exit after this many updates", integerIn(1, 1_000_000));
  addExamples(command, [
    ["gramme top", ""],
    ["gramme top --interval 10s --count 1 --json", "print one ten-second sample"],
  ]);
  command.action(({ interval, count = Infinity, ...flags }: TopFlags) =>
    withCluster(flags, async (client) => {
      let before = await fetchStatuses(client, flags.timeout);
      for (let shown = 0; shown < count; shown++) {
        await sleep(interval);
        const now = await fetchStatuses(client, flags.timeout);
        const nodes = [...now].map(([id, status]) => ({
          id,
          activity: activityBetween(before.get(id), status),
        }));
        if (flags.json) printJson({ nodes });
        else printRows(nodes);
        before = now;
      }
    }),
  );
}

async function fetchStatuses(
  client: RemoteClient,
  timeoutMs: number,
): Promise<Map<string, NodeStatus | undefined>> {
  // This request makes the client learn about new members.
  await client.admin(undefined, "layout.status", {}, timeoutMs);
  const replies = await queryStatuses(client.layout(), (id) => client.status(id));
  return new Map(replies.map(({ node, report }) => [node.id, report]));
}

function activityBetween(
  before: NodeStatus | undefined,
  now: NodeStatus | undefined,
): Activity | null {
  if (now === undefined || before?.generation !== now.generation) return null;
  const { requests, residentBytes, keys, hints, openRequests } = now;
  const elapsedMs = now.uptimeMs - before.uptimeMs;
  const ratePerSecond = (counter: "reads" | "writes" | "failed"): number =>
    Math.round(((requests[counter] - before.requests[counter]) * 1_000) / elapsedMs);
  const durations = requests.durations.map((count, at) => count - before.requests.durations[at]!);
  return {
    readsPerSecond: ratePerSecond("reads"),
    writesPerSecond: ratePerSecond("writes"),
    failedPerSecond: ratePerSecond("failed"),
    p50Ms: quantileMs(durations, 0.5),
    p99Ms: quantileMs(durations, 0.99),
    cpuShare: (now.cpuMs - before.cpuMs) / elapsedMs,
    openRequests,
    residentBytes,
    keys,
    hints,
  };
}

function quantileMs(durations: readonly number[], share: number): number | null {
  let remaining = share * durations.reduce((sum, count) => sum + count, 0);
  return remaining === 0
    ? null
    : FIRST_BUCKET_MS * 2 ** durations.findIndex((count) => (remaining -= count) <= 0);
}

function printRows(nodes: readonly Row[]): void {
  const rows = nodes.map(({ id, activity }) => [
    id,
    ...(activity === null ? [colorize("red", "down")] : cellsOf(activity)),
  ]);
  const text = formatTable({ head: ["NODE", ...NUMERIC_COLUMNS], right: NUMERIC_COLUMNS, rows });
  print(process.stdout.isTTY ? CLEAR_SCREEN + text : `${text}\n`);
}

function cellsOf(activity: Activity): readonly string[] {
  const { readsPerSecond, writesPerSecond, failedPerSecond, p50Ms, p99Ms } = activity;
  const { openRequests, cpuShare, residentBytes, keys, hints } = activity;
  const times = [p50Ms, p99Ms].map((ms) => (ms === null ? "-" : `<${ms} ms`));
  const used = [openRequests, `${Math.round(cpuShare * 100)} %`, formatBytes(residentBytes)];
  return [readsPerSecond, writesPerSecond, failedPerSecond, ...times, ...used, keys, hints].map(
    String,
  );
}
