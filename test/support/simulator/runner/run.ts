/**
 * Runs one seed: injects faults, heals the cluster and collects the findings of the checkers.
 *
 *     safety     clients and the nemesis are active
 *     subset     in some runs, a few nodes stay unavailable and the rest must serve
 *     liveness   all faults are healed. Every quorum operation must succeed within 5 s. After late
 *                messages have drained, all hints must be delivered and all replicas must converge
 *                within 2 min. Then all tombstones must be collected within 2 min.
 *     regions    in a run with regions, one is cut off and then destroyed (`region-outage.ts`)
 *     deaths     with `--deaths`, nodes die for good after the checkers have run (`death-run.ts`)
 *     done       the cluster is idle and every checker reports its violations
 *
 * The verdict is the most severe finding: a node exception, then a safety violation, then a
 * liveness violation.
 *
 * The safety phase is also called the fault phase. Findings `recovery` and `write-availability`
 * come from this file, not from a `Checker`: `write-availability` is a write without a context that
 * the subset failed to serve, and `recovery` covers the other liveness failures, except that
 * uncollected tombstones are reported under checker `leaks`. `wake-ups` comes from
 * `queue-workers.ts`.
 */
import { QueueWorkers } from "./queue-workers.ts";
import { LivenessProbe, RETRY_AFTER_MS } from "./liveness-probe.ts";
import { Random } from "#src/core/base/random.ts";
import { isReserved } from "#src/core/model/buckets/catalogue.ts";
import { headerKeyOf, type Key } from "#src/core/model/keys/key.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import type { Checker, CheckerFactory } from "#src/sim/cluster/checker.ts";
import type { Client } from "#src/sim/cluster/client.ts";
import { checkersFor } from "../checks/all.ts";
import { findUnsettled } from "../checks/commands/collections.ts";
import { isCommandKey } from "#src/sim/cluster/commands.ts";
import { callOf } from "#src/core/commands/command.ts";
import { SUMMARY } from "#src/core/commands/keys.ts";
import { replicaPoll } from "#src/core/protocol/replica-poll.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { isCacheRun } from "./cache-run.ts";
import { Deaths } from "./death-run.ts";
import { IndexClient } from "./index-run.ts";
import { JournalReaders } from "./journal-run.ts";
import { startRanges } from "./ordered-run.ts";
import { RegionOutage } from "./region-outage.ts";
import { HealthySubset } from "./healthy-subset.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { FaultKind } from "#src/sim/cluster/faults.ts";
import type { OperationStatus } from "#src/sim/cluster/history.ts";
import { Nemesis } from "./nemesis.ts";
import type { EventName } from "#src/sim/cluster/recorder.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import type { RunOptions } from "./swarm.ts";
import { drawRun, SAFETY_EXTENSION_MAX } from "./swarm.ts";
import { plainKeysOf, type WorkloadKey } from "./key-groups.ts";
import { RandomWorkload } from "./workload.ts";
import { checkVerdict } from "./verdict-check.ts";

/** The result of a run: `ok`, or the kind of its most severe finding. */
export type Verdict = "ok" | "crash" | "safety" | "liveness";

/** One failure that a run detected. */
export interface Finding {
  /** The kind of failure. */
  readonly verdict: Exclude<Verdict, "ok">;
  /**
   * The checker id: `node` for an exception, and `recovery` or `write-availability` for a
   * missed liveness deadline.
   */
  readonly checker: string;
  /** A description of the failure. */
  readonly detail: string;
}

