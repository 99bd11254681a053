/**
 * Measures the lookup accuracy and cost of the Kademlia overlay in virtual time. The results do not
 * depend on the machine.
 *
 *     node dist/bench/kademlia.js                  all experiments (several minutes)
 *     node dist/bench/kademlia.js sizes            100 to 10,000 nodes, with and without churn
 *     node dist/bench/kademlia.js join             cost of joining
 *     node dist/bench/kademlia.js open             writes still found hours later
 *     node dist/bench/kademlia.js liars            disjoint paths under an eclipse attack
 *     node dist/bench/kademlia.js one 10000 60     one run: node count and seconds
 */
import type { OverlayExperiment } from "../test/support/overlay-experiments.ts";
import {
  measureJoin,
  measureEclipseAttack,
  measureOverlay,
  measureSurvival,
} from "../test/support/overlay-experiments.ts";

const HOUR_MS = 3_600_000;
const SIZES: readonly (readonly [count: number, seconds: number])[] = [
  [100, 600],
  [1_000, 600],
  [10_000, 200],
];
const CHURN: readonly (readonly [name: string, sessionMs: number, lossRate: number])[] = [
  ["none", Number.POSITIVE_INFINITY, 0],
  ["1 h", HOUR_MS, 0.01],
  ["10 min", HOUR_MS / 6, 0.01],
];
const REPUBLISHING: readonly (readonly [n: number, interval: string, intervalMs: number])[] = [
  [3, "1 h", HOUR_MS],
  [5, "1 h", HOUR_MS],
  [8, "1 h", HOUR_MS],
  [3, "10 min", HOUR_MS / 6],
];
const LIARS = [0.1, 0.2, 0.4];
const PATHS = [1, 4, 8];

const [only, count, seconds] = process.argv.slice(2);
if (only === undefined || only === "sizes") sizes();
if (only === undefined || only === "join") join();
if (only === undefined || only === "open") open();
if (only === undefined || only === "liars") liars();
if (only === "one") {
  header();
  row("1 h", { ...caseOf(Number(count), Number(seconds)), sessionMs: HOUR_MS, lossRate: 0.01 });
}

function caseOf(nodes: number, forSeconds: number): OverlayExperiment {
  const lookupsPerSecond = 2_000 / forSeconds;
  return {
    seed: 1,
    count: nodes,
    seconds: forSeconds,
    lookupsPerSecond,
    lossRate: 0,
    sessionMs: Number.POSITIVE_INFINITY,
  };
}

function header(): void {
  console.log(
    "| nodes | sessions | closest found | 3 closest | hops | max | queries | median | " +
      "99 % | messages/s | bytes/s | contacts |",
  );
  console.log(`|${"---|".repeat(12)}`);
}

function sizes(): void {
  header();
  for (const [nodes, forSeconds] of SIZES) {
    for (const [name, sessionMs, lossRate] of CHURN) {
      row(name, { ...caseOf(nodes, forSeconds), sessionMs, lossRate });
    }
  }
}

function row(sessions: string, one: OverlayExperiment): void {
  const figures = measureOverlay(one);
  const cells = [
    one.count,
    sessions,
    percent(figures.foundClosest),
    percent(figures.foundReplicas),
    figures.hopsMean.toFixed(1),
    figures.hopsMax,
    figures.queriesMean.toFixed(1),
    `${Math.round(figures.medianMs)} ms`,
    `${Math.round(figures.p99Ms)} ms`,
    figures.messagesPerSecond.toFixed(2),
    Math.round(figures.bytesPerSecond),
    Math.round(figures.contactsMean),
  ];
  console.log(`| ${cells.join(" | ")} |`);
}

function join(): void {
  console.log("| nodes | messages | bytes | known after |\n|---|---|---|---|");
  for (const nodes of [100, 1_000, 10_000]) {
    const { messages, bytes, knownAfterMs } = measureJoin(1, nodes);
    console.log(`| ${nodes} | ${messages} | ${bytes} | ${Math.round(knownAfterMs)} ms |`);
  }
}

function open(): void {
  console.log("| N | W, R | republished | sessions | written | found | stored on any node |");
  console.log(`|${"---|".repeat(7)}`);
  for (const [replicas, interval, republishIntervalMs] of REPUBLISHING) {
    for (const [sessions, sessionMs] of [
      ["6 h", 6 * HOUR_MS],
      ["1 h", HOUR_MS],
    ] as const) {
      const one = { seed: 1, count: 100, hours: 3, replicas, republishIntervalMs, sessionMs };
      const { acked, found, stored } = measureSurvival(one);
      const quorum = Math.floor(replicas / 2) + 1;
      const cells = [replicas, quorum, interval, sessions, acked, found, stored];
      console.log(`| ${cells.join(" | ")} |`);
    }
  }
}

function liars(): void {
  console.log(`| liars | ${PATHS.map((paths) => `${paths} paths`).join(" | ")} |`);
  console.log(`|${"---|".repeat(PATHS.length + 1)}`);
  for (const share of LIARS) {
    const cells = PATHS.map((paths) => percent(measureEclipseAttack(1, 1_000, share, paths)));
    console.log(`| ${percent(share)} | ${cells.join(" | ")} |`);
  }
}

function percent(share: number): string {
  return `${(share * 100).toFixed(share === 1 ? 0 : 1)} %`;
}
