/**
 * Draws the chart that the README shows. Each panel answers one question of a visitor, whether
 * Gramme wins or loses. The figures are read from the tables of the benchmarks page, which three
 * benchmarks write at different times, so the chart and the page always agree.
 */
import { readResults, WIDTH, writeImage } from "../report.ts";

/** A panel has a linear scale of its own, which starts at zero. */
interface Panel {
  readonly question: string;
  readonly measure: string;
  readonly bench: string;
  readonly column: string;
  readonly bars: readonly Bar[];
}

interface Bar {
  readonly label: string;
  /** The cells that identify the row of the table, by their column. */
  readonly row: Readonly<Record<string, string>>;
}

const GRAMME = store("Gramme", "Linearizable", "Gramme, sharded bucket");
const REDIS_PORT = store("Gramme's Redis port", "Durable", "Gramme, Redis port");
const REDIS = store("Redis", "Durable", "Redis, fsync always, WAIT 1");
const ETCD = store("etcd", "Linearizable", "etcd");

const PANELS: readonly Panel[] = [
  {
    question: "How long do writes stop if a node is killed?",
    measure: "The longest wait of a writer. Shorter is better.",
    bench: "failover",
    column: "Gap after `kill -9`",
    bars: [GRAMME, REDIS, ETCD],
  },
  {
    question: "How long do they stop if a node hangs?",
    measure: "The longest wait of a writer. Shorter is better.",
    bench: "failover",
    column: "Gap after a pause",
    bars: [GRAMME, REDIS, ETCD],
  },
  {
    question: "How fast does it write?",
    measure: "Synced puts per second. More is better.",
    bench: "stores",
    column: "Puts/s",
    bars: [GRAMME, REDIS_PORT, REDIS, ETCD],
  },
  {
    question: "How fast does it read?",
    measure: "Gets per second. More is better.",
    bench: "stores",
    column: "Gets/s",
    bars: [GRAMME, REDIS_PORT, REDIS, ETCD],
  },
  {
    question: "How much memory does it need?",
    measure: "All three nodes together. Less is better.",
    bench: "stores",
    column: "Memory",
    bars: [GRAMME, REDIS, ETCD],
  },
  {
    question: "How fast does it run jobs?",
    measure: "In memory, relative to BullMQ on Redis. More is better.",
    bench: "jobs",
    column: "÷ BullMQ on Redis",
    bars: [
      { label: "Gramme's own queue", row: { Queue: "Sharded queue" } },
      { label: "BullMQ on Gramme", row: { Queue: "BullMQ on Gramme" } },
      { label: "BullMQ on Redis", row: { Queue: "BullMQ on Redis" } },
    ],
  },
];
const NOTES = [
  "Three nodes of each store share one machine. Gramme has default settings and a named bucket.",
  "That bucket is linearizable, as etcd is. Gramme's Redis database is a group.",
  "Redis promises less: a put waits until one replica has received it, and a job waits for none.",
  "Redis and etcd suspect a silent node after 1 s. The default of Redis Sentinel is 30 s.",
];

const MARGIN = 20;
const PANEL_WIDTH = WIDTH / 2;
const LABEL_WIDTH = 136;
const BAR_WIDTH_MAX = 160;
const ROW = 23;
const MUTED = 'font-size="12" fill="#59636e"';

export function drawComparison(): void {
  const shapes: string[] = [];
  let y = 0;
  for (let at = 0; at < PANELS.length; at += 2) {
    const left = drawPanel(PANELS[at]!, MARGIN, y, shapes);
    const right = drawPanel(PANELS[at + 1]!, MARGIN + PANEL_WIDTH, y, shapes);
    y = Math.max(left, right) + 18;
    shapes.push(`<path d="M${MARGIN} ${y}H${WIDTH - MARGIN}" stroke="#d8dee4"/>`);
  }
  y += 6;
  for (const line of NOTES) {
    y += 17;
    shapes.push(`<text x="${MARGIN}" y="${y}" ${MUTED}>${line}</text>`);
  }
  writeImage("comparison", "Failover, speed and memory of Gramme, Redis and etcd", y + 16, shapes);
}

/** Adds the shapes of a panel below `top`, and returns the position of its last line. */
function drawPanel(panel: Panel, left: number, top: number, shapes: string[]): number {
  shapes.push(
    `<text x="${left}" y="${top + 30}" font-size="15" font-weight="bold">${panel.question}</text>`,
    `<text x="${left}" y="${top + 48}" ${MUTED}>${panel.measure}</text>`,
  );
  const rows = readResults(panel.bench);
  const cells = panel.bars.map(({ row }) => {
    const found = rows.find((one) => Object.entries(row).every(([at, cell]) => one[at] === cell));
    return found?.[panel.column];
  });
  const largest = Math.max(...cells.map(numberOf));
  let y = top + 51;
  for (const [at, { label }] of panel.bars.entries()) {
    y += ROW;
    const x = left + LABEL_WIDTH;
    const width = Math.ceil((BAR_WIDTH_MAX * numberOf(cells[at])) / largest) || 0;
    const color = label.includes("Gramme") ? "#2f6fdd" : "#a3abb5";
    shapes.push(
      `<text x="${left}" y="${y}">${label}</text>`,
      `<rect x="${x}" y="${y - 13}" width="${width}" height="17" fill="${color}"/>`,
      `<text x="${x + width + 6}" y="${y}">${cells[at] ?? "not measured"}</text>`,
    );
  }
  return y;
}

function store(label: string, title: string, name: string): Bar {
  return { label, row: { Case: title, Store: name } };
}

/** Parses cells such as "7,620", "82 ms" and "1.6 s". A time is returned in milliseconds. */
function numberOf(cell = "0"): number {
  return Number.parseFloat(cell.replaceAll(",", "")) * (cell.endsWith(" s") ? 1_000 : 1);
}
