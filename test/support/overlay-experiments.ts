/**
 * Measures the cost and lookup success of large overlays under churn. The experiments run in
 * virtual time, so the results do not depend on the machine.
 */
import type { Instant } from "#src/core/base/instant.ts";
import type { Random } from "#src/core/base/random.ts";
import { compareDistance } from "#src/core/kademlia/distance.ts";
import { kademliaMessageBytes } from "#src/core/kademlia/messages.ts";
import { type OverlayId, randomOverlayId } from "#src/core/kademlia/overlay-id.ts";
import type { Overlay } from "#src/core/kademlia/overlay.ts";
import {
  OverlayCluster,
  type OverlayProcess,
} from "#src/sim/subsystems/kademlia/overlay-cluster.ts";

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
  /** The fraction of lookups that found the closest node. */
  readonly foundClosest: number;
  /** The fraction that found all three closest nodes, which are the replicas in open mode. */
  readonly foundReplicas: number;
  readonly hopsMean: number;
  readonly hopsMax: number;
  readonly queriesMean: number;
  readonly medianMs: number;
  readonly p99Ms: number;
  /** Per node, including lookups. */
  readonly messagesPerSecond: number;
  readonly bytesPerSecond: number;
  readonly contactsMean: number;
  readonly events: number;
}

/** A node that joined more recently than this may not be known yet. */
const JOINED_MS = 10_000;
const REPLICAS = 3;
const SURVIVAL_KEYS = 500;
const ATTACK_LOOKUPS = 100;
const ATTACK_LOOKUP_MS = 1_000;
const COLD_JOIN_MS = 20_000;
const COLD_SETTLE_MS = 60_000;

interface LookupStats {
  lookups: number;
  foundClosest: number;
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
    foundClosest: 0,
    foundReplicas: 0,
    hops: 0,
    hopsMax: 0,
    queries: 0,
    latenciesMs: [],
  };
  const before = { ...cluster.traffic };
  const untilMs = seconds * 1_000;
  for (let at = 0; at < untilMs; at += 1_000 / lookupsPerSecond) {
    cluster.after(at, () => lookupOnce(cluster, random, stats));
  }
  cluster.runFor(untilMs);
  const nodeSeconds = count * seconds;
  const { messages, bytes } = cluster.traffic;
  cluster.runFor(cluster.config.lookupTimeoutMs);
  return {
    ...metricsOf(stats),
    messagesPerSecond: (messages - before.messages) / nodeSeconds,
    bytesPerSecond: (bytes - before.bytes) / nodeSeconds,
    contactsMean: contactsMean(cluster),
    events: cluster.events,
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
  cluster.request(
    client,
    (overlay, now, request) => overlay.lookup(now, request, target, { resultCount: REPLICAS }),
    (outcome) => {
      if (outcome.kind !== "located") return;
      const found = new Set(outcome.closest.map(({ node }) => node));
      const isMissed = ({ contact, upSince }: OverlayProcess): boolean =>
        !found.has(contact.node) && upSince <= startedAt - JOINED_MS;
      const expected = cluster
        .closest(target, REPLICAS + 1)
        .filter((process) => process !== client)
        .slice(0, REPLICAS);
      stats.lookups++;
      if (!isMissed(expected[0]!)) stats.foundClosest++;
      if (!expected.some(isMissed)) stats.foundReplicas++;
      stats.queries += outcome.queries;
      stats.hops += outcome.hops;
      stats.hopsMax = Math.max(stats.hopsMax, outcome.hops);
      stats.latenciesMs.push(cluster.now - startedAt);
    },
  );
}

type LookupMetrics = Omit<
  OverlayMetrics,
  "messagesPerSecond" | "bytesPerSecond" | "contactsMean" | "events"
>;

