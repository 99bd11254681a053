/** Formats the hot keys, large keys and slow requests of `gramme top`. */
import { nodeName } from "../../core/model/node-id.ts";
import {
  formatClient,
  formatExtent,
  formatTimeSpent,
  type TopReport,
} from "../../core/node/reports/top-report.ts";
import { formatBytes, formatDuration, formatTable } from "../shared/output.ts";

export function formatTopReport(report: TopReport): string {
  return [hotKeys(report), largeKeys(report), slowRequests(report)].join("\n\n");
}

function hotKeys(report: TopReport): string {
  if (report.hotKeys.length === 0) return "There were no requests in the last few seconds.";
  return formatTable({
    head: ["HOT KEY", "BUCKET", "READS/S", "WRITES/S", "RECEIVED BY"],
    right: ["READS/S", "WRITES/S"],
    rows: report.hotKeys.map(({ key, bucket, readsPerSecond, writesPerSecond, nodes }) => {
      return [
        key,
        bucket,
        formatRate(readsPerSecond),
        formatRate(writesPerSecond),
        nodes.map(nodeName).join(" "),
      ];
    }),
  });
}

function largeKeys(report: TopReport): string {
  const { surveyedShare, surveyAgeMs } = report;
  const table = formatTable({
    head: ["LARGE KEY", "BUCKET", "SIZE", "STORED ON"],
    right: ["SIZE"],
    rows: report.largeKeys.map(({ key, bucket, bytes, nodes }) => {
      return [key, bucket, formatBytes(bytes), nodes.map(nodeName).join(" ")];
    }),
  });
  if (surveyedShare < 1) {
    const percent = Math.floor(surveyedShare * 100);
    return `${table}\nThe nodes have read ${percent} % of their keys so far.`;
  }
  if (surveyAgeMs < 1_000) return report.largeKeys.length === 0 ? "There are no keys." : table;
  return `${table}\nThe sizes are up to ${formatDuration(surveyAgeMs)} old.`;
}

function slowRequests(report: TopReport): string {
  if (report.slowRequests.length === 0) return "There were no slow requests.";
  return formatTable({
    head: ["SLOW REQUEST", "BUCKET", "AGE", "TOOK", "OUTCOME", "CLIENT", "TIME SPENT"],
    right: ["AGE", "TOOK"],
    rows: report.slowRequests.map((request) => [
      `${request.client.command?.toUpperCase() ?? request.operation} ${request.key}` +
        formatExtent(request.scopes, request.reruns),
      request.bucket,
      formatDuration(Math.max(0, Date.now() - request.time)),
      `${Math.round(request.elapsedMs)} ms`,
      request.outcome,
      formatClient(request.client),
      formatTimeSpent(request.spent.slice(0, 2)),
    ]),
  });
}

function formatRate(rate: number): string {
  return String(rate < 10 ? rate : Math.round(rate));
}
