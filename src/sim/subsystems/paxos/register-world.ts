/**
 * What the processes of a run share: virtual time, a bad network, and the list of epochs.
 *
 * Whoever hears of an epoch can look up who votes in it, as a node fetches a layout. Nobody hears
 * of one that has not begun: that is up to the processes.
 */
import { assert } from "../../../core/base/assert.ts";
import { ByteReader, ByteWriter } from "../../../core/base/bytes.ts";
import { Random } from "../../../core/base/random.ts";
import type { VoterSets } from "../../../core/consensus/paxos/joint-quorum.ts";
import type { PaxosMessage } from "../../../core/consensus/paxos/messages.ts";
import type { AcceptorSet } from "../../../core/consensus/paxos/round.ts";
import { keyOf, type Key } from "../../../core/model/ring/key.ts";
import { readRegister, writeRegister } from "../../../core/wire/register-codec.ts";
import { EventLoop } from "../event-loop.ts";
import type { RegisterScenarioOptions } from "./register-options.ts";

export const REGISTER_KEY: Key = keyOf("sim", "register");

const LATE_FACTOR = 50;

export class RegisterWorld extends EventLoop {
  readonly options: RegisterScenarioOptions;
  readonly random: Random;
  readonly #acceptorSets: AcceptorSet[];
  /** No faults from then on: messages arrive, and what is down comes up. */
  isHealed = false;

  /** `plan`: who votes in each epoch. */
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

  /** The same acceptors, in an epoch of its own: a fence. */
  beginFence(): number {
    const { voters } = this.#acceptorSets.at(-1)!;
    return this.#acceptorSets.push({ epoch: this.#acceptorSets.length, voters }) - 1;
  }

  /** Now and then a message is lost, comes twice, or very late. */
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
  assert(read?.kind === message.kind, "{} did not arrive", message.kind);
  return read as M;
}
