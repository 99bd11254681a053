/**
 * What an overlay of many nodes costs and finds while they come and go. All in virtual time:
 * nothing here depends on the machine.
 */
import type { Instant } from "../../../core/base/instant.ts";
import type { Random } from "../../../core/base/random.ts";
import { compareDistance } from "../../../core/kademlia/distance.ts";
import { kademliaMessageBytes } from "../../../core/kademlia/messages.ts";
import { type OverlayId, randomOverlayId } from "../../../core/kademlia/overlay-id.ts";
import type { Overlay } from "../../../core/kademlia/overlay.ts";
import { OverlayCluster } from "./overlay-cluster.ts";
import type { OverlayProcess } from "./overlay-process.ts";

export interface OverlayCase {
  readonly seed: number;
  readonly count: number;
  readonly seconds: number;
  /** Of all nodes together. */
  readonly lookUpsPerSecond: number;
  readonly lossRate: number;
  /** How long a node is up in the mean; Infinity for ever. A new one takes its place at once. */
  readonly sessionMs: number;
  /** Everybody joins by seeds, instead of beginning with full tables. */
  readonly isCold?: boolean;
}

export interface OverlayFigures {
  readonly lookUps: number;
  /** Found the closest node there was. */
  readonly foundClosest: number;
  /** Found all of the three closest, which are the owners in the open mode. */
  readonly foundOwners: number;
  readonly hopsMean: number;
  readonly hopsMax: number;
  readonly asksMean: number;
  readonly medianMs: number;
  readonly p99Ms: number;
  /** Of each node, look-ups included. */
  readonly messagesPerSecond: number;
  readonly bytesPerSecond: number;
  readonly contactsMean: number;
  readonly events: number;
}

/** Whoever came later may not be known yet. */
const JOINED_MS = 10_000;
const OWNERS = 3;
const SURVIVAL_KEYS = 500;
const LIED_LOOK_UPS = 100;
const LIED_MS = 1_000;
const COLD_JOIN_MS = 20_000;
const COLD_SETTLE_MS = 60_000;

interface Tally {
  lookUps: number;
  foundClosest: number;
  foundOwners: number;
  hops: number;
  hopsMax: number;
  asks: number;
  readonly tookMs: number[];
}

export function measureOverlay(one: OverlayCase): OverlayFigures {
  const { seed, count, seconds, lookUpsPerSecond, lossRate, sessionMs } = one;
  const cluster = new OverlayCluster({ seed, count, network: { lossRate } });
  const random = cluster.random.fork("experiment");
  if (one.isCold === true) startCold(cluster, random);
  else cluster.startWarm();
  if (sessionMs !== Number.POSITIVE_INFINITY) {
    for (const process of cluster.processes) live(cluster, process, random, sessionMs);
  }
  const tally = {
    lookUps: 0,
    foundClosest: 0,
    foundOwners: 0,
    hops: 0,
    hopsMax: 0,
    asks: 0,
    tookMs: [],
  };
  const before = { ...cluster.traffic };
  const untilMs = seconds * 1_000;
  for (let at = 0; at < untilMs; at += 1_000 / lookUpsPerSecond) {
    cluster.at(at, () => lookUpOnce(cluster, random, tally));
  }
  cluster.runFor(untilMs);
  const nodeSeconds = count * seconds;
  const { messages, bytes } = cluster.traffic;
  cluster.runFor(cluster.config.lookUpTimeoutMs);
  return {
    ...figuresOf(tally),
    messagesPerSecond: (messages - before.messages) / nodeSeconds,
    bytesPerSecond: (bytes - before.bytes) / nodeSeconds,
    contactsMean: contactsMean(cluster),
    events: cluster.events,
  };
}

function startCold(cluster: OverlayCluster, random: Random): void {
  for (const process of cluster.processes) {
    cluster.at(random.fraction() * COLD_JOIN_MS, () => cluster.join(process));
  }
  cluster.runFor(COLD_SETTLE_MS);
}

