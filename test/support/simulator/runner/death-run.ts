/**
 * The last phase of `npm run sim -- --deaths`, which is checker `replacement`. It starts on the
 * cluster that the faults have left, and no operator takes part in it.
 *
 * 1. A node dies with writes that only one other replica has, and with hints for the third.
 * 2. In some runs, that replica loses its disk. The cluster must wait until the node has returned.
 * 3. A standby or the remaining nodes must replace the node, while a client writes.
 * 4. Its keys are deleted, and their tombstones are collected. The node stays dead, or it returns
 *    and must join again. It may also return while it is still leaving.
 * 5. Another node dies for good, if enough remain.
 *
 * After each step, the cluster must become healthy, and every key must have its last value.
 *
 * Local quorums of two regions do not overlap, so a put can miss an earlier one of the other
 * region. guarantees.md says of those: "Values become siblings, and a `get` shows them as the
 * bucket's conflict rule says." Only such a value may rank before the last one, and only if some
 * clock was ahead by at least the time between the two puts.
 */
import { Random } from "#src/core/base/random.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { assessCluster } from "#src/core/node/reports/cluster-health.ts";
import { HEALTHY } from "#src/core/node/condition.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import type { Client } from "#src/sim/cluster/client.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { FULL_HITS_MIN, FULL_NODES } from "./full-run.ts";
import { withRegions } from "./region-run.ts";
import { type DeathOptions, type RunOptions, withDefaultSettings } from "./swarm.ts";

export interface DeathFinding {
  readonly verdict: "safety" | "liveness";
  readonly detail: string;
}

interface Attempt {
  readonly region: string;
  /** The lowest wall time of any node at the start of the attempt, and the highest at its end. */
  readonly fromMs: number;
  readonly toMs: number;
}

const REPLACE_AFTER_MS = 20_000;
const WITHIN_MS = 180_000;
const ROUND_MS = 250;
/** The time that a removed node runs on, in which it could pass on its rows and hints. */
const SHUTDOWN_MS = 5_000;
const KEYS = 6;
const LOCAL = { r: "local-quorum", w: "local-quorum" } as const;

/** Adds a standby, and the member that the dead node becomes when it joins again. */
export function withDeaths(drawn: RunOptions, changes: Partial<DeathOptions> = {}): RunOptions {
  const { regions } = drawn.simulation;
  const isFull = drawn.hitsMin === FULL_HITS_MIN;
  const defaults = withDefaultSettings(drawn, isFull ? FULL_NODES : undefined);
  // With two replicas per region, a dead node leaves no local quorum, and the cluster must wait.
  const base = regions === undefined ? defaults : withRegions(defaults);
  const { seed, nodes: members = 5, regions: names = [] } = base.simulation;
  const random = new Random(seed).fork("deaths");
  const victim = random.between(1, members);
  const region = names[victim - 1];
  const neighbors = names.filter((each) => each === region).length || members;
  return {
    ...base,
    simulation: {
      ...base.simulation,
      members,
      nodes: members + 1,
      returning: [`n${victim}`],
      ...(region !== undefined && { regions: [...names, region, region] }),
    },
    // Damage that is found only after the death rightly makes the cluster wait for an operator.
    nemesis: { ...base.nemesis, damage: undefined, harms: undefined },
    deaths: {
      cause: random.pick(["crash", "silent-crash", "cut"]),
      losesOtherCopy: random.chance(0.3),
      hasStandby: neighbors === 3 || random.chance(0.5),
      returns: random.pick(["never", "while-leaving", "after-removal", "after-removal"]),
      ...changes,
    },
  };
}

export class Deaths {
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #options: DeathOptions;
  readonly #client: Client;
  readonly #victim: NodeId;
  /** The last acknowledged value of each key. */
  readonly #values: Map<string, string | undefined> = new Map();
  /** The attempts to write each value. */
  readonly #attempts: Map<string, Attempt[]> = new Map();
  readonly #dead: Set<NodeId> = new Set();
  /** The phase ends at its first finding. */
  #finding: DeathFinding | undefined = undefined;
  #writes = 0;

  constructor(sim: Simulation, random: Random, options: DeathOptions) {
    this.#sim = sim;
    this.#random = random;
    this.#options = options;
    this.#client = sim.client("deaths", { bypassThrottle: true });
    this.#victim = sim.settings.returning[0] as NodeId;
  }

