/**
 * `gramme top`: shows each node's activity as the difference between two status samples, and to an
 * admin also the hot keys, large keys and slow requests. On a terminal the tables are redrawn in
 * place; otherwise they, or a JSON line, are appended.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { queryStatuses, queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { nodeName } from "../../core/model/node-id.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import {
  type MemberTopReport,
  mergeTopReports,
  TOP_ENTRIES_DEFAULT,
  TOP_ENTRIES_MAX,
  topParams,
  type TopReport,
} from "../../core/node/reports/top-report.ts";
import { FIRST_BUCKET_MS } from "../../server/runtime/request-stats.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import {
  type AdminFlags,
  adminFlags,
  addExamples,
  durationOption,
  integerIn,
} from "../shared/flags.ts";
import { colorize, print, printJson, formatBytes, formatTable } from "../shared/output.ts";
import { formatTopReport } from "./top-view.ts";

interface TopFlags extends AdminFlags {
  readonly interval: number;
  readonly count?: number;
  readonly limit: number;
  readonly only?: string;
}

interface Activity extends Pick<NodeStatus, "residentBytes" | "keys" | "hints" | "openRequests"> {
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
  readonly failedPerSecond: number;
  /** The upper bound of the quantile's power-of-two bucket. Null if there were no requests. */
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
  /** These three describe whole transactions and updates. */
  readonly transactionsPerSecond: number;
  readonly rerunsPerSecond: number;
  readonly transactionP99Ms: number | null;
  readonly cpuShare: number;
}

interface Row {
  readonly id: string;
  /** Null unless both samples came from the same process. */
  readonly activity: Activity | null;
}

const CLEAR_SCREEN = "\u001b[H\u001b[J";
const NEEDS_ADMIN = "Hot keys, large keys and slow requests need a token with the grant admin.";
const NUMERIC_COLUMNS = [
  "READS/S",
  "WRITES/S",
  "FAILED/S",
  "P50",
  "P99",
  "TX/S",
  "RERUNS/S",
  "TX P99",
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
    .option("--count <count>", "exit after this many updates", integerIn(1, 1_000_000))
    .option(
      "--limit <count>",
      "length of the lists of keys and requests",
      integerIn(1, TOP_ENTRIES_MAX),
      TOP_ENTRIES_DEFAULT,
    )
    .option("--only <id>", "show only this node");
  addExamples(command, [
    ["gramme top", ""],
    ["gramme top --only n1 --limit 30", "longer lists, for one node"],
    ["gramme top --interval 10s --count 1 --json", "print one ten-second sample"],
  ]);
  command.action(({ interval, count = Infinity, limit, only, ...flags }: TopFlags) =>
    withCluster(flags, async (client) => {
      let before = await fetchStatuses(client, flags.timeout);
      if (only !== undefined && ![...before.keys()].some((id) => nodeName(id) === only)) {
        const problem = `--only: ${only} is not a node of this cluster`;
        throw new CommandError(EXIT.usage, problem, "see gramme status for the nodes");
      }
      const isShown = (id: string): boolean => only === undefined || nodeName(id) === only;
      let isAdmin = true;
      for (let shown = 0; shown < count; shown++) {
        await sleep(interval);
        const [now, top]: [typeof before, TopReport | undefined] = await Promise.all([
          fetchStatuses(client, flags.timeout),
          isAdmin ? fetchTop(client, isShown, limit, flags.timeout) : undefined,
        ]);
        isAdmin = top !== undefined;
        const nodes = [...now]
          .filter(([id]) => isShown(id))
          .map(([id, status]) => ({
            id,
            activity: activityBetween(before.get(id), status),
          }));
        if (flags.json) printJson({ nodes, ...top });
        else printTables(nodes, top);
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

/** Returns undefined if the token lacks the grant `admin`. */
async function fetchTop(
  client: RemoteClient,
  isShown: (id: string) => boolean,
  limit: number,
  timeoutMs: number,
): Promise<TopReport | undefined> {
  const members = client.layout().nodes.filter(({ id }) => isShown(id));
  try {
    const replies = await queryAllNodes<MemberTopReport>(members, (id) =>
      client.admin(id, "top.report", topParams(limit), timeoutMs),
    );
    return mergeTopReports(replies, limit);
  } catch (error) {
    if (GrammeError.is(error, "FORBIDDEN")) return undefined;
    throw error;
  }
}

function activityBetween(
  before: NodeStatus | undefined,
  now: NodeStatus | undefined,
): Activity | null {
  if (now === undefined || before?.generation !== now.generation) return null;
  const { requests, residentBytes, keys, hints, openRequests } = now;
  const elapsedMs = now.uptimeMs - before.uptimeMs;
  const perSecond = (count: number): number => Math.round((count * 1_000) / elapsedMs);
  const ratePerSecond = (counter: "reads" | "writes" | "failed" | "reruns"): number =>
    perSecond(requests[counter] - before.requests[counter]);
  const histogram = (name: "durations" | "transactionDurations"): number[] =>
    requests[name].map((count, at) => count - before.requests[name][at]!);
  const [durations, transactions] = [histogram("durations"), histogram("transactionDurations")];
  return {
    readsPerSecond: ratePerSecond("reads"),
    writesPerSecond: ratePerSecond("writes"),
    failedPerSecond: ratePerSecond("failed"),
    p50Ms: quantileMs(durations, 0.5),
    p99Ms: quantileMs(durations, 0.99),
    transactionsPerSecond: perSecond(transactions.reduce((sum, count) => sum + count, 0)),
    rerunsPerSecond: ratePerSecond("reruns"),
    transactionP99Ms: quantileMs(transactions, 0.99),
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

function printTables(nodes: readonly Row[], top: TopReport | undefined): void {
  const rows = nodes.map(({ id, activity }) => [
    id,
    ...(activity === null ? [colorize("red", "down")] : cellsOf(activity)),
  ]);
  const table = formatTable({ head: ["NODE", ...NUMERIC_COLUMNS], right: NUMERIC_COLUMNS, rows });
  const text = `${table}\n\n${top === undefined ? NEEDS_ADMIN : formatTopReport(top)}`;
  print(process.stdout.isTTY ? CLEAR_SCREEN + text : `${text}\n`);
}

function cellsOf(activity: Activity): readonly string[] {
  const { readsPerSecond, writesPerSecond, failedPerSecond, p50Ms, p99Ms } = activity;
  const { openRequests, cpuShare, residentBytes, keys, hints } = activity;
  const { transactionsPerSecond, rerunsPerSecond, transactionP99Ms } = activity;
  const time = (ms: number | null): string => (ms === null ? "-" : `<${ms} ms`);
  const requests = [readsPerSecond, writesPerSecond, failedPerSecond, time(p50Ms), time(p99Ms)];
  const transactions = [transactionsPerSecond, rerunsPerSecond, time(transactionP99Ms)];
  const used = [openRequests, `${Math.round(cpuShare * 100)} %`, formatBytes(residentBytes)];
  return [...requests, ...transactions, ...used, keys, hints].map(String);
}
