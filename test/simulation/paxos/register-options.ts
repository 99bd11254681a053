/**
 * The options of a register scenario, drawn from its seed: process counts, network quality and
 * fault rates.
 */
import { Random } from "#src/core/base/random.ts";

export interface RegisterScenarioOptions {
  readonly acceptors: number;
  readonly proposers: number;
  readonly clients: number;
  /** The number of operations per client. */
  readonly operations: number;
  readonly thinkMsMean: number;
  readonly delayMsMean: number;
  readonly lossRate: number;
  readonly duplicateRate: number;
  /** The fraction of messages that take 50 times as long. */
  readonly lateRate: number;
  /** The mean sync latency, or 0 for an instant disk. */
  readonly syncMsMean: number;
  /** The mean interval between faults, or 0 for none. */
  readonly faultMsMean: number;
  readonly downMsMean: number;
  /** The fraction of operations that are reads. */
  readonly readRate: number;
  /** The fraction of the remaining operations that are unconditional writes. */
  readonly blindRate: number;
  /** Whether the register stores its own epoch and moves to other acceptors. */
  readonly changesAcceptors: boolean;
  /** Whether messages and rows pass through their codecs. */
  readonly usesCodecs: boolean;
  /** Bounds a proposer's initial ballot counter. */
  readonly countersMax: number;
}

export function randomRegisterOptions(seed: number): RegisterScenarioOptions {
  const random = new Random(seed);
  const changesAcceptors = random.chance(0.3);
  return {
    acceptors: random.chance(0.7) ? 3 : 5,
    proposers: random.between(1, 3),
    clients: random.between(2, 4),
    operations: random.between(3, 7),
    thinkMsMean: random.pick([1, 10, 40]),
    delayMsMean: random.pick([1, 5]),
    lossRate: random.pick([0, 0.05, 0.2]),
    duplicateRate: random.pick([0, 0.1, 0.3]),
    lateRate: random.pick([0, 0.02, 0.1]),
    syncMsMean: random.pick([0, 2]),
    faultMsMean: random.pick([0, 20, 80]),
    downMsMean: random.pick([2, 20]),
    readRate: random.pick([0.3, 0.6]),
    blindRate: 0.4,
    changesAcceptors,
    usesCodecs: random.chance(0.1),
    countersMax: random.pick([1, 50]),
  };
}