  run(): DeathFinding | undefined {
    const [sim, victim] = [this.#sim, this.#victim];
    const { hasStandby, losesOtherCopy, returns } = this.#options;
    this.#settle();
    if (hasStandby) this.#startStandby();
    const partner = this.#writeOnTwoReplicas();
    for (const id of sim.nodes) sim.node(id).reconfigure({ replaceAfterMs: REPLACE_AFTER_MS });
    const keys = [...this.#values.keys()];
    this.#kill(victim);
    if (losesOtherCopy) this.#loseOtherCopy(partner);
    const isLeaving = (): boolean => sim.layout.change?.leaving.includes(victim) === true;
    const isRemoved = (): boolean => sim.layout.removed.includes(victim);
    this.#writeUntil(`${victim} leaves`, () => isLeaving() || isRemoved());
    if (returns === "while-leaving") this.#revive();
    this.#writeUntil(`${victim} is removed`, isRemoved);
    this.#expectHealth();
    for (const key of keys) this.#write(key, undefined);
    const isCollected = (key: string): boolean =>
      sim.members.every((id) => sim.row(id, keyIn("default", key)) === undefined);
    this.#expect("the tombstones are collected", () => keys.every(isCollected));
    if (returns !== "never") this.#expectReturn();
    const spare = sim.members.filter(
      (id) => this.#inRegionOf(id, sim.members).length > sim.settings.replicas,
    );
    if (spare.length > 0 && this.#isGoing) {
      const second = this.#random.pick(spare);
      this.#kill(second);
      this.#writeUntil(`${second} is removed`, () => sim.layout.removed.includes(second));
      this.#expectHealth();
    }
    return this.#finding;
  }

  get #isGoing(): boolean {
    return this.#finding === undefined && this.#sim.exceptions.length === 0;
  }

  #inRegionOf(node: NodeId, ids: readonly NodeId[]): readonly NodeId[] {
    return ids.filter((id) => this.#sim.regionOf(id) === this.#sim.regionOf(node));
  }

  /** A node that has lost its disk needs some time to compare its rows with skipped replicas. */
  #settle(): void {
    this.#expectHealth();
    this.#sim.runFor(REPLACE_AFTER_MS);
  }