/** The findings and statistics of one run. */
export interface RunResult {
  /** The seed of the run. */
  readonly seed: number;
  /** The options that the run used. */
  readonly options: RunOptions;
  /** The kind of the most severe finding, or `ok`. */
  readonly verdict: Verdict;
  /** All failures. The list is empty if the run passed. */
  readonly findings: readonly Finding[];
  /** The number of scheduler events executed. */
  readonly events: number;
  /** The duration in virtual milliseconds. */
  readonly virtualMs: number;
  /** The number of operations by final status. */
  readonly operations: Readonly<Record<OperationStatus, number>>;
  /** The number of acknowledged batches that have committed in several scopes. */
  readonly dividedCommits: number;
  /** The client steps that ran, which the shrinker can skip. */
  readonly steps: readonly number[];
  /** The names of the fault injections performed, which the shrinker can skip. */
  readonly injections: readonly string[];
  /** The number of injections that took effect. */
  readonly hits: number;
  /** The number of faults by kind. */
  readonly faults: ReadonlyMap<FaultKind, number>;
  /** Event counts by kind, or by kind and detail such as `epoch-allocated/boot-floor`. */
  readonly eventCounts: ReadonlyMap<EventName, number>;
  /** The number of checks that each checker performed. */
  readonly checked: ReadonlyMap<string, number>;
  /** The number of cases that each checker could not decide. */
  readonly skipped: ReadonlyMap<string, number>;
  /** A hash of all events. Identical runs have the same hash. */
  readonly traceHash: string;
}

/** Customizes how a run is checked and observed. */
export interface RunHooks {
  /** Replaces the default checkers. */
  readonly checkers?: readonly CheckerFactory[];
  /** Called before the simulation starts, for example to add an observer. */
  readonly prepare?: (sim: Simulation) => void;
}

const BOOT_WITHIN_MS = 30_000;
const SUCCEED_WITHIN_MS = 5_000;
const CONVERGE_WITHIN_MS = 120_000;
const REBALANCE_WITHIN_MS = 120_000;
const ACCEPTOR_RECOVERY_WITHIN_MS = 60_000;
const GC_WITHIN_MS = 120_000;
/** The time after which peers have stopped sending requests to an unavailable node. */
const FAILURE_DETECTION_MS = 8_000;
const ROUND_MS = 500;
const REPAIRS_PER_ROUND = 8;
/** A run with more events than this is considered livelocked. */
const EVENTS_MAX = 50_000_000;

/**
 * Runs one seed with faults and checks the result. `options` defaults to those that the seed draws.
 *
 * @example
 * ```ts
 * const { verdict, findings } = runSeed(7);
 * ```
 */
export function runSeed(
  seed: number,
  options: RunOptions = drawRun(seed),
  hooks: RunHooks = {},
): RunResult {
  return new Run(seed, options, hooks).result();
}

class Run {
  readonly #seed: number;
  readonly #options: RunOptions;
  readonly #sim: Simulation;
  readonly #checkers: readonly Checker[];
  readonly #findings: Finding[] = [];
  readonly #reader: Client;
  readonly #workload: RandomWorkload;
  #outage: RegionOutage | undefined = undefined;
  #blocking: QueueWorkers | undefined = undefined;
  #journals: JournalReaders | undefined = undefined;
  /** No message that is sent from this time on is late. */
  #healedAt = 0;

  constructor(seed: number, options: RunOptions, hooks: RunHooks) {
    this.#seed = seed;
    this.#options = options;
    // If several nodes lose data, a refill may need an operator to accept a loss. Runs do not model
    // that.
    const waitsForDamagedRows = options.nemesis.dataLossNodes <= 1;
    const rebalance = { ...options.simulation.rebalance, waitsForDamagedRows };
    // Most clusters declare no bucket, and requests then take other paths.
    const used = [...options.workload.buckets, ...Object.keys(options.simulation.buckets ?? {})];
    const declaresClientBuckets =
      options.verdictFaults !== undefined || used.includes("strict") || used.includes("siblings");
    const settings = { rebalance, declaresClientBuckets, onBug: "keep" } as const;
    this.#sim = new Simulation({ ...options.simulation, ...settings });
    this.#reader = this.#sim.client("convergence", { bypassThrottle: true });
    this.#workload = new RandomWorkload(
      this.#sim,
      new Random(seed).fork("workload"),
      options.workload,
    );
    const checkers = checkersFor({
      ...options,
      isLinearizable: this.#isLinearizableRun,
      hasCommands: options.commands !== undefined,
      hasLibraryClients: options.commands?.libraryClients !== undefined,
      hasMoves: options.nemesis.moves !== undefined,
      hasTuples: this.#isOrderedRun,
      hasEviction: isCacheRun(options),
      hasIndexes: options.workload.hasDocuments === true,
    });
    this.#checkers = (hooks.checkers ?? checkers).map((make) => make(this.#sim));
    for (const { observer } of this.#checkers) {
      if (observer !== undefined) this.#sim.observe(observer);
    }
    hooks.prepare?.(this.#sim);
  }

