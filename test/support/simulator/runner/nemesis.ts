/**
 * The nemesis injects faults at random instants and for random durations.
 *
 * Each kind of fault has its own plan and random generator, so omitting one does not affect the
 * others.
 *
 * Permanent data loss is limited to `dataLossNodes` nodes (the data-loss nodes), which is fewer
 * than the smallest write quorum. Some node therefore retains every acknowledged write, and any
 * lost write is a bug.
 *
 * A disk may be restored from a backup of any age. The node has to detect whether tombstones were
 * collected since then.
 */
import type { Random } from "#src/core/base/random.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { NodeHandle } from "#src/sim/cluster/node-handle.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import type { RestartKind } from "#src/sim/storage/model-identity.ts";
import type { Corruption } from "#src/sim/storage/simulated-storage.ts";
import { NarrowWindows, type WindowFault } from "./narrow-windows.ts";

/** The mean interval between injections of a fault, and its maximum duration. */
export interface FaultPlan {
  readonly intervalMsMean: number;
  readonly durationMsMax: number;
}

export type PartitionKind = "split" | "isolate" | "bridge";

/**
 * The ways in which one node can fail. A node that drains finishes its requests before it stops,
 * and one that lags receives its messages late.
 */
export const OUTAGE_KINDS = ["crash", "stop", "drain", "pause", "cut", "lag", "slow-disk"] as const;

/** A mute node receives the messages of its peers, but its own are lost. */
export type OutageKind = (typeof OUTAGE_KINDS)[number] | "mute";

interface OutagePlan extends FaultPlan {
  readonly kinds: readonly OutageKind[];
  readonly durationMsMin?: number;
  /** The time without a fault after an outage or a layout change. */
  readonly recoveryMs?: number;
  /** The probability that the members change before an outage. The change then completes first. */
  readonly changeRate?: number;
}

export interface NemesisOptions {
  readonly partitions:
    | (FaultPlan & { readonly kinds: readonly PartitionKind[]; readonly oneWayRate: number })
    | undefined;
  readonly clogs: FaultPlan | undefined;
  readonly crashes:
    | (FaultPlan & {
        readonly silentRate: number;
        /** The probability of a graceful stop instead of a crash. */
        readonly stopRate: number;
        /** The probability that a crash of a data-loss node loses its rows. */
        readonly dataLossRate: number;
      })
    | undefined;
  readonly pauses: FaultPlan | undefined;
  readonly slowness: (FaultPlan & { readonly factorMax: number }) | undefined;
  readonly slowDisks: (FaultPlan & { readonly syncMsMax: number }) | undefined;
  readonly fullDisks: FaultPlan | undefined;
  readonly damage: FaultPlan | undefined;
  /** Disk corruption on a data-loss node with log storage. */
  readonly harms: (FaultPlan & { readonly kinds: readonly Corruption[] }) | undefined;
  readonly backups: FaultPlan | undefined;
  /** A data-loss node loses power and restarts with a different disk. */
  readonly diskSwaps?: (FaultPlan & { readonly kinds: readonly DiskSwap[] }) | undefined;
  /**
   * Membership changes and their reversal. With `waitsForDownNodes`, a change waits for a leaving
   * node that is down, so any member may leave. Otherwise only data-loss nodes leave.
   */
  readonly changes?: (FaultPlan & { readonly waitsForDownNodes: boolean }) | undefined;
  /** Temporary pauses of the layout change in progress. */
  readonly changePauses?: FaultPlan | undefined;
  /** One of these buckets changes or shards its group, or its move is canceled. */
  readonly moves?: (FaultPlan & { readonly buckets: readonly string[] }) | undefined;
  /** One region is cut off, or all of its nodes crash. */
  readonly regionFaults?: FaultPlan | undefined;
  /** One node at a time fails, and keeps its data. */
  readonly outages?: OutagePlan | undefined;
  /** Faults that wait for a step of a consensus protocol. See `narrow-windows.ts`. */
  readonly windows?: (FaultPlan & { readonly kinds: readonly WindowFault[] }) | undefined;
  readonly wallJumps: (FaultPlan & { readonly jumpMsMax: number }) | undefined;
  /** The probability that a crash is a power loss. */
  readonly powerLossRate: number;
  /** The number of nodes that may lose rows. */
  readonly dataLossNodes: number;
  /** Prevents data loss while another node is still recovering its acceptor state. */
  readonly oneLossAtATime?: boolean;
  /** Injections to draw but not perform, such as `crashes 3`. The shrinker sets this. */
  readonly skipped: readonly string[];
}

