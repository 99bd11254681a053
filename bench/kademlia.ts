/**
 * Measures the accuracy and the cost of Kademlia lookups in virtual time. The results do not depend
 * on the machine. Run it with `node dist/bench/kademlia.js`.
 */
import { measureOverlay } from "../test/support/scenarios/overlay-experiments.ts";

const SIZES = [100, 1_000];
const SECONDS = 100;
const LOOKUPS = 2_000;
const CHURN: readonly (readonly [lifetime: string, sessionMs: number, lossRate: number])[] = [
  ["no churn", Number.POSITIVE_INFINITY, 0],
  ["10 min", 600_000, 0.01],
];

console.log(
  "| Nodes | Lifetime | 3 closest found | Mean hops | Max hops | " +
    "Queries | Median | p99 | Contacts |",
);
console.log(`|${"---|".repeat(9)}`);
for (const count of SIZES) {
  for (const [lifetime, sessionMs, lossRate] of CHURN) {
    const rate = { seconds: SECONDS, lookupsPerSecond: LOOKUPS / SECONDS };
    const figures = measureOverlay({ seed: 1, count, ...rate, sessionMs, lossRate });
    const cells = [
      count,
      lifetime,
      `${(figures.foundReplicas * 100).toFixed(1)}%`,
      figures.hopsMean.toFixed(1),
      figures.hopsMax,
      figures.queriesMean.toFixed(1),
      `${Math.round(figures.medianMs)} ms`,
      `${Math.round(figures.p99Ms)} ms`,
      Math.round(figures.contactsMean),
    ];
    console.log(`| ${cells.join(" | ")} |`);
  }
}