  result(): RunResult {
    const random = new Random(this.#seed);
    const nemesis = new Nemesis(this.#sim, random.fork("nemesis"), this.#options.nemesis);
    if (this.#options.hasJournal === true) {
      this.#journals = new JournalReaders(
        this.#sim,
        random.fork("journals"),
        this.#options.safetyMs,
      );
    }
    if (this.#isOrderedRun) {
      startRanges(this.#sim, random.fork("ranges"), this.#options.workload);
    }
    if (this.#options.hasBlocking === true) {
      this.#blocking = new QueueWorkers(this.#sim, random.fork("blocking"), this.#options.safetyMs);
    }
    const indexes = this.#options.workload.hasDocuments
      ? new IndexClient(this.#sim, random.fork("indexes"), this.#options.workload)
      : undefined;
    indexes?.start();
    this.#workload.start(this.#options.commands, this.#blocking);
    nemesis.start();
    const { safetyMs, hitsMin = 0 } = this.#options;
    this.#runFor(safetyMs);
    const extensionMs = SAFETY_EXTENSION_MAX * safetyMs - this.#sim.now;
    this.#until(() => nemesis.hits >= hitsMin, extensionMs);
    this.#workload.stop();
    indexes?.stop();
    nemesis.stop();
    const { unavailableNodes = 0 } = this.#options;
    if (this.#isLinearizableRun) this.#expectAcceptorRecovery();
    if (unavailableNodes > 0) this.#expectAvailableWithout(unavailableNodes, random.fork("core"));
    this.#heal();
    this.#finishJournals();
    if (indexes !== undefined && this.#isHealthy && this.#findings.length === 0) {
      for (const detail of indexes.finish()) this.#report("liveness", "recovery", detail);
      // In a linearizable bucket, a read of an expired key removes it, which is a write.
      this.#expectConvergence();
    }
    this.#runCheckers();
    this.#expectReplacements(random.fork("deaths"));
    const { verdictFaults, verdictTiming: timing = "idle" } = this.#options;
    const wrong =
      verdictFaults && checkVerdict(this.#sim, random.fork("verdict"), verdictFaults, { timing });
    for (const detail of wrong ?? []) this.#report("safety", "health-verdict", detail);
    return this.#summary(nemesis);
  }

  get #isHealthy(): boolean {
    return this.#sim.exceptions.length === 0 && this.#sim.events <= EVENTS_MAX;
  }

  #heal(): void {
    const sim = this.#sim;
    sim.phase = "liveness";
    this.#healedAt = sim.now;
    sim.disableFaults();
    if (sim.exceptions.length > 0) return;
    this.#expectBoot();
    this.#rewriteLostKeys();
    this.#expectRebalanced();
    this.#awaitDistantRefills();
    const { epoch } = sim.layout;
    // On a slow link, the workers' requests alone can fill a low in-flight limit.
    this.#blocking?.setPaused(sim.settings.regionDelayMs > 0);
    this.#expectQuorumOperations();
    this.#blocking?.setPaused(false);
    if (this.#isLinearizableRun) this.#expectAcceptorRecovery();
    this.#runFor(this.#drainMs());
    this.#expectConvergence();
    this.#runFor(this.#drainMs());
    this.#settleCollections();
    this.#finishBlocking();
    this.#expectTombstoneGc();
    // A layout change that was proposed during the fault phase may only have been agreed on now.
    const isLate = sim.layout.epoch > epoch && !sim.isRebalanced;
    if (isLate && this.#isHealthy && this.#findings.length === 0) {
      this.#expectRebalanced();
      this.#expectConvergence();
    }
    this.#expectRegionOutage();
    this.#finishCommands();
    // Two regions remove a tombstone or an expired value at different times, and the final reads of
    // the collections can detect a damaged row.
    const mayDiffer = (this.#outage ?? this.#options.commands) !== undefined;
    if (mayDiffer && this.#findings.length === 0) this.#expectConvergence();
    // The replicas can converge before all reads that repair them have their responses.
    this.#until(() => sim.pendingOperations.length === 0, this.#drainMs());
    this.#expectIdle();
  }

  #finishJournals(): void {
    if (this.#journals === undefined || !this.#isHealthy) return;
    for (const detail of this.#journals.finish()) this.#report("liveness", "recovery", detail);
  }

  #expectRegionOutage(): void {
    const sim = this.#sim;
    if (sim.layout.regions.length < 2 || this.#findings.length > 0 || !this.#isHealthy) return;
    const outage = new RegionOutage(sim, new Random(this.#seed).fork("outage"), {
      hasCounters: this.#options.commands !== undefined,
      losesDisks: this.#options.commands === undefined,
    });
    this.#outage = outage;
    this.#findings.push(...outage.run());
    this.#runFor(this.#drainMs());
    this.#expectConvergence();
    this.#runFor(this.#drainMs());
  }

  /** Returns the time after which all late messages have arrived and all timeouts have fired. */
  #drainMs(): number {
    const { network, connections, config } = this.#sim.settings;
    const lateMsMax = this.#options.simulation.network?.lateRate === 0 ? 0 : network.lateMsMax;
    const lateMs = Math.max(0, this.#healedAt + lateMsMax - this.#sim.now);
    const timeoutMs = Math.max(config.requestTimeoutMs, ...this.#options.workload.timeoutMs);
    return lateMs + (connections.timeoutMs ?? 0) + 2 * timeoutMs + 1_000;
  }

  get #isOrderedRun(): boolean {
    return this.#options.workload.firstParts !== undefined;
  }

  get #isLinearizableRun(): boolean {
    return this.#options.workload.buckets.includes("linearizable");
  }

  /** Expects every member that lost acceptor state to recover it and vote again. */
  #expectAcceptorRecovery(): void {
    const sim = this.#sim;
    sim.disableFaults();
    const recovering = (): readonly NodeId[] =>
      sim.members.filter((id) => !sim.node(id).hasAcceptorState);
    // A refill waits for the repair of damaged rows.
    const read = (): void => this.#readDivergentKeys();
    this.#until(() => recovering().length === 0, ACCEPTOR_RECOVERY_WITHIN_MS, read);
    if (!this.#isHealthy) return;
    for (const node of recovering()) {
      this.#report(
        "liveness",
        "recovery",
        `${node} did not recover its acceptor state in ${ACCEPTOR_RECOVERY_WITHIN_MS} ms`,
      );
    }
  }

  /**
   * Makes some nodes unavailable and expects the rest to serve every operation that `HealthySubset`
   * cannot prove infeasible.
   */
  #expectAvailableWithout(unavailableNodes: number, random: Random): void {
    const sim = this.#sim;
    if (sim.exceptions.length > 0) return;
    sim.phase = "subset";
    const subset = new HealthySubset(sim, random, unavailableNodes);
    sim.disableFaults();
    subset.isolate();
    const isReady = (): boolean => subset.areUp || sim.exceptions.length > 0;
    sim.runUntil(isReady, { within: BOOT_WITHIN_MS });
    this.#runFor(FAILURE_DETECTION_MS);
    // This must follow the wait, because a node may learn of its restore from a peer that knows a
    // newer boot.
    subset.excludeRestoring();
    for (const node of subset.members) this.#expectAvailable(subset, node);
    subset.heal();
  }

  #expectAvailable(subset: HealthySubset, node: NodeId): void {
    const sim = this.#sim;
    const probes: LivenessProbe[] = [];
    for (const [index, target] of this.#targets.entries()) {
      const goal = subset.goalFor(target, index % 2 === 0);
      if (goal === undefined) sim.countEvent("subset/skipped");
      else probes.push(new LivenessProbe(sim, node, target, goal));
    }
    // Newly detected damage may leave too few copies. A layout change may also remove the node
    // meanwhile.
    const isInfeasible = ({ target, goal }: LivenessProbe): boolean =>
      !sim.members.includes(node) || subset.infeasibleReason(target, goal) !== undefined;
    const withinMs = this.#untilDone(probes, isInfeasible);
    for (const probe of probes) {
      sim.countEvent(`subset/${probe.goal}`);
      if (probe.isDone || isInfeasible(probe)) continue;
      const detail =
        `${probe.describe()} did not succeed in ${withinMs} ms, ` +
        `with ${subset.members.join(" ")} left`;
      this.#report("liveness", probe.goal === "write" ? "write-availability" : "recovery", detail);
    }
  }

  /** Waits for all nodes to boot. A boot that faults have slowed down continues at that pace. */
  #expectBoot(): void {
    const sim = this.#sim;
    const areUp = (): boolean => sim.areAllUp || sim.exceptions.length > 0;
    if (sim.runUntil(areUp, { within: BOOT_WITHIN_MS })) return;
    for (const node of sim.nodes.filter((each) => !sim.isUp(each))) {
      this.#report("liveness", "recovery", `${node} did not boot in ${BOOT_WITHIN_MS} ms`);
    }
  }

  /**
   * A refill waits while the only copy of a key is damaged. With one node that loses data, this can
   * happen to a write that reached a single replica. Writes the key again, as the documentation
   * instructs the operator, and expects the refill to finish.
   */
  #rewriteLostKeys(): void {
    const sim = this.#sim;
    if (this.#options.nemesis.dataLossNodes > 1) return;
    for (const { key, bucket, id } of this.#targets) {
      const isRefilling = (): boolean => sim.replicas(id).some((node) => sim.isRefilling(node, id));
      const isBlocked = (): boolean => this.#blocksRefill(id);
      // A hint may still supply the row.
      this.#until(() => !isBlocked(), SUCCEED_WITHIN_MS);
      if (!isBlocked()) continue;
      // The damaged replica rejects the write, and a real client then retries on another one.
      const node = sim.replicas(id).find((each) => sim.row(each, id) !== DAMAGED)!;
      this.#reader.put(key, `rewritten.${sim.history.length}`, { bucket, node, w: "quorum" });
      this.#until(() => !isRefilling(), CONVERGE_WITHIN_MS);
    }
  }

  /**
   * A put cannot replace the damaged row of a large collection without a quorum. Accepts its loss
   * on each node whose refill waits for one, and returns whether there was such a node.
   */
  #acceptLostParts(): boolean {
    const sim = this.#sim;
    const lost = sim.keys.filter((key) => isCommandKey(key) && this.#blocksRefill(key));
    const blocked = sim.nodes.filter((node) => lost.some((key) => sim.isRefilling(node, key)));
    for (const node of blocked) sim.node(node).acceptLosses();
    return blocked.length > 0;
  }

  /**
   * Faults can keep most replicas of a key from finishing even their first refill. The key then has
   * no read quorum until they have, which takes a round trip for each page of each source. A
   * partition has at least one page, and a page at least one row.
   */
  #awaitDistantRefills(): void {
    const sim = this.#sim;
    const { partitionCount, ownersEach } = sim.layout;
    if (sim.settings.regionDelayMs === 0) return;
    const rows = Math.max(...sim.members.map((node) => sim.contents(node).length));
    const withinMs = (partitionCount + rows) * ownersEach * 2 * sim.settings.regionDelayMs;
    const targets = this.#targets;
    sim.runUntil(() => targets.every((each) => this.#hasReadQuorum(each)), { within: withinMs });
  }

  /** Whether most replicas of the key are not refilling it. */
  #hasReadQuorum({ id }: WorkloadKey): boolean {
    const sim = this.#sim;
    const replicas = sim.replicas(id);
    return 2 * replicas.filter((node) => sim.isRefilling(node, id)).length < replicas.length;
  }

  /** Whether a replica is refilling the key, and all of its rows are damaged. */
  #blocksRefill(id: Key): boolean {
    const sim = this.#sim;
    const rows = sim.replicas(id).flatMap((node) => sim.row(node, id) ?? []);
    if (rows.length === 0 || rows.some((row) => row !== DAMAGED)) return false;
    return sim.replicas(id).some((node) => sim.isRefilling(node, id));
  }

  /** Expects the layout change to finish and every member to store only its own partitions. */
  #expectRebalanced(): void {
    const sim = this.#sim;
    // Reads divergent keys while waiting. A leaving node must deliver its hints, which may first
    // require the repair of damaged rows.
    this.#until(
      () => sim.isRebalanced,
      REBALANCE_WITHIN_MS,
      () => this.#readDivergentKeys(),
    );
    if (sim.isRebalanced || !this.#isHealthy) return;
    const { epoch, change } = sim.layout;
    const stages = change === undefined ? "no change is in progress" : change.stages.join("");
    const detail = `layout ${epoch} did not finish in ${REBALANCE_WITHIN_MS} ms: ${stages}`;
    this.#report("liveness", "recovery", `${detail}; ${sim.layoutBlockers}`);
  }