/** The keys of `NemesisOptions` that are fault plans. */
export const PLANS = [
  "partitions",
  "clogs",
  "crashes",
  "pauses",
  "slowness",
  "slowDisks",
  "fullDisks",
  "damage",
  "harms",
  "backups",
  "diskSwaps",
  "changes",
  "changePauses",
  "moves",
  "wallJumps",
  "regionFaults",
  "outages",
  "windows",
] as const;

export const NO_FAULTS: NemesisOptions = {
  partitions: undefined,
  clogs: undefined,
  crashes: undefined,
  pauses: undefined,
  slowness: undefined,
  slowDisks: undefined,
  fullDisks: undefined,
  damage: undefined,
  harms: undefined,
  backups: undefined,
  wallJumps: undefined,
  powerLossRate: 0,
  dataLossNodes: 0,
  skipped: [],
};

/** The disks that a node may find after a swap: one without rows, or an older copy. */
export const DISK_SWAPS = ["lost", "new-identity", "restored", "copied"] as const;

export type DiskSwap = (typeof DISK_SWAPS)[number];

const DRAIN_MS_MAX = 5_000;
const CANCEL_RATE = 0.03;
const FLUSH_MS = 20;
const RESUME_RETRY_MS = 500;
const RESTORE_KINDS: readonly RestartKind[] = ["restored", "copied"];

export class Nemesis {
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #options: NemesisOptions;
  readonly #dataLossNodes: readonly NodeId[];
  readonly #skipped: ReadonlySet<string>;
  readonly #done: string[] = [];
  /** Nodes that had all of their acceptor state when last up and have lost nothing since. */
  readonly #voting: Set<NodeId> = new Set();
  /** The latest layout epoch at the time when each node was last allowed to lose data. */
  readonly #lossEpochs: Map<NodeId, number> = new Map();
  /** Nodes that have a backup. */
  readonly #backedUp: Set<NodeId> = new Set();
  /** Damaged rows that have not been repaired yet. */
  readonly #damaged: Set<{ readonly id: NodeId; readonly key: Key }> = new Set();
  #hits = 0;
  #hasOutage = false;
  /** Whether a layout change was tried since the last outage. */
  #hasChanged = false;
  /** The nodes recover from their first start like from any other. */
  #outageEndedAt = 0;
  #isDraining = false;
  #isStopped = false;

  constructor(sim: Simulation, random: Random, options: NemesisOptions) {
    this.#sim = sim;
    this.#random = random;
    this.#options = options;
    this.#skipped = new Set(options.skipped);
    const nodes = [...sim.nodes];
    random.fork("forgetful").shuffle(nodes);
    this.#dataLossNodes = nodes.slice(0, options.dataLossNodes);
  }

