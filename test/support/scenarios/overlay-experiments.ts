/**
 * Measures the cost and lookup success of large overlays under churn. The experiments run in
 * virtual time, so the results do not depend on the machine.
 */
import type { Instant } from "#src/core/base/instant.ts";
import type { Random } from "#src/core/base/random.ts";
import { randomOverlayId } from "#src/core/kademlia/overlay-id.ts";
import { OverlayCluster, type OverlayProcess } from "#src/sim/subsystems/overlay-cluster.ts";

export interface OverlayExperiment {
  readonly seed: number;
  readonly count: number;
  readonly seconds: number;
  /** The total over all nodes. */
  readonly lookupsPerSecond: number;
  readonly lossRate: number;
  /** Mean node lifetime, or Infinity for no churn. A new node immediately replaces a dead one. */
  readonly sessionMs: number;
  /** Whether all nodes join through seeds instead of starting with full routing tables. */
  readonly isCold?: boolean;
}

export interface OverlayMetrics {
  readonly lookups: number;
  /** The fraction of lookups that found all three closest nodes. */
  readonly foundReplicas: number;
  readonly hopsMean: number;
  readonly hopsMax: number;
  readonly queriesMean: number;
  readonly medianMs: number;
  readonly p99Ms: number;
  readonly contactsMean: number;
}

/** A node that joined more recently than this may not be known yet. */
const JOINED_MS = 10_000;
const REPLICAS = 3;
const COLD_JOIN_MS = 20_000;
const COLD_SETTLE_MS = 60_000;

interface LookupStats {
  lookups: number;
  foundReplicas: number;
  hops: number;
  hopsMax: number;
  queries: number;
  readonly latenciesMs: number[];
}

export function measureOverlay(params: OverlayExperiment): OverlayMetrics {
  const { seed, count, seconds, lookupsPerSecond, lossRate, sessionMs } = params;
  const cluster = new OverlayCluster({ seed, count, network: { lossRate } });
  const random = cluster.random.fork("experiment");
  if (params.isCold === true) startCold(cluster, random);
  else cluster.startWarm();
  if (sessionMs !== Number.POSITIVE_INFINITY) {
    for (const process of cluster.processes) scheduleChurn(cluster, process, random, sessionMs);
  }
  const stats = {
    lookups: 0,
    foundReplicas: 0,
    hops: 0,
    hopsMax: 0,
    queries: 0,
    latenciesMs: [],
  };
  const untilMs = seconds * 1_000;
  for (let at = 0; at < untilMs; at += 1_000 / lookupsPerSecond) {
    cluster.after(at, () => lookupOnce(cluster, random, stats));
  }
  cluster.runFor(untilMs);
  cluster.runFor(cluster.config.lookupTimeoutMs);
  return {
    ...metricsOf(stats),
    contactsMean: contactsMean(cluster),
  };
}

function startCold(cluster: OverlayCluster, random: Random): void {
  for (const process of cluster.processes) {
    cluster.after(random.fraction() * COLD_JOIN_MS, () => cluster.join(process));
  }
  cluster.runFor(COLD_SETTLE_MS);
}

function scheduleChurn(
  cluster: OverlayCluster,
  process: OverlayProcess,
  random: Random,
  sessionMs: number,
): void {
  cluster.after(random.exponential(sessionMs), () => {
    cluster.crash(process);
    cluster.join(process);
    scheduleChurn(cluster, process, random, sessionMs);
  });
}

function lookupOnce(cluster: OverlayCluster, random: Random, stats: LookupStats): void {
  const target = randomOverlayId(random);
  const startedAt: Instant = cluster.now;
  const client = random.pick(cluster.processes);
  // Skip a node that is still joining: its failed lookups are not the overlay's fault.
  if (cluster.now - client.upSince < JOINED_MS && client.bootCount > 1) return;
  cluster.run(client, (overlay, now) => {
    overlay.lookup(now, { kind: "find-node", target }, REPLICAS, (_, outcome) => {
      const hops = outcome.queried.find(({ contact }) => contact === outcome.closest[0])?.hop ?? 0;
      const found = new Set(outcome.closest.map(({ node }) => node));
      const isMissed = ({ contact, upSince }: OverlayProcess): boolean =>
        !found.has(contact.node) && upSince <= startedAt - JOINED_MS;
      const expected = cluster
        .closest(target, REPLICAS + 1)
        .filter((process) => process !== client)
        .slice(0, REPLICAS);
      stats.lookups++;
      if (!expected.some(isMissed)) stats.foundReplicas++;
      stats.queries += outcome.queried.length;
      stats.hops += hops;
      stats.hopsMax = Math.max(stats.hopsMax, hops);
      stats.latenciesMs.push(cluster.now - startedAt);
    });
  });
}

function metricsOf(stats: LookupStats): Omit<OverlayMetrics, "contactsMean"> {
  const { lookups, foundReplicas, hops, hopsMax, latenciesMs } = stats;
  const sorted = latenciesMs.toSorted((left, right) => left - right);
  const at = (share: number): number => sorted[Math.floor(share * (sorted.length - 1))] ?? 0;
  return {
    lookups,
    foundReplicas: foundReplicas / lookups,
    queriesMean: stats.queries / lookups,
    hopsMean: hops / lookups,
    hopsMax,
    medianMs: at(0.5),
    p99Ms: at(0.99),
  };
}

function contactsMean(cluster: OverlayCluster): number {
  const up = cluster.processes.filter(({ isUp }) => isUp);
  return up.reduce((sum, { overlay }) => sum + overlay.table.size, 0) / up.length;
}
