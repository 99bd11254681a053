/**
 * A random membership run with a few members and a sequence of faults.
 *
 * The faults are stalls, crashes, quick restarts, graceful leaves, partitions into halves, one-way
 * cuts between two members, and one-way isolation of a member. Some runs lose and duplicate
 * messages, and lossy runs skip the probabilistic rules. At the end the network heals, the cluster
 * converges and one more member crashes. Other runs start partitioned, with members that know only
 * their seeds.
 */
import { Random } from "#src/core/base/random.ts";
import type { MemberFinding } from "./member-checker.ts";
import { MemberChecker, STALL_MS_MAX } from "./member-checker.ts";
import { MemberCluster } from "./member-cluster.ts";

const FAULT_COUNT = 8;
/** Long enough for every stall and scheduled restart to finish. */
const RECOVERY_MS = 65_000;
const PARTITIONED_MS = 30_000;
/** The number of members that start at once in a run that tests packet size limits. */
const MASS_START_COUNT = 96;

export function runMemberScenario(seed: number): readonly MemberFinding[] {
  const random = new Random(seed);
  const sample = random.fraction();
  if (sample < 0.05) return runMassStart(seed);
  return sample < 0.25 ? runPartitionedStart(seed, random) : new MemberScenario(seed, random).run();
}

/**
 * Members know only names and one or two seeds, and the cluster is partitioned before it forms.
 * Later, some members restart at new addresses.
 */
function runPartitionedStart(seed: number, random: Random): readonly MemberFinding[] {
  const count = random.between(3, 9);
  const indexes = Array.from({ length: count }, (_, index) => index);
  const seeds = indexes.slice(0, random.between(1, 2));
  const cluster = new MemberCluster({ seed, count, seedsOf: () => seeds });
  const checker = new MemberChecker(cluster);
  // A healthy member that has never been reached is declared dead, so `false-deaths` does not
  // apply.
  checker.isLossy = true;
  const left = indexes.filter(() => random.chance(0.5));
  const right = indexes.filter((index) => !left.includes(index));
  for (const cut of [cluster.network.cut(left, right), cluster.network.cut(right, left)]) {
    checker.onCut(cut);
  }
  cluster.startAll();
  cluster.runFor(PARTITIONED_MS);
  cluster.network.healAll();
  checker.onHealed();
  checker.checkConverged();
  for (const index of indexes.filter((one) => !seeds.includes(one) && random.chance(0.5))) {
    cluster.crash(index);
    cluster.after(random.between(0, 60_000), () => cluster.move(index));
  }
  cluster.runFor(RECOVERY_MS);
  checker.isLossy = false;
  checker.checkConverged();
  checker.checkSizes();
  return checker.findings;
}

function runMassStart(seed: number): readonly MemberFinding[] {
  const cluster = new MemberCluster({ seed, count: MASS_START_COUNT });
  const checker = new MemberChecker(cluster);
  cluster.startAll();
  cluster.runFor(20_000);
  checker.checkSizes();
  return checker.findings;
}

class MemberScenario {
  readonly #random: Random;
  readonly #cluster: MemberCluster;
  readonly #checker: MemberChecker;

  constructor(seed: number, random: Random) {
    this.#random = random;
    const count = random.between(3, 8);
    this.#cluster = new MemberCluster({ seed, count });
    this.#checker = new MemberChecker(this.#cluster);
    const lossRate = random.chance(0.25) ? random.fraction() * 0.1 : 0;
    const duplicateRate = random.chance(0.25) ? random.fraction() * 0.2 : 0;
    const delayMsMean = random.chance(0.5) ? 0.5 : random.fraction() * 20;
    this.#cluster.network.options = { delayMs: 0.25, delayMsMean, lossRate, duplicateRate };
    this.#checker.isLossy = lossRate > 0;
  }

  run(): readonly MemberFinding[] {
    const cluster = this.#cluster;
    const random = this.#random;
    cluster.startAll();
    cluster.runFor(5_000);
    for (let fault = 0; fault < FAULT_COUNT; fault++) {
      this.#injectFault(random.pick(cluster.processes).index);
      cluster.runFor(random.chance(0.5) ? random.between(100, 6_000) : random.between(100, 90_000));
    }
    this.#heal();
    cluster.runFor(RECOVERY_MS);
    this.#checker.checkConverged();
    const up = cluster.processes.filter(({ isUp }) => isUp);
    // With three members or fewer, no peers remain to confirm the suspicion.
    if (up.length >= 4 && !this.#checker.isLossy) {
      this.#checker.checkDetection(random.pick(up).index);
    }
    this.#checker.checkSizes();
    return this.#checker.findings;
  }

  #injectFault(index: number): void {
    switch (this.#random.integer(11)) {
      case 0:
      case 1:
        return this.#stall(index, this.#random.between(100, 4_000));
      case 2:
        return this.#stall(index, this.#random.between(100, STALL_MS_MAX));
      case 3:
        return this.#restart(index, 0);
      case 4:
        return this.#restart(index, this.#random.between(1, 60_000));
      case 5:
        return this.#leave(index);
      case 6:
        return this.#partitionInHalves();
      case 7:
        return this.#cut([index], [this.#random.integer(this.#cluster.processes.length)]);
      case 8:
        return this.#cut(this.#others(index), [index]);
      case 9:
        return this.#stallAlternately(index);
      default:
        return this.#heal();
    }
  }

  #stall(index: number, ms: number): void {
    const { now } = this.#cluster;
    this.#cluster.stall(index, ms);
    this.#checker.onUnavailable(index, now, now + ms);
  }

  /** Stalls one member until it is suspected, then stalls the others while it refutes. */
  #stallAlternately(index: number): void {
    this.#stall(index, this.#random.between(3_000, 5_000));
    for (const other of this.#others(index)) {
      const afterMs = this.#random.between(1_500, 3_000);
      this.#cluster.after(afterMs, () => this.#stall(other, STALL_MS_MAX));
    }
  }

  #restart(index: number, afterMs: number): void {
    const { now } = this.#cluster;
    this.#cluster.crash(index);
    this.#checker.onUnavailable(index, now, now + afterMs);
    this.#cluster.after(afterMs, () => this.#cluster.boot(index));
  }

  #leave(index: number): void {
    const process = this.#cluster.processes[index]!;
    if (!process.isUp || process.isStalled(this.#cluster.now)) return;
    this.#cluster.leave(index);
    this.#cluster.after(2_000, () => this.#restart(index, this.#random.between(1, 60_000)));
  }

  #partitionInHalves(): void {
    const { processes } = this.#cluster;
    const left = processes.map(({ index }) => index).filter(() => this.#random.chance(0.5));
    const right = processes.map(({ index }) => index).filter((index) => !left.includes(index));
    this.#cut(left, right);
    this.#cut(right, left);
  }

  #cut(from: readonly number[], to: readonly number[]): void {
    this.#checker.onCut(this.#cluster.network.cut(from, to));
  }

  #heal(): void {
    this.#cluster.network.healAll();
    this.#checker.onHealed();
  }

  #others(index: number): number[] {
    return this.#cluster.processes.map((process) => process.index).filter((one) => one !== index);
  }
}
