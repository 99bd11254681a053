/**
 * One run: trouble, then healing, then judgement.
 *
 *     safety     clients and nemesis at work; late messages and crashes as drawn
 *     core       in some runs: a few nodes stay away, and those that are left must serve
 *     liveness   everything is healed and stays so: every quorum operation must succeed within
 *                5 s, and once late messages have drained, every hint must come home and reads
 *                of all owners must bring every replica to the same state, within 2 min; then
 *                every tombstone must be forgotten, within 2 min
 *     done       nothing is under way; every checker gives its findings
 *
 * The verdict names the gravest of what was found: a node that threw, a broken promise, a cluster
 * that did not recover.
 */
import { LivenessProbe } from "./liveness-probe.ts";
import { Random } from "../../core/base/random.ts";
import type { Checker, CheckerFactory } from "../cluster/checker.ts";
import type { Client } from "../cluster/client.ts";
import { ALL_CHECKERS, REGISTER_CHECKERS } from "../checks/all.ts";
import { HealthySubset } from "./healthy-subset.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { FaultKind } from "../cluster/faults.ts";
import type { OperationStatus } from "../cluster/history.ts";
import { Nemesis } from "./nemesis.ts";
import type { EventName } from "../cluster/recorder.ts";
import { Simulation } from "../cluster/simulation.ts";
import type { RunOptions } from "./swarm.ts";
import { drawRun, SAFETY_EXTENSION_MAX } from "./swarm.ts";
import type { WorkloadKey } from "./workload.ts";
import { RandomWorkload } from "./workload.ts";

export type Verdict = "ok" | "crash" | "safety" | "liveness";

export interface Finding {
  readonly verdict: Exclude<Verdict, "ok">;
  /** The checker's id; `node` for one that threw, `L1`, `L2` for what was not done in time. */
  readonly checker: string;
  readonly detail: string;
}

export interface RunResult {
  readonly seed: number;
  readonly options: RunOptions;
  readonly verdict: Verdict;
  readonly findings: readonly Finding[];
  readonly events: number;
  readonly virtualMs: number;
  /** Of the whole run, by how they ended. */
  readonly operations: Readonly<Record<OperationStatus, number>>;
  /** What a smaller run could leave out: steps of clients, and strikes of the nemesis. */
  readonly steps: readonly number[];
  readonly injections: readonly string[];
  /** How many of the strikes did something. */
  readonly hits: number;
  readonly faults: ReadonlyMap<FaultKind, number>;
  /** By kind, or by kind and detail as `epoch-allocated/boot-floor`. */
  readonly eventCounts: ReadonlyMap<EventName, number>;
  /** How often each checker could apply its rule. */
  readonly checked: ReadonlyMap<string, number>;
  readonly traceHash: string;
}

export interface RunHooks {
  readonly checkers?: readonly CheckerFactory[];
  /** Called with the simulation before it starts: to listen, or to observe. */
  readonly prepare?: (sim: Simulation) => void;
}

const BOOT_WITHIN_MS = 30_000;
const SUCCEED_WITHIN_MS = 5_000;
const CONVERGE_WITHIN_MS = 120_000;
const REBALANCE_WITHIN_MS = 120_000;
const ACCEPTOR_RECOVERY_WITHIN_MS = 60_000;
const GC_WITHIN_MS = 120_000;
/** Nobody asks a node for long that is gone. */
const FAILURE_DETECTION_MS = 8_000;
const ROUND_MS = 500;
/** A run with more events than this does not come to rest. */
const EVENTS_MAX = 50_000_000;

