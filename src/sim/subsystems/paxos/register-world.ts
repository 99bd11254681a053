/**
 * What the processes of a run share: virtual time, a bad network, and the list of epochs.
 *
 * Whoever hears of an epoch can look up who votes in it, as a node fetches a layout. Nobody hears
 * of one that has not begun: that is up to the processes.
 */
import { assert } from "../../../core/base/assert.ts";
import { ByteReader, ByteWriter } from "../../../core/base/bytes.ts";
import type { Instant } from "../../../core/base/instant.ts";
import { Random } from "../../../core/base/random.ts";
import type { Voters } from "../../../core/consensus/paxos/majorities.ts";
import type { RegisterMessage } from "../../../core/consensus/paxos/messages.ts";
import type { Electorate } from "../../../core/consensus/paxos/round.ts";
import { keyOf, type Key } from "../../../core/model/ring/key.ts";
import { readRegister, writeRegister } from "../../../core/wire/register-codec.ts";
import { Scheduler } from "../../cluster/scheduler.ts";
import type { RegisterOptions } from "./register-options.ts";

export const REGISTER_KEY: Key = keyOf("sim", "register");

const LATE_FACTOR = 50;

export class RegisterWorld {
  readonly options: RegisterOptions;
  readonly random: Random;
  readonly #scheduler: Scheduler = new Scheduler();
  readonly #electorates: Electorate[];
  /** No faults from then on: messages arrive, and what is down comes up. */
  isHealed = false;

  /** `plan`: who votes in each epoch. */
  constructor(seed: number, options: RegisterOptions, plan: (random: Random) => readonly Voters[]) {
    this.options = options;
    this.random = new Random(seed).fork("world");
    this.#electorates = plan(this.random).map((sets, epoch) => ({ epoch, voters: sets }));
  }

  get now(): Instant {
    return this.#scheduler.now;
  }

  get events(): number {
    return this.#scheduler.executed;
  }

  electorate(epoch: number): Electorate {
    const electorate = this.#electorates[epoch];
    assert(electorate !== undefined, "epoch {} has not been planned", epoch);
    return electorate;
  }

  get lastEpoch(): number {
    return this.#electorates.length - 1;
  }

  /** The same acceptors, in an epoch of its own: a fence. */
  beginFence(): number {
    const { voters } = this.#electorates.at(-1)!;
    return this.#electorates.push({ epoch: this.#electorates.length, voters }) - 1;
  }

  after(delayMs: number, action: () => void): void {
    this.#scheduler.act(delayMs, action);
  }

  /** Now and then a message is lost, comes twice, or very late. */
  carry<M extends RegisterMessage>(message: M, deliver: (message: M) => void): void {
    const { lossRate, duplicateRate, hasBytes } = this.options;
    if (!this.isHealed && this.random.chance(lossRate)) return;
    const carried = hasBytes ? overWire(message) : message;
    const copies = !this.isHealed && this.random.chance(duplicateRate) ? 2 : 1;
    for (let copy = 0; copy < copies; copy++) this.after(this.#delayMs(), () => deliver(carried));
  }

  run(until: () => boolean, limitMs: number): void {
    while (!until()) {
      const event = this.#scheduler.next(limitMs);
      if (event === undefined) return;
      event.action!();
    }
  }

  #delayMs(): number {
    const { delayMsMean, lateRate } = this.options;
    const isLate = !this.isHealed && this.random.chance(lateRate);
    return this.random.exponential(isLate ? LATE_FACTOR * delayMsMean : delayMsMean);
  }
}

function overWire<M extends RegisterMessage>(message: M): M {
  const writer = new ByteWriter();
  writeRegister(writer, message);
  const read = readRegister(new ByteReader(writer.finish()));
  assert(read?.kind === message.kind, "{} did not arrive", message.kind);
  return read as M;
}
