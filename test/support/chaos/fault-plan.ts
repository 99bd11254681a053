/**
 * Derives the fault plan (kinds, targets, start times and durations) from the seed alone.
 *
 * The seed first selects a subset of the fault kinds, because a run with fewer kinds exercises each
 * more deeply, and then draws faults one by one. A node has at most one process fault and one disk
 * fault at a time. Two network faults may overlap. No node loses its disk, so a lost write is
 * always a bug.
 *
 * A soak run has a plan of its own, `soakFaults`, with further kinds and one fault at a time.
 */
import { Random } from "#src/core/base/random.ts";

export const FAULT_KINDS = [
  "kill",
  "kill-all",
  "kill-starting",
  "stop",
  "pause",
  "stutter",
  "isolate",
  "split",
  "bridge",
  "ring",
  "deaf",
  "mute",
  "client-cut",
  "loss",
  "slow-link",
  "late-link",
  "full-disk",
  "slow-disk",
] as const;
type ChaosKind = (typeof FAULT_KINDS)[number];

/** These need a spare node or a loop device, or would invalidate the checks of a chaos run. */
const SOAK_ONLY_KINDS = [
  "clock-jump",
  "wipe",
  "replace",
  "replace-dead",
  "replace-in-steps",
  "power-cut",
  "power-cut-most",
] as const;
export type FaultKind = ChaosKind | (typeof SOAK_ONLY_KINDS)[number];

/** A soak run never restarts its first node, and has only one client. */
export const SOAK_KINDS: readonly FaultKind[] = [
  ...FAULT_KINDS.filter((kind) => kind !== "kill-all" && kind !== "client-cut"),
  ...SOAK_ONLY_KINDS,
];
export const CLOCK_JUMP_MS_MAX = 30_000;

export interface Fault<Kind extends FaultKind = FaultKind> {
  readonly number: number;
  readonly kind: Kind;
  readonly atMs: number;
  readonly forMs: number;
  /** A permutation of all members. The first is the target; partitions also use the order. */
  readonly nodes: readonly number[];
  /** A percentage, rate or duration, depending on the kind; 0 if the kind has no parameter. */
  readonly amount: number;
}

interface Shape {
  readonly weight: number;
  readonly forMs: readonly [number, number];
  readonly amount?: readonly [number, number];
  readonly lane: "process" | "network" | "disk";
  /** How many nodes the fault affects. */
  readonly reach: "one" | "all";
}

const ONE = { lane: "process", reach: "one" } as const;
const NETWORK = { lane: "network", reach: "one" } as const;

const SHAPES: { readonly [Kind in ChaosKind]: Shape } = {
  kill: { ...ONE, weight: 4, forMs: [100, 4_000] },
  "kill-all": { ...ONE, weight: 1, forMs: [100, 800], reach: "all" },
  "kill-starting": { ...ONE, weight: 2, forMs: [300, 1_000], amount: [20, 400] },
  stop: { ...ONE, weight: 1, forMs: [100, 2_000] },
  pause: { ...ONE, weight: 3, forMs: [200, 5_000] },
  stutter: { ...ONE, weight: 2, forMs: [2_000, 5_000], amount: [30, 300] },
  isolate: { ...NETWORK, weight: 2, forMs: [500, 6_000] },
  split: { ...NETWORK, weight: 2, forMs: [500, 6_000] },
  bridge: { ...NETWORK, weight: 2, forMs: [500, 6_000] },
  ring: { ...NETWORK, weight: 1, forMs: [500, 6_000] },
  deaf: { ...NETWORK, weight: 2, forMs: [500, 6_000] },
  mute: { ...NETWORK, weight: 2, forMs: [500, 6_000] },
  "client-cut": { ...NETWORK, weight: 1, forMs: [500, 4_000] },
  loss: { ...NETWORK, weight: 2, forMs: [1_000, 6_000], amount: [2, 30] },
  "slow-link": { ...NETWORK, weight: 2, forMs: [1_000, 5_000], amount: [100, 2_000] },
  "late-link": { ...NETWORK, weight: 3, forMs: [1_000, 6_000], amount: [5, 150] },
  "full-disk": { weight: 2, forMs: [2_000, 8_000], lane: "disk", reach: "one" },
  "slow-disk": { weight: 2, forMs: [1_000, 5_000], amount: [10, 800], lane: "disk", reach: "one" },
};

const KINDS_SHARE = 0.7;
const GAP_MS_MEAN = 1_600;
const NETWORK_AT_ONCE = 2;
const TRIES_MAX = 20;
const SOAK_FAULT_MS_MAX = 20_000;
const RESTARTING = /^(kill|stop|wipe|replace|power-cut)/;