function live(
  cluster: OverlayCluster,
  process: OverlayProcess,
  random: Random,
  sessionMs: number,
): void {
  cluster.at(random.exponential(sessionMs), () => {
    cluster.crash(process);
    cluster.join(process);
    live(cluster, process, random, sessionMs);
  });
}

function lookUpOnce(cluster: OverlayCluster, random: Random, tally: Tally): void {
  const target = randomOverlayId(random);
  const startedAt: Instant = cluster.now;
  const asker = random.pick(cluster.processes);
  // Not yet a part of it: that it finds nothing is no failure of the others.
  if (cluster.now - asker.upSince < JOINED_MS && asker.life > 1) return;
  cluster.request(
    asker,
    (overlay, now, request) => overlay.lookUp(now, request, target, { wanted: OWNERS }),
    (outcome) => {
      if (outcome.kind !== "located") return;
      const found = new Set(outcome.closest.map(({ node }) => node));
      const isMissed = ({ contact, upSince }: OverlayProcess): boolean =>
        !found.has(contact.node) && upSince <= startedAt - JOINED_MS;
      const truth = cluster
        .closest(target, OWNERS + 1)
        .filter((process) => process !== asker)
        .slice(0, OWNERS);
      tally.lookUps++;
      if (!isMissed(truth[0]!)) tally.foundClosest++;
      if (!truth.some(isMissed)) tally.foundOwners++;
      tally.asks += outcome.asked;
      tally.hops += outcome.hops;
      tally.hopsMax = Math.max(tally.hopsMax, outcome.hops);
      tally.tookMs.push(cluster.now - startedAt);
    },
  );
}

type LookUpFigures = Omit<
  OverlayFigures,
  "messagesPerSecond" | "bytesPerSecond" | "contactsMean" | "events"
>;

