/**
 * The environment that the processes of a register scenario share: virtual time, a lossy network
 * and the list of epochs.
 *
 * A process that sees an epoch can look up its voters, just as a node fetches a layout. The
 * processes themselves ensure that none sees an epoch before it has started.
 */
import { assert } from "#src/core/base/assert.ts";
import { ByteReader, ByteWriter } from "#src/core/base/bytes.ts";
import { Random } from "#src/core/base/random.ts";
import type { VoterSets } from "#src/core/cluster/register/joint-quorum.ts";
import type { PaxosMessage } from "#src/core/cluster/register/messages.ts";
import type { AcceptorSet } from "#src/core/cluster/register/round.ts";
import { readRegister, writeRegister } from "#src/core/wire/register-codec.ts";
import { EventLoop } from "#src/sim/subsystems/event-loop.ts";
import type { RegisterScenarioOptions } from "./register-options.ts";

const LATE_FACTOR = 50;

export class RegisterWorld extends EventLoop {
  readonly options: RegisterScenarioOptions;
  readonly random: Random;
  readonly #acceptorSets: readonly AcceptorSet[];
  /** Once true, no messages are lost and no new faults are injected. */
  isHealed = false;

  /** `plan` returns the voters of each epoch. */
  constructor(
    seed: number,
    options: RegisterScenarioOptions,
    plan: (random: Random) => readonly VoterSets[],
  ) {
    super();
    this.options = options;
    this.random = new Random(seed).fork("world");
    this.#acceptorSets = plan(this.random).map((sets, epoch) => ({ epoch, voters: sets }));
  }

  acceptorSet(epoch: number): AcceptorSet {
    const acceptorSet = this.#acceptorSets[epoch];
    assert(acceptorSet !== undefined, "epoch {} has not been planned", epoch);
    return acceptorSet;
  }

  get lastEpoch(): number {
    return this.#acceptorSets.length - 1;
  }

  /** Sends a message, which may be lost, duplicated or heavily delayed. */
  transmit<M extends PaxosMessage>(message: M, deliver: (message: M) => void): void {
    const { lossRate, duplicateRate, usesCodecs } = this.options;
    if (!this.isHealed && this.random.chance(lossRate)) return;
    const delivered = usesCodecs ? roundTrip(message) : message;
    const copies = !this.isHealed && this.random.chance(duplicateRate) ? 2 : 1;
    for (let copy = 0; copy < copies; copy++) this.after(this.#delayMs(), () => deliver(delivered));
  }

  #delayMs(): number {
    const { delayMsMean, lateRate } = this.options;
    const isLate = !this.isHealed && this.random.chance(lateRate);
    return this.random.exponential(isLate ? LATE_FACTOR * delayMsMean : delayMsMean);
  }
}

function roundTrip<M extends PaxosMessage>(message: M): M {
  const writer = new ByteWriter();
  writeRegister(writer, message);
  const read = readRegister(new ByteReader(writer.finish()));
  assert(read?.kind === message.kind, "a {} message did not survive the codec", message.kind);
  return read as M;
}