  #startStandby(): void {
    const node = this.#sim.node(`n${this.#sim.settings.nodes}`);
    node.crash();
    node.setFlags({ isJoining: true });
    node.restart();
  }

  /** Returns the other replica. The network stays partitioned. */
  #writeOnTwoReplicas(): NodeId {
    const [sim, victim] = [this.#sim, this.#victim];
    const replicasOf = (key: string): readonly NodeId[] =>
      this.#inRegionOf(victim, sim.replicas(keyIn("default", key)));
    const all = Array.from({ length: 200 }, (_, index) => `before-${index}`);
    // The node has none of them if their bucket is grouped and on other nodes.
    const own = all.filter((key) => replicasOf(key).includes(victim));
    const partner = replicasOf(own[0] ?? all[0]!).find((id) => id !== victim)!;
    sim.network.partition([victim, partner]);
    for (const key of own.filter((each) => replicasOf(each).includes(partner)).slice(0, KEYS)) {
      this.#write(key, `death.${++this.#writes}`, victim);
    }
    sim.runFor(2 * sim.config.requestTimeoutMs);
    return partner;
  }

  #kill(id: NodeId): void {
    const { network } = this.#sim;
    const { cause } = this.#options;
    this.#dead.add(id);
    network.heal();
    if (cause === "cut") for (const each of this.#dead) network.partition([each]);
    else if (this.#sim.isUp(id)) this.#sim.node(id).crash({ silent: cause === "silent-crash" });
  }

  #revive(): void {
    const node = this.#sim.node(this.#victim);
    this.#dead.delete(node.id);
    this.#sim.network.heal();
    if (node.isDown) node.restart();
  }

  #loseOtherCopy(partner: NodeId): void {
    const sim = this.#sim;
    if (this.#values.size === 0 || !this.#isGoing) return;
    sim.node(partner).crash();
    sim.node(partner).restart("lost");
    sim.runFor(3 * REPLACE_AFTER_MS);
    this.#revive();
    this.#settle();
    this.#kill(this.#victim);
  }

  /** Does what `gramme start` does with a node that learns of its replacement. */
  #expectReturn(): void {
    const [sim, victim] = [this.#sim, this.#victim];
    const [node, { epoch }] = [sim.node(victim), sim.layout];
    // A real member ends the connection, and the node then fetches the layout as a client.
    const isConnected =
      this.#options.returns === "while-leaving" || sim.settings.connections.timeoutMs === undefined;
    if (isConnected && node.isUp) node.stop();
    this.#revive();
    const hasJoined = (): boolean => sim.layout.nodeNamed(victim) !== undefined;
    this.#expect(`${victim} learns of its removal`, () => node.layoutEpoch >= epoch || hasJoined());
    sim.runFor(SHUTDOWN_MS);
    if (node.isUp) {
      node.stop();
      node.restart();
    }
    this.#writeUntil(`${victim} joins again`, hasJoined);
    this.#expectHealth();
  }

  #expectHealth(): void {
    const sim = this.#sim;
    const keys = [...this.#values.keys()].map((key) => keyIn("default", key));
    this.#expect("the cluster is healthy", () => {
      if (!sim.isRebalanced || sim.hints.length > 0) return false;
      return this.#problems().length === 0 && sim.members.every((id) => sim.node(id).hasLayoutVote);
    });
    // A read that overlaps pruning can restore the pruned entries on only some replicas. They then
    // differ until the next read, because anti-entropy may come later than the deadline.
    // "Replicas that can communicate converge" in guarantees.md sets no time.
    let prunedBeforeReads: number | undefined;
    this.#expect("all replicas have each key", () => {
      const pruned = sim.eventCount("vector-pruned");
      if (pruned !== prunedBeforeReads) this.#expectValues();
      prunedBeforeReads = pruned;
      return keys.every((key) => sim.isConverged(key));
    });
  }

  #expectValues(): void {
    for (const [key, value] of this.#values) {
      const get = this.#call(`a get of ${key}`, (node) =>
        this.#client.get(key, { node, r: "all" }),
      );
      const found = get?.entry.returned?.find((each) => !this.#mayOutrank(each, value));
      if (found === value || !this.#isGoing) continue;
      const detail = `${key} has ${found ?? "no value"}, but must have ${value ?? "none"}`;
      this.#finding = { verdict: "safety", detail };
    }
  }

  #mayOutrank(sibling: string, last: string | undefined): boolean {
    const isLocal = this.#sim.config.w === "local-quorum";
    if (!isLocal || last === undefined || sibling === last) return false;
    const { region, fromMs } = this.#attempts.get(last)!.at(-1)!;
    return this.#attempts
      .get(sibling)!
      .some((each) => each.region !== region && each.toMs >= fromMs);
  }

  #problems(): readonly string[] {
    const sim = this.#sim;
    const running = sim.members.filter((id) => sim.isUp(id) && !this.#dead.has(id));
    const conditions = running.map((id) => ({ ...HEALTHY, ...sim.node(id).condition! }));
    // Like a real host, a node that reports a stall probes its disk, which may be idle.
    for (const [at, id] of running.entries()) {
      if (conditions[at]!.stalledWriteMs > 0) sim.node(id).probeDisk();
    }
    // The clocks stay as wrong as the fault phase has left them.
    return assessCluster(sim.layout, conditions)
      .problems.filter(({ level, code }) => level !== "notice" && code !== "clock-wrong")
      .map(({ message, replacement }) => replacement ?? message);
  }

  #writeUntil(goal: string, isReached: () => boolean): void {
    this.#expect(goal, isReached, () => {
      this.#write(`during-${this.#random.integer(KEYS)}`, `death.${++this.#writes}`);
    });
  }

  #write(key: string, value: string | undefined, through?: NodeId): void {
    this.#values.set(key, value);
    const sim = this.#sim;
    this.#call(`a write of ${key}`, (any) => {
      const isLocal = through !== undefined && sim.layout.regions.length > 1;
      const options = { node: through ?? any, ...(isLocal && LOCAL) };
      if (value === undefined) return this.#client.delete(key, options);
      const running = sim.members.filter((id) => sim.isUp(id));
      const fromMs = Math.min(...running.map((id) => sim.wallMs(id)));
      const put = this.#client.put(key, value, options);
      sim.runUntil(() => put.isDone, { within: WITHIN_MS });
      const toMs = Math.max(...sim.nodes.map((id) => sim.latestWallMs(id)));
      const attempt = { region: sim.regionOf(options.node), fromMs, toMs };
      this.#attempts.set(value, [...(this.#attempts.get(value) ?? []), attempt]);
      return put;
    });
  }

  /** Repeats a call until it succeeds, because a run may have tiny limits and timeouts. */
  #call(name: string, send: (node: NodeId) => ClientOperation): ClientOperation | undefined {
    const sim = this.#sim;
    let call: ClientOperation | undefined;
    this.#expect(`${name} succeeds`, () => {
      const sent = (call = send(
        this.#random.pick(sim.members.filter((id) => !this.#dead.has(id))),
      ));
      sim.runUntil(() => sent.isDone, { within: WITHIN_MS });
      return sent.entry.status === "ok";
    });
    return call;
  }

  #expect(goal: string, isReached: () => boolean, inEachRound?: () => void): void {
    const sim = this.#sim;
    for (const end = sim.now + WITHIN_MS; this.#isGoing && !isReached(); sim.runFor(ROUND_MS)) {
      inEachRound?.();
      if (sim.now < end) continue;
      const state = `${this.#problems().join(" ")} ${sim.layoutBlockers}`;
      const detail = `expected in ${WITHIN_MS} ms that ${goal}: ${state}`;
      this.#finding ??= { verdict: "liveness", detail };
    }
  }
}
