/** Charts of the load that the nodes have recorded, with a choice of the time span. */
import { useMemo, useState } from "preact/hooks";
import type { HistorySpan, HistoryView, Load } from "#src/core/node/reports/history.ts";
import { useCluster } from "../api/session.ts";
import { type Polled, usePoll } from "../api/use-poll.ts";
import { pathOf } from "../route.ts";
import { Button } from "./button.tsx";
import { Card } from "./card.tsx";
import { Chart } from "./chart.tsx";
import { formatBytes, formatDuration, formatPercent, formatShort } from "./format.ts";
import { Members } from "./member.tsx";
import { ErrorState } from "./states.tsx";

interface History extends Polled<HistoryView> {
  readonly span: HistorySpan;
  readonly setSpan: (span: HistorySpan) => void;
}

interface ChartSpec {
  readonly title: string;
  readonly format: (value: number) => string;
  readonly steps?: number[];
  readonly lines: readonly (readonly [label: string, field: keyof Load, color: string])[];
}

const INTERVAL_MS = 2_000;
const SPANS: Readonly<Record<HistorySpan, string>> = {
  "5m": "5 minutes",
  "1h": "1 hour",
  "24h": "24 hours",
};

const BINARY_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);
const WHOLE_STEPS = Array.from({ length: 12 }, (_, power) => 10 ** power).flatMap((unit) => [
  unit,
  2 * unit,
  5 * unit,
]);

const perSecond = (rate: number) => `${formatShort(rate)}/s`;

export const TRAFFIC_CHARTS: readonly ChartSpec[] = [
  {
    title: "Throughput",
    format: perSecond,
    lines: [
      ["Reads", "readsPerSecond", "--node-1"],
      ["Writes", "writesPerSecond", "--node-2"],
    ],
  },
  {
    title: "Latency",
    format: formatDuration,
    steps: [0.05, 0.1, 0.2, 0.5, ...WHOLE_STEPS],
    lines: [
      ["p50", "p50Ms", "--node-2"],
      ["p95", "p95Ms", "--node-1"],
      ["p99", "p99Ms", "--node-3"],
    ],
  },
  {
    title: "Errors",
    format: perSecond,
    lines: [["Failed requests", "failedPerSecond", "--danger"]],
  },
];

export const RESOURCE_CHARTS: readonly ChartSpec[] = [
  { title: "CPU", format: formatPercent, lines: [["Of one core", "cpuShare", "--node-1"]] },
  {
    title: "Memory and data",
    format: formatBytes,
    steps: BINARY_STEPS,
    lines: [
      ["Resident memory", "residentBytes", "--node-1"],
      ["Stored data", "bytes", "--node-2"],
    ],
  },
  {
    title: "Hints",
    format: formatShort,
    steps: WHOLE_STEPS,
    lines: [["For other nodes", "hints", "--node-3"]],
  },
];

/** Polls the history of one node, or of all together. */
export function useHistory(node?: string): History {
  const [span, setSpan] = useState<HistorySpan>("5m");
  const path = pathOf("v1/history", { span, node });
  return { ...usePoll<HistoryView>(path, INTERVAL_MS), span, setSpan };
}

interface HistoryChartsProps {
  readonly history: History;
  readonly charts: readonly ChartSpec[];
}

export function HistoryCharts({ history, charts }: HistoryChartsProps) {
  const { data, error, span, setSpan } = history;
  const cluster = useCluster();
  const { samples = [], unreachable = [] } = data ?? {};
  const times = useMemo(() => samples.map(({ time }) => time), [data]);
  return (
    <>
      <div class="row history-header">
        <p class="muted">
          {unreachable.length === 0 ? (
            "A node keeps its history until it restarts."
          ) : (
            <>
              The charts lack the present and past load of <Members ids={unreachable} />
            </>
          )}
        </p>
        <div class="row" role="group" aria-label="Time span">
          {Object.entries(SPANS).map(([each, label]) => (
            <Button
              key={each}
              isSmall
              aria-pressed={each === span}
              onClick={() => setSpan(each as HistorySpan)}
            >
              {label}
            </Button>
          ))}
        </div>
      </div>
      {cluster.error === undefined && <ErrorState error={error} />}
      <div class="columns">
        {charts.map(({ title, format, steps, lines }) => (
          <Card key={title} title={title}>
            <Chart
              times={times}
              format={format}
              steps={steps}
              series={lines.map(([label, field, color]) => {
                return { label, color, values: samples.map((sample) => sample[field]) };
              })}
            />
          </Card>
        ))}
      </div>
    </>
  );
}
