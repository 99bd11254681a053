/**
 * What a run of the register is like, drawn from its seed: how many take part, how bad the network
 * is, and which of the rare things happen in it.
 */
import { Random } from "../../../core/base/random.ts";

export interface RegisterScenarioOptions {
  readonly acceptors: number;
  readonly proposers: number;
  readonly clients: number;
  /** Of each client. */
  readonly operations: number;
  readonly thinkMsMean: number;
  readonly delayMsMean: number;
  readonly lossRate: number;
  readonly duplicateRate: number;
  /** Of the messages, those that take fifty times as long. */
  readonly lateRate: number;
  /** 0 for a disk that takes no time. */
  readonly syncMsMean: number;
  /** From one fault to the next; 0 for none. */
  readonly faultMsMean: number;
  readonly downMsMean: number;
  /** Of the faults, those that take an acceptor's disk. */
  readonly diskLossRate: number;
  /** Of the operations, those that read, and those that delete. */
  readonly readRate: number;
  readonly deleteRate: number;
  /** Of the others, those that do not mind what they replace. */
  readonly blindRate: number;
  /** From one removal of a tombstone to the next; 0 for none. */
  readonly removalMsMean: number;
  /** Whether the register says who votes on it, and other acceptors take over. */
  readonly changesAcceptors: boolean;
  /** Whether a proposer keeps its turns. */
  readonly usesPreparedBallots: boolean;
  /** Whether messages and rows are made into bytes and read again. */
  readonly usesCodecs: boolean;
  /** Up to here a proposer has counted already when it boots, on other registers. */
  readonly countersMax: number;
}

export function randomRegisterOptions(seed: number): RegisterScenarioOptions {
  const random = new Random(seed);
  const changesAcceptors = random.chance(0.3);
  const hasDeletions = !changesAcceptors && random.chance(0.6);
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
    diskLossRate: changesAcceptors ? 0 : random.pick([0, 0.5]),
    readRate: random.pick([0.3, 0.6]),
    deleteRate: hasDeletions ? 0.2 : 0,
    blindRate: 0.4,
    removalMsMean: hasDeletions ? 30 : 0,
    changesAcceptors,
    usesPreparedBallots: random.chance(0.7),
    usesCodecs: random.chance(0.1),
    countersMax: random.pick([1, 50]),
  };
}