/** Unsupported kinds are filtered out after all draws, so the other faults stay the same. */
export function planOf(
  seed: number,
  nodes: number,
  durationMs: number,
  isSupported: (kind: FaultKind) => boolean,
): readonly Fault<ChaosKind>[] {
  const random = new Random(seed).fork("faults");
  const kinds = drawKinds(random);
  const plan: Fault<ChaosKind>[] = [];
  let atMs = 0;
  for (;;) {
    atMs += Math.round(random.exponential(GAP_MS_MEAN));
    if (atMs >= durationMs) return plan.filter(({ kind }) => isSupported(kind));
    for (let tries = 0; tries < TRIES_MAX; tries++) {
      const fault = drawFault(random, kinds, plan.length, atMs, nodes);
      if (atMs + fault.forMs > durationMs || !canOverlap(plan, fault)) continue;
      plan.push(fault);
      break;
    }
  }
}

/**
 * Yields the endless plan of a soak run: one fault per interval, in rounds that have each kind
 * once. Host `members` is the first spare node. No fault restarts host 0, so that a leak has the
 * whole run to show.
 */
export function* soakFaults(
  seed: number,
  members: number,
  intervalMs: number,
  kinds: readonly FaultKind[],
): Generator<Fault, never> {
  const random = new Random(seed).fork("soak faults");
  const hosts = Array.from({ length: members }, (_, host) => host);
  const forMsMax = Math.min(SOAK_FAULT_MS_MAX, Math.round(intervalMs / 3));
  let spare = members;
  for (let number = 0; ;) {
    const round = [...kinds];
    random.shuffle(round);
    for (const kind of round) {
      random.shuffle(hosts);
      const others = hosts.filter((host) => host !== 0);
      const nodes = RESTARTING.test(kind) ? [...others, 0] : [...hosts];
      // A node notices a full disk only when it has used up its preallocated space.
      const forMsMin = kind === "full-disk" ? forMsMax : Math.round(forMsMax / 4);
      const forMs = random.between(forMsMin, forMsMax);
      const amount = random.between(...amountsOf(kind));
      yield { number, kind, atMs: (number + 0.5) * intervalMs, forMs, nodes, amount };
      number++;
      if (kind.startsWith("replace")) {
        hosts[hosts.indexOf(nodes[0]!)] = spare;
        spare = nodes[0]!;
      }
    }
  }
}

function amountsOf(kind: FaultKind): readonly [number, number] {
  if (kind === "clock-jump") return [-CLOCK_JUMP_MS_MAX, CLOCK_JUMP_MS_MAX];
  const shapes: Partial<Record<FaultKind, Shape>> = SHAPES;
  return shapes[kind]?.amount ?? [0, 0];
}

function drawKinds(random: Random): readonly ChaosKind[] {
  const kinds = FAULT_KINDS.filter(() => random.chance(KINDS_SHARE));
  return kinds.length < 3 ? FAULT_KINDS : kinds;
}

function drawFault(
  random: Random,
  kinds: readonly ChaosKind[],
  number: number,
  atMs: number,
  nodes: number,
): Fault<ChaosKind> {
  const kind = random.pick(kinds.flatMap((each) => repeated(each, SHAPES[each].weight)));
  const { forMs, amount = [0, 0] } = SHAPES[kind];
  const order = Array.from({ length: nodes }, (_, node) => node);
  random.shuffle(order);
  return {
    number,
    kind,
    atMs,
    forMs: random.between(...forMs),
    nodes: order,
    amount: random.between(...amount),
  };
}

/** A fault conflicts only with active faults in the same lane. */
function canOverlap(plan: readonly Fault<ChaosKind>[], fault: Fault<ChaosKind>): boolean {
  const { lane, reach } = SHAPES[fault.kind];
  const open = plan.filter(({ kind, atMs, forMs }) => {
    return SHAPES[kind].lane === lane && atMs + forMs + RECOVERY_MS > fault.atMs;
  });
  if (lane === "network") return open.length < NETWORK_AT_ONCE;
  if (reach === "all") return open.length === 0;
  return open.every(({ kind, nodes }) => {
    return SHAPES[kind].reach === "one" && nodes[0] !== fault.nodes[0];
  });
}

/** Recovery time after a fault, during which it still counts as active. */
const RECOVERY_MS = 700;

function repeated<T>(item: T, times: number): readonly T[] {
  return Array.from({ length: times }, () => item);
}