/** The run of a seed, with the options that it draws or with others. */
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

  constructor(seed: number, options: RunOptions, hooks: RunHooks) {
    this.#seed = seed;
    this.#options = options;
    this.#sim = new Simulation({ ...options.simulation, onBug: "keep" });
    this.#reader = this.#sim.client("convergence", { bypassThrottle: true });
    const defaults = this.#isCasRun ? REGISTER_CHECKERS : ALL_CHECKERS;
    this.#checkers = (hooks.checkers ?? defaults).map((make) => make(this.#sim));
    for (const { observer } of this.#checkers) {
      if (observer !== undefined) this.#sim.observe(observer);
    }
    hooks.prepare?.(this.#sim);
  }

  result(): RunResult {
    const random = new Random(this.#seed);
    const workload = new RandomWorkload(this.#sim, random.fork("workload"), this.#options.workload);
    const nemesis = new Nemesis(this.#sim, random.fork("nemesis"), this.#options.nemesis);
    workload.start();
    nemesis.start();
    const { safetyMs, hitsMin = 0 } = this.#options;
    this.#runFor(safetyMs);
    const extensionMs = SAFETY_EXTENSION_MAX * safetyMs - this.#sim.now;
    this.#until(() => nemesis.hits >= hitsMin, extensionMs);
    workload.stop();
    nemesis.stop();
    const { unavailableNodes = 0 } = this.#options;
    if (this.#isCasRun) this.#expectAcceptorRecovery();
    if (unavailableNodes > 0) this.#expectAvailableWithout(unavailableNodes, random.fork("core"));
    this.#heal();
    this.#runCheckers();
    return this.#summary(workload, nemesis);
  }

  get #isHealthy(): boolean {
    return this.#sim.exceptions.length === 0 && this.#sim.events <= EVENTS_MAX;
  }

  #heal(): void {
    const sim = this.#sim;
    sim.phase = "liveness";
    sim.disableFaults();
    if (sim.exceptions.length > 0) return;
    this.#expectBoot();
    this.#expectRebalanced();
    const { epoch } = sim.layout;
    this.#expectQuorumOperations();
    if (this.#isCasRun) this.#expectAcceptorRecovery();
    this.#runFor(this.#drainMs());
    this.#expectConvergence();
    this.#runFor(this.#drainMs());
    this.#expectTombstoneGc();
    // A change that was asked for in the trouble may have been agreed on only now.
    const isLate = sim.layout.epoch > epoch && !sim.isRebalanced;
    if (isLate && this.#isHealthy && this.#findings.length === 0) {
      this.#expectRebalanced();
      this.#expectConvergence();
    }
    this.#expectIdle();
  }

  /**
   * Late messages, and requests and connections that time out: after this long nothing old is left.
   */
  #drainMs(): number {
    const { network, connections, config } = this.#sim.settings;
    const lateMs = this.#options.simulation.network?.lateRate === 0 ? 0 : network.lateMsMax;
    const timeoutMs = Math.max(config.requestTimeoutMs, ...this.#options.workload.timeoutMs);
    return lateMs + (connections.timeoutMs ?? 0) + 2 * timeoutMs + 1_000;
  }

  get #isCasRun(): boolean {
    return this.#options.workload.modes.includes("cas");
  }

  /** Whoever has lost its votes on registers learns them again, and counts like the others. */
  #expectAcceptorRecovery(): void {
    const sim = this.#sim;
    sim.disableFaults();
    const recovering = (): readonly NodeId[] =>
      sim.members.filter((id) => {
        const node = sim.node(id);
        return !node.hasAcceptorState || this.#targets.some((target) => node.isDamaged(target.id));
      });
    // A damaged row is found by whoever looks for it.
    const read = (): void => {
      for (const { key, mode } of this.#targets) this.#reader.get(key, { mode });
    };
    this.#until(() => recovering().length === 0, ACCEPTOR_RECOVERY_WITHIN_MS, read);
    if (!this.#isHealthy) return;
    for (const node of recovering()) {
      this.#report(
        "liveness",
        "L1",
        `${node} did not vote again in ${ACCEPTOR_RECOVERY_WITHIN_MS} ms`,
      );
    }
  }

  /**
   * Some nodes stay away. Those that are left must serve whatever they have enough of; what they do
   * not serve, the core must prove to be impossible.
   */
  #expectAvailableWithout(unavailableNodes: number, random: Random): void {
    const sim = this.#sim;
    if (sim.exceptions.length > 0) return;
    const subset = new HealthySubset(sim, random, unavailableNodes);
    sim.disableFaults();
    subset.isolate();
    const isReady = (): boolean => subset.areUp || sim.exceptions.length > 0;
    sim.runUntil(isReady, { within: BOOT_WITHIN_MS });
    this.#runFor(FAILURE_DETECTION_MS);
    // Not before: that rows were put back a node may learn from a peer that knows a younger boot.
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
    // What is found to be damaged only now may leave too few. And a change of the layout goes on
    // meanwhile: who has left it serves nobody.
    const isInfeasible = ({ target, goal }: LivenessProbe): boolean =>
      !sim.members.includes(node) || subset.infeasibleReason(target, goal) !== undefined;
    this.#untilDone(probes, isInfeasible);
    for (const probe of probes) {
      sim.countEvent(`subset/${probe.goal}`);
      if (probe.isDone || isInfeasible(probe)) continue;
      const detail =
        `${probe.describe()} did not succeed in ${SUCCEED_WITHIN_MS} ms, ` +
        `with ${subset.members.join(" ")} left`;
      this.#report("liveness", probe.goal === "write" ? "L2" : "L1", detail);
    }
  }

  /** A boot that trouble has slowed down goes on at its pace. */
  #expectBoot(): void {
    const sim = this.#sim;
    const areUp = (): boolean => sim.areAllUp || sim.exceptions.length > 0;
    if (sim.runUntil(areUp, { within: BOOT_WITHIN_MS })) return;
    for (const node of sim.nodes.filter((each) => !sim.isUp(each))) {
      this.#report("liveness", "L1", `${node} did not boot in ${BOOT_WITHIN_MS} ms`);
    }
  }

  /** A change of the layout goes on to its end, and everybody has what it owns and nothing else. */
  #expectRebalanced(): void {
    const sim = this.#sim;
    // Who leaves brings home what it keeps for others, also to rows that have to be mended first.
    this.#until(
      () => sim.isRebalanced,
      REBALANCE_WITHIN_MS,
      () => this.#readDivergentKeys(),
    );
    if (sim.isRebalanced || !this.#isHealthy) return;
    const { epoch, change } = sim.layout;
    const stages = change === undefined ? "no change is under way" : change.stages.join("");
    const detail = `layout ${epoch} did not settle in ${REBALANCE_WITHIN_MS} ms: ${stages}`;
    this.#report("liveness", "L1", `${detail}; ${sim.layoutBlockers}`);
  }

  /**
   * Every node must serve every key: a read at quorum, then a write with what it read. One node
   * after the other. Every second key is only read, so that what trouble left behind, siblings and
   * deletions, is still there to be judged.
   */
  #expectQuorumOperations(): void {
    const sim = this.#sim;
    for (const node of sim.members) {
      const probes = this.#targets.map(
        (target, index) =>
          new LivenessProbe(sim, node, target, index % 2 === 0 ? "read-write" : "read"),
      );
      this.#untilDone(probes);
      // By a change that was agreed on late.
      if (!sim.members.includes(node)) continue;
      for (const probe of probes.filter(({ isDone }) => !isDone)) {
        const detail = `${probe.describe()} did not succeed in ${SUCCEED_WITHIN_MS} ms`;
        this.#report("liveness", "L1", detail);
      }
    }
  }

  #untilDone(
    probes: readonly LivenessProbe[],
    isInfeasible: (probe: LivenessProbe) => boolean = () => false,
  ): void {
    const sim = this.#sim;
    const areDone = (): boolean => {
      for (const probe of probes) probe.poll(sim.now, () => isInfeasible(probe));
      return probes.every(({ isDone }) => isDone);
    };
    const feasibilityChanges = (): number =>
      probes.reduce((sum, probe) => sum + probe.feasibilityChanges, 0);
    // What is found to be futile has held up the others for all of its own time, where a node takes
    // few at a time; what is futile no longer, since a row was mended, begins only now.
    let before: number;
    do {
      before = feasibilityChanges();
      if (sim.runUntil(areDone, { within: SUCCEED_WITHIN_MS })) return;
    } while (feasibilityChanges() > before && this.#isHealthy);
  }

  get #targets(): readonly WorkloadKey[] {
    return RandomWorkload.targets(this.#options.workload);
  }

  /**
   * What was kept for nodes that could not be reached is brought to them. Beside that, reading is
   * all that mends so far: each owner reads all others until they agree.
   */
  #expectConvergence(): void {
    const sim = this.#sim;
    const isDone = (): boolean => sim.converged && sim.hints.length === 0;
    this.#until(isDone, CONVERGE_WITHIN_MS, () => this.#readDivergentKeys());
    for (const { node, key } of sim.hints) {
      const detail = `${node} still keeps a hint of ${key} after ${CONVERGE_WITHIN_MS} ms`;
      this.#report("liveness", "L1", detail);
    }
    for (const key of sim.keys.filter((each) => !sim.isConverged(each))) {
      this.#report(
        "liveness",
        "L1",
        `the owners of ${key} still differ after ${CONVERGE_WITHIN_MS} ms`,
      );
    }
  }

  #readDivergentKeys(): void {
    const sim = this.#sim;
    for (const { key, mode, id } of this.#targets) {
      if (sim.isConverged(id)) continue;
      for (const node of sim.replicas(id)) {
        this.#reader.get(key, { mode, node, r: "all" });
        // A damaged row fails a read of all; one that needs fewer finds it and mends it.
        this.#reader.get(key, { mode, node, r: "one" });
      }
    }
  }

  /** With everybody there, nothing that was deleted needs to be remembered. */
  #expectTombstoneGc(): void {
    // What is red already need not be waited for as well.
    if (this.#findings.length > 0) return;
    const sim = this.#sim;
    this.#until(() => sim.tombstones.length === 0, GC_WITHIN_MS);
    for (const { node, key } of sim.tombstones) {
      const detail = `${node} still has the tombstone of ${key} after ${GC_WITHIN_MS} ms`;
      this.#report("liveness", "B3", detail);
    }
  }

  #expectIdle(): void {
    for (const { entry } of this.#sim.pendingOperations) {
      const { operation, key, client, sequence } = entry;
      const description = `${operation} ${key} of ${client} (number ${sequence})`;
      this.#report("liveness", "L1", `${entry.node} never replied to ${description}`);
    }
  }

  #runCheckers(): void {
    const sim = this.#sim;
    sim.phase = "done";
    for (const { node, input, at, error } of sim.exceptions) {
      const where = error.stack ?? error.message;
      this.#report("crash", "node", `${node} at ${at} ms, given a ${input}: ${where}`);
    }
    if (sim.exceptions.length > 0) return;
    for (const checker of this.#checkers) {
      for (const detail of checker.finish(sim)) this.#report("safety", checker.id, detail);
    }
  }

  #summary({ stepsDone }: RandomWorkload, { injections, hits }: Nemesis): RunResult {
    const sim = this.#sim;
    const operations: Record<OperationStatus, number> = { open: 0, ok: 0, fail: 0, info: 0 };
    for (const { status } of [...sim.history, ...sim.registerHistory]) operations[status]++;
    return {
      seed: this.#seed,
      options: this.#options,
      verdict: worstVerdict(this.#findings),
      findings: this.#findings,
      events: sim.events,
      virtualMs: sim.now,
      operations,
      steps: stepsDone,
      injections,
      hits,
      faults: sim.faults,
      eventCounts: sim.eventDetails,
      checked: new Map(this.#checkers.map(({ id, checked }) => [id, checked])),
      traceHash: sim.traceHash,
    };
  }

  /** In rounds, while anything can happen: time stands still once a node has thrown. */
  #until(condition: () => boolean, withinMs: number, beforeRound: () => void = () => {}): void {
    const end = this.#sim.now + withinMs;
    while (!condition() && this.#sim.now < end && this.#isHealthy) {
      beforeRound();
      this.#runFor(ROUND_MS);
    }
  }

  #runFor(ms: number): void {
    const end = this.#sim.now + ms;
    while (this.#sim.now < end && this.#sim.exceptions.length === 0) {
      if (this.#sim.events > EVENTS_MAX) {
        return this.#report("liveness", "L1", `no rest after ${EVENTS_MAX} events`);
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