  /**
   * Expects every member in turn to serve a quorum read and write of every key. Every second key is
   * only read, so that the siblings and tombstones from the fault phase remain for the checkers.
   */
  #expectQuorumOperations(): void {
    const sim = this.#sim;
    for (const node of sim.members) {
      const probes = this.#targets.map(
        (target, index) =>
          new LivenessProbe(sim, node, target, index % 2 === 0 ? "read-write" : "read"),
      );
      // A probe may be the first to detect that only a hint still has an intact copy of its key.
      const withinMs = this.#untilDone(probes, ({ target }) => this.#blocksRefill(target.id));
      // A late layout change may have removed the node.
      if (!sim.members.includes(node)) continue;
      for (const probe of probes.filter(({ isDone }) => !isDone)) {
        const detail = `${probe.describe()} did not succeed in ${withinMs} ms`;
        this.#report("liveness", "recovery", detail);
      }
    }
  }

  /** Runs the probes, and returns the time that they were allowed. */
  #untilDone(
    probes: readonly LivenessProbe[],
    isInfeasible: (probe: LivenessProbe) => boolean = () => false,
  ): number {
    const sim = this.#sim;
    // Requests beyond the in-flight limit take turns. In each turn, a request waits to retry, and
    // may cross the link between regions four times: to its coordinator, to the replicas, and back.
    const requests = probes.length + probes.filter(({ goal }) => goal === "read-write").length;
    // A refilling coordinator waits for a read quorum before it writes without one. The writes can
    // all need an epoch at once, and a tiny lease has only a few.
    const writes = probes.filter(({ goal }) => goal !== "read").length;
    const waitMs = probes.some(({ goal }) => goal === "write") ? sim.config.requestTimeoutMs : 0;
    const turns = Math.floor(
      Math.max(requests / sim.config.inFlightMax, writes / sim.settings.leaseBlock),
    );
    const turnMs = RETRY_AFTER_MS + 4 * sim.settings.regionDelayMs + waitMs;
    // A refill needs an epoch for each damaged row that it replaces. When a tiny lease is used up,
    // the refill requests its page again, and its keys may have no read quorum meanwhile.
    const blocked = probes.filter(({ target }) => !this.#hasReadQuorum(target)).length;
    const { leaseBlock, rebalance } = sim.settings;
    const refillMs = Math.floor(blocked / leaseBlock) * rebalance.repeatMs;
    const within = SUCCEED_WITHIN_MS + turns * turnMs + refillMs;
    const areDone = (): boolean => {
      for (const probe of probes) probe.poll(sim.now, () => isInfeasible(probe));
      return probes.every(({ isDone }) => isDone);
    };
    // Each step of a partition's move needs a new ballot, which takes long between regions.
    // In a tiny cache, the writes also take turns with evictions, which go through the same log.
    const logStepsOf = ({ target: { id, bucket }, isDone }: LivenessProbe): number => {
      if (bucket !== "linearizable" || sim.settings.regionDelayMs === 0) return 0;
      const isCache = sim.layout.catalogue.of(id)?.policy === "lru";
      return sim.layout.epochOf(sim.layout.partitioner.of(id)) + Number(isCache && isDone);
    };
    const changes = (): number =>
      probes.reduce((sum, probe) => sum + probe.feasibilityChanges + logStepsOf(probe), 0);
    // Extend the deadline when feasibility changes. An infeasible probe may have blocked the others
    // on a node with a low in-flight limit, and a probe that a repair made feasible has only just
    // started.
    let before: number;
    do {
      before = changes();
      if (sim.runUntil(areDone, { within })) break;
    } while (changes() > before && this.#isHealthy);
    return within;
  }

  get #targets(): readonly WorkloadKey[] {
    return plainKeysOf(this.#options.workload);
  }

  /**
   * Expects all hints to be delivered and all replicas to converge. Divergent keys are read through
   * each of their replicas to trigger read repair.
   */
  #expectConvergence(): void {
    const sim = this.#sim;
    const isDone = (): boolean => sim.converged && sim.hints.length === 0;
    this.#until(isDone, CONVERGE_WITHIN_MS, () => this.#readDivergentKeys());
    if (!isDone() && this.#acceptLostParts()) {
      this.#until(isDone, CONVERGE_WITHIN_MS, () => this.#readDivergentKeys());
    }
    for (const { node, key } of sim.hints) {
      const detail = `${node} still stores a hint for ${key} after ${CONVERGE_WITHIN_MS} ms`;
      this.#report("liveness", "recovery", detail);
    }
    for (const key of sim.keys.filter((each) => !sim.isConverged(each))) {
      this.#report(
        "liveness",
        "recovery",
        `the replicas of ${key} still differ after ${CONVERGE_WITHIN_MS} ms`,
      );
    }
  }

  /** Waits for the final state of large collections, which their checker verifies. */
  #settleCollections(): void {
    if (this.#options.commands === undefined) return;
    const isSettled = (): boolean => findUnsettled(this.#sim).size === 0;
    this.#until(isSettled, CONVERGE_WITHIN_MS, () => this.#readDivergentCollections());
  }

  #finishCommands(): void {
    if (this.#options.commands === undefined || !this.#isHealthy) return;
    this.#settleCollections();
    for (const detail of this.#workload.finish()) this.#report("liveness", "recovery", detail);
    this.#runFor(this.#drainMs());
    this.#settleCollections();
  }

  /**
   * Reads the keys of commands whose replicas differ, and so detects damage as a scrub would. A
   * linearizable read would not, because a leader trusts its own rows, but a poll does.
   */
  #readDivergentCollections(): void {
    const sim = this.#sim;
    if (this.#options.commands === undefined) return;
    const divergent = sim.keys.filter((key) => !sim.isConverged(key));
    // A hint waits for a read if its target has a damaged chunk that no other replica stores.
    const keys = [...divergent, ...sim.hints.map(({ key }) => key), ...findUnsettled(sim).keys()];
    // No client may read the rows of transactions, so those must converge without help.
    const own = keys.filter(
      (key) => isCommandKey(key) || (this.#isLinearizableRun && !isReserved(key)),
    );
    const body = callOf(SUMMARY, undefined);
    const headers = [...new Set(own.map(headerKeyOf))];
    // With a low in-flight limit, only the first reads of a round are admitted.
    new Random(this.#seed).fork(`reads ${sim.now}`).shuffle(headers);
    for (const key of headers.slice(0, REPAIRS_PER_ROUND)) {
      const replicas = sim.replicas(key);
      for (const node of replicas) {
        for (const r of [replicas.length, 1]) {
          const read = sim.layout.catalogue.rulesOf(key).isLinearizable
            ? replicaPoll(key, r, 0)
            : clientRequest({ operation: "query", key, body, r });
          this.#reader.send({ ...read, forwarded: true }, node);
        }
      }
    }
  }

  #finishBlocking(): void {
    if (this.#blocking === undefined) return;
    for (const detail of this.#blocking.finish()) this.#report("liveness", "wake-ups", detail);
    this.#runFor(this.#drainMs());
  }

  #readDivergentKeys(): void {
    const sim = this.#sim;
    this.#readDivergentCollections();
    this.#outage?.readDivergent();
    for (const { key, bucket, id } of this.#targets) {
      if (sim.isConverged(id)) continue;
      for (const node of sim.replicas(id)) {
        this.#reader.get(key, { bucket, node, r: "all" });
        // A damaged row fails a read of all replicas. A read with a smaller R repairs it.
        this.#reader.get(key, { bucket, node, r: "one" });
      }
    }
  }

  /** Expects all tombstones to be collected and vectors to be pruned, now that all nodes are up. */
  #expectTombstoneGc(): void {
    // Skip the wait if the run has already failed.
    if (this.#findings.length > 0) return;
    const sim = this.#sim;
    // One node collects all keys of a group, and some runs allow only one key per round.
    // guarantees.md sets no time: a tombstone is removed "never because time has passed".
    const { keysMax = Infinity, gcEpochMs = 0 } = this.#options.simulation.tombstoneGc ?? {};
    const rounds = new Set(sim.tombstones.map(({ key }) => key)).size / keysMax;
    const withinMs = Math.max(GC_WITHIN_MS, Math.ceil(rounds * gcEpochMs));
    this.#until(() => sim.tombstones.length + sim.prunableRows.length === 0, withinMs);
    for (const { node, key } of sim.prunableRows) {
      this.#report("liveness", "leaks", `${node} has not pruned ${key} after ${withinMs} ms`);
    }
    for (const { node, key } of sim.collectableTombstones) {
      const detail = `${node} still has the tombstone of ${key} after ${withinMs} ms`;
      this.#report("liveness", "leaks", detail);
    }
  }

  #expectIdle(): void {
    for (const { entry } of this.#sim.pendingOperations) {
      const { operation, key, client, sequence } = entry;
      const description = `${operation} ${key} of ${client} (number ${sequence})`;
      this.#report("liveness", "recovery", `${entry.node} never replied to ${description}`);
    }
  }

  #expectReplacements(random: Random): void {
    const { deaths } = this.#options;
    if (deaths === undefined || this.#findings.length > 0) return;
    const finding = new Deaths(this.#sim, random, deaths).run();
    if (finding !== undefined) this.#report(finding.verdict, "replacement", finding.detail);
    this.#reportExceptions();
  }

  #reportExceptions(): void {
    for (const { node, input, at, error } of this.#sim.exceptions) {
      const where = error.stack ?? error.message;
      this.#report(
        "crash",
        "node",
        `${node} threw at ${at} ms while handling a ${input}: ${where}`,
      );
    }
  }

  #runCheckers(): void {
    const sim = this.#sim;
    sim.phase = "done";
    this.#reportExceptions();
    if (sim.exceptions.length > 0) return;
    for (const checker of this.#checkers) {
      for (const detail of checker.finish(sim)) this.#report("safety", checker.id, detail);
    }
  }

  #summary({ injections, hits }: Nemesis): RunResult {
    const sim = this.#sim;
    const operations: Record<OperationStatus, number> = { open: 0, ok: 0, fail: 0, info: 0 };
    for (const { status } of [...sim.history, ...sim.commandRequests]) operations[status]++;
    return {
      seed: this.#seed,
      options: this.#options,
      verdict: worstVerdict(this.#findings),
      findings: this.#findings,
      events: sim.events,
      virtualMs: sim.now,
      operations,
      dividedCommits: sim.commandHistory.filter(({ isDivided, tokens }) => {
        return isDivided && tokens.size > 1;
      }).length,
      steps: this.#workload.stepsDone,
      injections,
      hits,
      faults: sim.faults,
      eventCounts: sim.eventDetails,
      checked: new Map(this.#checkers.map(({ id, checked }) => [id, checked])),
      skipped: new Map(this.#checkers.map(({ id, skipped }) => [id, skipped])),
      traceHash: sim.traceHash,
    };
  }

  /** Runs in rounds until the condition holds. Stops early after an exception, which halts time. */
  #until(condition: () => boolean, withinMs: number, beforeRound: () => void = () => {}): void {
    const end = this.#sim.now + withinMs;
    // Reads in step with tombstone GC could restore a tombstone each time that one region has
    // removed it and another has not.
    const roundMs = ROUND_MS + (this.#options.simulation.regionDelayMs ?? 0);
    while (!condition() && this.#sim.now < end && this.#isHealthy) {
      beforeRound();
      this.#runFor(roundMs);
    }
  }

  #runFor(ms: number): void {
    const end = this.#sim.now + ms;
    while (this.#sim.now < end && this.#sim.exceptions.length === 0) {
      if (this.#sim.events > EVENTS_MAX) {
        return this.#report(
          "liveness",
          "recovery",
          `the cluster is still busy after ${EVENTS_MAX} events`,
        );
      }
      this.#sim.runFor(Math.min(1_000, end - this.#sim.now));
    }
  }

  #report(verdict: Finding["verdict"], checker: string, detail: string): void {
    this.#findings.push({ verdict, checker, detail });
  }
}

function worstVerdict(findings: readonly Finding[]): Verdict {
  for (const verdict of ["crash", "safety", "liveness"] as const) {
    if (findings.some((finding) => finding.verdict === verdict)) return verdict;
  }
  return "ok";
}