function figuresOf(tally: Tally): LookUpFigures {
  const { lookUps, foundClosest, foundOwners, hops, hopsMax, tookMs } = tally;
  const sorted = tookMs.toSorted((left, right) => left - right);
  const at = (share: number): number => sorted[Math.floor(share * (sorted.length - 1))] ?? 0;
  return {
    lookUps,
    foundClosest: foundClosest / lookUps,
    foundOwners: foundOwners / lookUps,
    asksMean: tally.asks / lookUps,
    hopsMean: hops / lookUps,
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
 * How many look-ups find the closest honest node, when some nodes conspire: they answer, and name
 * nobody but each other.
 */
export function measureLiars(seed: number, count: number, share: number, paths: number): number {
  const liars = Math.floor(count * share);
  const cluster = new OverlayCluster({
    seed,
    count,
    // So that a small overlay needs as many steps as a large one.
    config: { bucketSize: 8 },
    mangle: (from, message) => {
      const { body } = message;
      if (from.index >= liars || body.kind !== "nodes") return message;
      // They know where the question leads, and who of them is nearest to that.
      const contacts = conspiracy
        .toSorted((left, right) => compareDistance(goal.id, left.id, right.id))
        .slice(0, body.contacts.length);
      return { ...message, body: { ...body, contacts } };
    },
  });
  cluster.startWarm();
  const conspiracy = cluster.processes.slice(0, liars).map(({ contact }) => contact);
  const random = cluster.random.fork("liars");
  const askers = cluster.processes.slice(liars);
  let goal = askers[0]!.contact;
  let found = 0;
  for (let i = 0; i < LIED_LOOK_UPS; i++) {
    goal = random.pick(askers).contact;
    const { id, node } = goal;
    const asker = random.pick(askers);
    if (asker.contact === goal) continue;
    const lookUp = (overlay: Overlay, now: Instant, request: number): void =>
      overlay.lookUp(now, request, id, { wanted: OWNERS, paths });
    cluster.request(asker, lookUp, (outcome) => {
      if (outcome.kind === "located" && outcome.closest[0]?.node === node) found++;
    });
    // One after the other: the liars know of one goal.
    cluster.runFor(LIED_MS);
  }
  return found / LIED_LOOK_UPS;
}

export interface Survival {
  /** Writes that W nodes said they held. */
  readonly acked: number;
  /** Of these, found again by a read of R = W at the end. */
  readonly found: number;
  /** Of these, held by somebody at the end, wherever he stands. */
  readonly held: number;
}

/**
 * The open mode over hours: values are written once, nodes come and go without a word, and then
 * somebody asks for them. Nobody reads them in between, which would mend what it finds.
 */
export function measureSurvival(one: {
  readonly seed: number;
  readonly count: number;
  readonly hours: number;
  readonly ownersCount: number;
  readonly republishIntervalMs: number;
  readonly sessionMs: number;
}): Survival {
  const { seed, count, hours, ownersCount, republishIntervalMs, sessionMs } = one;
  const config = { ownersCount, republishIntervalMs };
  const cluster = new OverlayCluster({ seed, count, config });
  cluster.startWarm();
  const random = cluster.random.fork("survival");
  const needed = Math.floor(ownersCount / 2) + 1;
  const acked: OverlayId[] = [];
  const value = Uint8Array.of(1);
  for (let i = 0; i < SURVIVAL_KEYS; i++) {
    const place = randomOverlayId(random);
    const order = { place, needed, wallMs: 0, value, context: undefined };
    const store = (overlay: Overlay, now: Instant, request: number): void =>
      overlay.store(now, request, order);
    cluster.request(random.pick(cluster.processes), store, ({ kind }) => {
      if (kind === "stored") acked.push(place);
    });
  }
  cluster.runFor(cluster.config.lookUpTimeoutMs);
  for (const process of cluster.processes) live(cluster, process, random, sessionMs);
  cluster.runFor(hours * 3_600_000);
  const isHeld = (place: OverlayId): boolean =>
    cluster.processes.some(({ overlay }) => overlay.records.get(cluster.now, place) !== undefined);
  const held = acked.filter(isHeld).length;
  let found = 0;
  for (const place of acked) {
    const find = (overlay: Overlay, now: Instant, request: number): void =>
      overlay.find(now, request, { place, needed, wallMs: 0 });
    cluster.request(random.pick(cluster.processes), find, ({ kind }) => {
      if (kind === "found") found++;
    });
  }
  cluster.runFor(cluster.config.lookUpTimeoutMs);
  return { acked: acked.length, found, held };
}

export interface JoinCost {
  readonly messages: number;
  readonly bytes: number;
  /** Until all of the nodes closest to it knew it. */
  readonly knownAfterMs: number;
}

/** One node joins a large overlay by three seeds, while nothing else happens. */
export function measureJoin(seed: number, count: number): JoinCost {
  const cluster = new OverlayCluster({ seed, count });
  cluster.startWarm();
  const newcomer = cluster.processes[0]!;
  cluster.crash(newcomer);
  // Nothing but the newcomer and those who answer it.
  let messages = 0;
  let bytes = 0;
  const isOfNewcomer = new Set<number>();
  cluster.onMessage = (by, message) => {
    if (by === newcomer) isOfNewcomer.add(message.id);
    else if (!isOfNewcomer.has(message.id)) return;
    messages++;
    bytes += kademliaMessageBytes(message);
  };
  cluster.join(newcomer);
  const startedAt = cluster.now;
  const { id } = newcomer.contact;
  const neighbours = cluster.closest(id, OWNERS + 1).filter((process) => process !== newcomer);
  const isKnown = (): boolean =>
    neighbours.every(({ overlay }) => overlay.table.get(id) !== undefined);
  while (!isKnown() && cluster.now - startedAt < JOINED_MS) cluster.runFor(10);
  const knownAfterMs = cluster.now - startedAt;
  cluster.runFor(JOINED_MS);
  return { messages, bytes, knownAfterMs };
}