  start(): void {
    const { partitions, clogs, crashes, pauses, slowness } = this.#options;
    const { slowDisks, fullDisks, damage, harms, backups, diskSwaps } = this.#options;
    const { changes, changePauses } = this.#options;
    this.#plan("partitions", partitions, (random, plan, ms) => this.#partition(random, plan, ms));
    this.#plan("clogs", clogs, (random, _plan, ms) => this.#clog(random, ms));
    this.#plan("crashes", crashes, (random, plan, ms) => this.#crash(random, plan, ms));
    this.#plan("pauses", pauses, (random, _plan, ms) => this.#pause(random, ms));
    this.#plan("slowness", slowness, (random, plan, ms) => this.#slow(random, plan.factorMax, ms));
    this.#plan("slowDisks", slowDisks, (random, plan, ms) => this.#slowDisk(random, plan, ms));
    this.#plan("fullDisks", fullDisks, (random, _plan, ms) => this.#fillDisk(random, ms));
    this.#plan("damage", damage, (random) => this.#damage(random));
    this.#plan("harms", harms, (random, plan) => this.#corrupt(random, plan.kinds));
    this.#plan("backups", backups, (random) => this.#backUp(random));
    this.#plan("diskSwaps", diskSwaps, (random, plan, ms) => this.#swapDisk(random, plan, ms));
    this.#plan("changes", changes, (random, plan) => this.#change(random, plan.waitsForDownNodes));
    this.#plan("changePauses", changePauses, (random, _plan, ms) => this.#pauseChange(random, ms));
    this.#plan("moves", this.#options.moves, (random, plan) => this.#move(random, plan.buckets));
    this.#plan("wallJumps", this.#options.wallJumps, (random, plan) =>
      this.#jumpClock(random, plan.jumpMsMax),
    );
    this.#plan("regionFaults", this.#options.regionFaults, (random, _plan, ms) =>
      this.#failRegion(random, ms),
    );
    this.#plan("outages", this.#options.outages, (random, plan, ms) =>
      this.#failOneNode(random, plan, Math.max(plan.durationMsMin ?? 0, ms)),
    );
    if (this.#options.windows === undefined) return;
    const windows = new NarrowWindows(this.#sim, (ms, action) => this.#later(ms, action));
    this.#plan("windows", this.#options.windows, (random, plan, ms) =>
      windows.arm(random.pick(plan.kinds), random, ms),
    );
  }

  /** The names of the injections performed, in the format of `skipped`. */
  get injections(): readonly string[] {
    return this.#done;
  }

  /**
   * The number of injections that took effect. Crashing a node that is down, for example, does not.
   */
  get hits(): number {
    return this.#hits;
  }

  /** Stops injecting faults and ends all active ones. */
  stop(): void {
    this.#isStopped = true;
    const sim = this.#sim;
    if (this.#isDraining) sim.runUntil(() => !this.#isDraining, { within: 2 * DRAIN_MS_MAX });
    sim.network.heal();
    for (const id of sim.nodes) {
      const node = sim.node(id);
      if (node.isDown) node.restart();
      node.resume();
      node.slow(1);
      node.resetDiskSpeed();
      node.freeDisk();
    }
    if (this.#options.changePauses !== undefined) this.#resumeSoon();
  }

  #plan<Plan extends FaultPlan>(
    name: (typeof PLANS)[number],
    plan: Plan | undefined,
    inject: (random: Random, plan: Plan, durationMs: number) => void,
  ): void {
    if (plan === undefined) return;
    const random = this.#random.fork(name);
    let count = 0;
    const next = (): void => {
      this.#sim.after(random.exponential(plan.intervalMsMean), () => {
        if (this.#isStopped) return;
        const injectionName = `${name} ${++count}`;
        // Each injection has its own generator, so skipping one does not affect the next.
        const drawn = random.fork(injectionName);
        if (!this.#skipped.has(injectionName)) {
          this.#done.push(injectionName);
          const before = this.#sim.faultsInjected;
          inject(drawn, plan, drawn.fraction() * plan.durationMsMax);
          if (this.#sim.faultsInjected > before) this.#hits++;
        }
        next();
      });
    };
    next();
  }

  #partition(
    random: Random,
    plan: NonNullable<NemesisOptions["partitions"]>,
    durationMs: number,
  ): void {
    const nodes = [...this.#sim.nodes];
    if (nodes.length < 2) return;
    random.shuffle(nodes);
    const kind = random.pick(plan.kinds);
    const oneWay = random.chance(plan.oneWayRate);
    const size = kind === "isolate" ? 1 : random.between(1, nodes.length - 1);
    const left = nodes.slice(0, size);
    // In a bridge partition, both sides can reach one node but not each other.
    const right = nodes.slice(kind === "bridge" ? size + 1 : size);
    if (right.length === 0) return;
    this.#sim.countFault(`partition-${kind}`);
    if (oneWay) this.#sim.countFault("partition-one-way");
    const direction = oneWay ? "one-way" : "both";
    const partition = random.chance(0.5)
      ? this.#sim.network.partition(left, right, { direction })
      : this.#sim.network.partition(right, left, { direction });
    this.#later(durationMs, () => partition.heal());
  }

  #move(random: Random, buckets: readonly string[]): void {
    const sim = this.#sim;
    const [bucket, node] = [random.pick(buckets), random.pick(sim.members)];
    const { catalogue } = sim.layout;
    const cancels = catalogue.moves.has(bucket);
    if (!sim.isUp(node) || (cancels && !random.chance(CANCEL_RATE))) return;
    const keepsGroup = catalogue.namedGroupOf(bucket) !== undefined && random.chance(0.5);
    sim.moveBucket(bucket, catalogue.isSharded(bucket) === cancels, node, keepsGroup);
  }

  #failRegion(random: Random, durationMs: number): void {
    const sim = this.#sim;
    const region = random.pick(sim.layout.regions);
    const inside = sim.nodes.filter((id) => sim.regionOf(id) === region);
    const isVariant = random.chance(0.3);
    if (random.chance(0.7)) {
      sim.countFault("region-cut");
      const cut = sim.network.partition(inside, undefined, {
        direction: isVariant ? "one-way" : "both",
      });
      return this.#later(durationMs, () => cut.heal());
    }
    sim.countFault("region-down");
    for (const node of inside.map((id) => sim.node(id)).filter(({ isDown }) => !isDown)) {
      node.crash({ silent: isVariant });
      this.#later(durationMs, () => node.isDown && node.restart());
    }
  }

  #failOneNode(random: Random, plan: OutagePlan, durationMs: number): void {
    const sim = this.#sim;
    const { kinds, recoveryMs = 0, changeRate } = plan;
    if (changeRate !== undefined && sim.layout.change !== undefined) this.#outageEndedAt = sim.now;
    const recoveredAt = this.#outageEndedAt + recoveryMs;
    if (this.#hasOutage || sim.now < recoveredAt || !sim.areAllUp) return;
    // A new node counts as a replica only after its first refill.
    if (sim.members.some((node) => sim.node(node).refillReport!.remaining > 0)) return;
    if (changeRate !== undefined && !this.#hasChanged && random.chance(changeRate)) {
      this.#hasChanged = true;
      this.#outageEndedAt = sim.now;
      return this.#change(random, true);
    }
    this.#hasChanged = false;
    this.#hasOutage = true;
    const [kind, node] = [random.pick(kinds), sim.node(random.pick(sim.members))];
    const start = (): void => {
      const end = this.#startOutage(random, node, kind, durationMs);
      this.#later(durationMs, () => {
        end();
        this.#hasOutage = false;
        this.#outageEndedAt = sim.now;
      });
    };
    if (kind === "drain") this.#drain(node, start);
    else start();
  }

  /** Waits until the node has finished its requests, and its last messages have arrived. */
  #drain(node: NodeHandle, done: () => void): void {
    const sim = this.#sim;
    const until = sim.now + DRAIN_MS_MAX;
    const poll = (wasIdle: boolean): void => {
      const isIdle = sim.openRequests(node.id) === 0;
      if (!(isIdle && wasIdle) && sim.now < until) return sim.after(FLUSH_MS, () => poll(isIdle));
      this.#isDraining = false;
      done();
    };
    this.#isDraining = true;
    node.leave();
    poll(false);
  }

  /** Returns the function that ends the outage. */
  #startOutage(random: Random, node: NodeHandle, kind: OutageKind, durationMs: number): () => void {
    const sim = this.#sim;
    switch (kind) {
      case "crash": {
        const crashScope = random.chance(this.#options.powerLossRate) ? "machine" : "process";
        node.crash({ silent: random.chance(0.3), crashScope });
        return () => node.isDown && node.restart();
      }
      case "stop":
      case "drain":
        if (node.isUp) node.stop();
        return () => node.isDown && node.restart();
      case "pause":
        node.pause();
        return () => node.resume();
      case "cut":
      case "mute": {
        sim.countFault(kind === "cut" ? "partition-isolate" : "partition-one-way");
        const direction = kind === "cut" ? "both" : "one-way";
        const cut = sim.network.partition([node.id], undefined, { direction });
        return () => cut.heal();
      }
      case "lag":
        sim.countFault("clog");
        for (const peer of sim.nodes) {
          if (peer !== node.id) sim.network.clog(peer, node.id, durationMs);
        }
        return () => {};
      case "slow-disk":
        node.slowDisk(random.between(1, 500));
        return () => node.resetDiskSpeed();
    }
  }

  #clog(random: Random, durationMs: number): void {
    const nodes = [...this.#sim.nodes];
    random.shuffle(nodes);
    const [from, to] = nodes;
    if (from === undefined || to === undefined) return;
    this.#sim.countFault("clog");
    this.#sim.network.clog(from, to, durationMs);
  }

  #crash(random: Random, plan: NonNullable<NemesisOptions["crashes"]>, durationMs: number): void {
    const id = random.pick(this.#sim.nodes);
    const stops = random.chance(plan.stopRate);
    const silent = random.chance(plan.silentRate);
    const isLossDrawn = random.chance(plan.dataLossRate) && this.#dataLossNodes.includes(id);
    const newIdentity = random.chance(0.5);
    const crashScope = random.chance(this.#options.powerLossRate) ? "machine" : "process";
    const node = this.#sim.node(id);
    if (node.isDown) return;
    const losesData = isLossDrawn && this.#mayLoseData(id);
    if (stops && node.isUp) node.stop();
    else node.crash({ silent, crashScope });
    const emptyKind: RestartKind = newIdentity ? "new-identity" : "lost";
    const lossKind = this.#backedUp.has(id)
      ? random.pick([emptyKind, ...RESTORE_KINDS])
      : emptyKind;
    const kind = losesData ? lossKind : undefined;
    this.#later(durationMs, () => {
      if (node.isDown) {
        node.restart(kind === undefined ? undefined : this.#feasibleRestart(id, kind));
      }
    });
  }

  #mayLoseData(id: NodeId): boolean {
    if (this.#options.oneLossAtATime !== true) return true;
    const { members } = this.#sim;
    for (const each of this.#damaged) {
      if (this.#sim.node(each.id).isDamaged(each.key)) continue;
      this.#damaged.delete(each);
      // The repair of a damaged row can cost the node its vote.
      this.#voting.delete(each.id);
    }
    for (const other of members) {
      const node = this.#sim.node(other);
      // An empty node has the first layout. It may own nothing in it, and so miss no vote yet.
      const knowsOwners = node.layoutEpoch >= (this.#lossEpochs.get(other) ?? 0);
      if (!node.hasAcceptorState && node.isUp) this.#voting.delete(other);
      else if (node.hasAcceptorState && knowsOwners) this.#voting.add(other);
    }
    const isRecovered = (other: NodeId): boolean =>
      this.#voting.has(other) && [...this.#damaged].every((each) => each.id !== other);
    // Only a member may lose data. A non-member may join later and would then be a second member
    // without acceptor state.
    const isAllowed =
      members.includes(id) && members.every((other) => other === id || isRecovered(other));
    if (!isAllowed) return false;
    this.#voting.delete(id);
    this.#lossEpochs.set(id, this.#sim.layout.epoch);
    return true;
  }

  #pause(random: Random, durationMs: number): void {
    const node = this.#sim.node(random.pick(this.#sim.nodes));
    if (!node.isUp || node.isPaused) return;
    node.pause();
    this.#later(durationMs, () => node.resume());
  }

  #slow(random: Random, factorMax: number, durationMs: number): void {
    const node = this.#sim.node(random.pick(this.#sim.nodes));
    node.slow(random.between(2, factorMax));
    this.#later(durationMs, () => node.slow(1));
  }

  #slowDisk(
    random: Random,
    { syncMsMax }: { readonly syncMsMax: number },
    durationMs: number,
  ): void {
    const node = this.#sim.node(random.pick(this.#sim.nodes));
    node.slowDisk(random.between(1, syncMsMax));
    this.#later(durationMs, () => node.resetDiskSpeed());
  }

  #fillDisk(random: Random, durationMs: number): void {
    const node = this.#sim.node(random.pick(this.#sim.nodes));
    node.fillDisk();
    this.#later(durationMs, () => node.freeDisk());
  }

  #damage(random: Random): void {
    if (this.#dataLossNodes.length === 0 || this.#sim.keys.length === 0) return;
    const id = random.pick(this.#dataLossNodes);
    const key = random.pick(this.#sim.keys);
    // Replicas in their first refill lack data too. If all do, only an operator can go on.
    const others = this.#sim.replicas(key).filter((other) => other !== id);
    const isAlone = others.length > 0 && others.every((other) => this.#sim.isRefilling(other, key));
    if (isAlone && this.#dataLossNodes.length === 1) return;
    if (!this.#mayLoseData(id) || !this.#sim.node(id).damage(key)) return;
    this.#damaged.add({ id, key });
  }

  #corrupt(random: Random, kinds: readonly Corruption[]): void {
    if (this.#dataLossNodes.length === 0) return;
    this.#sim.node(random.pick(this.#dataLossNodes)).injectCorruption(random.pick(kinds));
  }

  #swapDisk(random: Random, { kinds }: { kinds: readonly DiskSwap[] }, durationMs: number): void {
    if (this.#dataLossNodes.length === 0) return;
    const id = random.pick(this.#dataLossNodes);
    const node = this.#sim.node(id);
    const kind = random.pick(kinds);
    if (node.isDown) return;
    node.crash({ crashScope: "machine" });
    this.#later(durationMs, () => {
      if (node.isDown) node.restart(this.#feasibleRestart(id, kind));
    });
  }

  /** Falls back to an empty disk if the node has no backup. */
  #feasibleRestart(id: NodeId, kind: RestartKind): RestartKind {
    return RESTORE_KINDS.includes(kind) && !this.#backedUp.has(id) ? "new-identity" : kind;
  }

  /** Schedules the end of a fault, unless `stop` ends all faults first. */
  #later(ms: number, action: () => void): void {
    this.#sim.after(ms, () => {
      if (!this.#isStopped) action();
    });
  }

  #backUp(random: Random): void {
    if (this.#dataLossNodes.length === 0) return;
    const id = random.pick(this.#dataLossNodes);
    this.#sim.node(id).backUp();
    this.#backedUp.add(id);
  }

  #change(random: Random, waitsForDownNodes: boolean): void {
    const sim = this.#sim;
    const { layout, members } = sim;
    const mayLeave = (node: NodeId): boolean =>
      waitsForDownNodes || this.#dataLossNodes.includes(node);
    const at = random.pick(members);
    const shouldRevert = random.chance(0.3);
    const target = members.filter((node) => layout.change?.leaving.includes(node) !== true);
    const joinCandidates = sim.nodes.filter((node) => {
      return !target.includes(node) && !layout.removed.includes(node);
    });
    const joiner =
      random.chance(0.7) && joinCandidates.length > 0 ? random.pick(joinCandidates) : undefined;
    const leaveCandidates = target.filter(mayLeave);
    const leaver =
      random.chance(0.6) && leaveCandidates.length > 0 ? random.pick(leaveCandidates) : undefined;
    if (!sim.isUp(at)) return;
    if (layout.change !== undefined && shouldRevert) {
      return sim.revertChange(at, (agreement) => {
        if (agreement.kind === "agreed" && agreement.isOurs) sim.countFault("change-reverted");
      });
    }
    const next = target.filter((node) => node !== leaver);
    if (joiner !== undefined) next.push(joiner);
    const isSame = joiner === undefined && leaver === undefined;
    const isTooSmall = (id: NodeId): boolean =>
      next.filter((each) => sim.regionOf(each) === sim.regionOf(id)).length < sim.settings.replicas;
    if (isSame || members.some(isTooSmall)) return;
    sim.changeMembers(next, at, (agreement) => {
      if (agreement.kind !== "agreed" || !agreement.isOurs) return;
      sim.countFault(layout.change === undefined ? "members-changed" : "change-amended");
    });
  }

  #pauseChange(random: Random, durationMs: number): void {
    const sim = this.#sim;
    const at = random.pick(sim.members);
    if (this.#isStopped || !sim.isUp(at) || sim.node(at).isPaused) return;
    sim.pauseChange(true, at, (agreement) => {
      if (agreement.kind !== "agreed") return;
      // A competing proposal for the next step won, so try again.
      if (!agreement.isOurs) return this.#pauseChange(random, durationMs);
      sim.countFault("change-paused");
      sim.after(durationMs, () => this.#resumeChange());
    });
  }

  /**
   * Retries through any available member until the change resumes. After `stop`, it keeps checking
   * until the run ends, because a pause request without a response may still take effect.
   */
  #resumeChange(): void {
    const sim = this.#sim;
    const isPaused = sim.layout.change?.isPaused === true;
    if (!isPaused && !this.#isStopped) return;
    const at = sim.members.find((member) => sim.isUp(member) && !sim.node(member).isPaused);
    if (isPaused && at !== undefined) sim.pauseChange(false, at);
    this.#resumeSoon();
  }

  #resumeSoon(): void {
    this.#sim.after(RESUME_RETRY_MS, () => this.#resumeChange());
  }

  #jumpClock(random: Random, jumpMsMax: number): void {
    const node = this.#sim.node(random.pick(this.#sim.nodes));
    node.jumpClock(random.between(-jumpMsMax, jumpMsMax));
  }
}

/** Multiplies the intervals of all faults. */
export function withRarerFaults(options: NemesisOptions, factor: number): NemesisOptions {
  const rarer = PLANS.map((name) => {
    const plan = options[name];
    return [name, plan && { ...plan, intervalMsMean: factor * plan.intervalMsMean }] as const;
  });
  return { ...options, ...Object.fromEntries(rarer) };
}