function metricsOf(stats: LookupStats): LookupMetrics {
  const { lookups, foundClosest, foundReplicas, hops, hopsMax, latenciesMs } = stats;
  const sorted = latenciesMs.toSorted((left, right) => left - right);
  const at = (share: number): number => sorted[Math.floor(share * (sorted.length - 1))] ?? 0;
  return {
    lookups,
    foundClosest: foundClosest / lookups,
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

/**
 * Returns the fraction of lookups that find an honest target when a share of the nodes collude by
 * returning only each other as contacts.
 */
export function measureEclipseAttack(
  seed: number,
  count: number,
  share: number,
  paths: number,
): number {
  const attackerCount = Math.floor(count * share);
  const cluster = new OverlayCluster({
    seed,
    count,
    // Small buckets make a small overlay need as many hops as a large one.
    config: { bucketSize: 8 },
    intercept: (from, message) => {
      const { body } = message;
      if (from.index >= attackerCount || body.kind !== "nodes") return message;
      // The attackers know the target and return the attackers closest to it.
      const contacts = attackers
        .toSorted((left, right) => compareDistance(victim.id, left.id, right.id))
        .slice(0, body.contacts.length);
      return { ...message, body: { ...body, contacts } };
    },
  });
  cluster.startWarm();
  const attackers = cluster.processes.slice(0, attackerCount).map(({ contact }) => contact);
  const random = cluster.random.fork("liars");
  const honestNodes = cluster.processes.slice(attackerCount);
  let victim = honestNodes[0]!.contact;
  let found = 0;
  for (let i = 0; i < ATTACK_LOOKUPS; i++) {
    victim = random.pick(honestNodes).contact;
    const { id, node } = victim;
    const client = random.pick(honestNodes);
    if (client.contact === victim) continue;
    const lookup = (overlay: Overlay, now: Instant, request: number): void =>
      overlay.lookup(now, request, id, { resultCount: REPLICAS, paths });
    cluster.request(client, lookup, (outcome) => {
      if (outcome.kind === "located" && outcome.closest[0]?.node === node) found++;
    });
    // Lookups run one at a time, because the attackers track a single target.
    cluster.runFor(ATTACK_LOOKUP_MS);
  }
  return found / ATTACK_LOOKUPS;
}

export interface SurvivalResult {
  /** Writes acknowledged by W nodes. */
  readonly acked: number;
  /** Acknowledged writes found by a final read with R = W. */
  readonly found: number;
  /** Acknowledged writes still stored on any node at the end. */
  readonly stored: number;
}

/**
 * Measures durability in open mode: writes values once, crashes and replaces nodes for hours, and
 * then reads the values. There are no reads in between, because they would repair the replicas.
 */
export function measureSurvival(params: {
  readonly seed: number;
  readonly count: number;
  readonly hours: number;
  readonly replicas: number;
  readonly republishIntervalMs: number;
  readonly sessionMs: number;
}): SurvivalResult {
  const { seed, count, hours, replicas, republishIntervalMs, sessionMs } = params;
  const config = { replicas, republishIntervalMs };
  const cluster = new OverlayCluster({ seed, count, config });
  cluster.startWarm();
  const random = cluster.random.fork("survival");
  const needed = Math.floor(replicas / 2) + 1;
  const acked: OverlayId[] = [];
  const value = Uint8Array.of(1);
  for (let i = 0; i < SURVIVAL_KEYS; i++) {
    const keyId = randomOverlayId(random);
    const storeParams = { keyId, needed, wallMs: 0, value, context: undefined };
    const store = (overlay: Overlay, now: Instant, request: number): void =>
      overlay.store(now, request, storeParams);
    cluster.request(random.pick(cluster.processes), store, ({ kind }) => {
      if (kind === "stored") acked.push(keyId);
    });
  }
  cluster.runFor(cluster.config.lookupTimeoutMs);
  for (const process of cluster.processes) scheduleChurn(cluster, process, random, sessionMs);
  cluster.runFor(hours * 3_600_000);
  const isStored = (keyId: OverlayId): boolean =>
    cluster.processes.some(({ overlay }) => overlay.records.get(cluster.now, keyId) !== undefined);
  const stored = acked.filter(isStored).length;
  let found = 0;
  for (const keyId of acked) {
    const find = (overlay: Overlay, now: Instant, request: number): void =>
      overlay.find(now, request, { keyId, needed, wallMs: 0 });
    cluster.request(random.pick(cluster.processes), find, ({ kind }) => {
      if (kind === "found") found++;
    });
  }
  cluster.runFor(cluster.config.lookupTimeoutMs);
  return { acked: acked.length, found, stored };
}

export interface JoinCost {
  readonly messages: number;
  readonly bytes: number;
  /** The time until all of its closest nodes knew the new node. */
  readonly knownAfterMs: number;
}

/** Measures one node joining a large idle overlay through three seeds. */
export function measureJoin(seed: number, count: number): JoinCost {
  const cluster = new OverlayCluster({ seed, count });
  cluster.startWarm();
  const newcomer = cluster.processes[0]!;
  cluster.crash(newcomer);
  // Count only the new node's messages and the responses to them.
  let messages = 0;
  let bytes = 0;
  const newcomerRpcIds = new Set<number>();
  cluster.onMessage = (by, message) => {
    if (by === newcomer) newcomerRpcIds.add(message.id);
    else if (!newcomerRpcIds.has(message.id)) return;
    messages++;
    bytes += kademliaMessageBytes(message);
  };
  cluster.join(newcomer);
  const startedAt = cluster.now;
  const { id } = newcomer.contact;
  const neighbors = cluster.closest(id, REPLICAS + 1).filter((process) => process !== newcomer);
  const isKnown = (): boolean =>
    neighbors.every(({ overlay }) => overlay.table.get(id) !== undefined);
  while (!isKnown() && cluster.now - startedAt < JOINED_MS) cluster.runFor(10);
  const knownAfterMs = cluster.now - startedAt;
  cluster.runFor(JOINED_MS);
  return { messages, bytes, knownAfterMs };
}
