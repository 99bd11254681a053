/**
 * A simulated acceptor node: the core `Acceptor`, a disk with sync latency, and the duties of its
 * caller.
 *
 *     request ─▶ epoch check ─▶ decision ─▶ stored ──sync──▶ durable ─▶ response
 *
 * The node enters a newer epoch as soon as it sees one, and makes that durable before responding. A
 * crash reverts it to its durable state. After losing its disk, it recovers its state from the
 * other acceptors.
 */
import type { Instant } from "../../../core/base/instant.ts";
import { Acceptor, rejection } from "../../../core/consensus/paxos/acceptor.ts";
import type { PaxosResponse, PaxosRequest } from "../../../core/consensus/paxos/messages.ts";
import { Proposer } from "../../../core/consensus/paxos/proposer.ts";
import { RegisterRecovery } from "../../../core/consensus/paxos/recovery.ts";
import {
  type StoredRegister,
  decodeFloor,
  decodeAcceptorState,
  encodeFloor,
  encodeAcceptorState,
} from "../../../core/consensus/paxos/acceptor-state.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import { NO_BALLOT, PROPOSER_ID_LIMIT } from "../../../core/protocol/ballot.ts";
import { REGISTER_KEY, type RegisterWorld } from "./register-world.ts";

interface Disk {
  readonly stored: StoredRegister;
  readonly epoch: number;
  readonly isVoting: boolean;
}

const NEW_DISK: Disk = {
  stored: { vote: undefined, floor: NO_BALLOT },
  epoch: 0,
  isVoting: true,
};
const RECOVERY_RETRY_MS = 20;

export class AcceptorProcess {
  readonly name: NodeId;
  readonly #world: RegisterWorld;
  readonly #others: () => readonly AcceptorProcess[];
  readonly #acceptor: Acceptor = new Acceptor();
  #proposer: Proposer;
  #disk: Disk = NEW_DISK;
  #durable: Disk = NEW_DISK;
  #syncedAt: Instant = 0;
  /** Used to ignore callbacks from an earlier boot. */
  #bootCount = 0;
  #recoveries = 0;
  #isUp = true;

  constructor(name: NodeId, world: RegisterWorld, others: () => readonly AcceptorProcess[]) {
    this.name = name;
    this.#world = world;
    this.#others = others;
    this.#proposer = this.#boot();
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  get isVoting(): boolean {
    return this.#durable.isVoting;
  }

  get vote(): StoredRegister["vote"] {
    return this.#disk.stored.vote;
  }

  receive(request: PaxosRequest, reply: (response: PaxosResponse) => void): void {
    if (!this.#isUp) return;
    this.#beginEpoch(request.epoch);
    const { epoch } = this.#disk;
    const isStale = request.epoch < epoch;
    const { voters } = this.#world.acceptorSet(epoch);
    const isOwner = voters.some((set) => set.includes(this.name));
    if (isStale || !isOwner) {
      if (request.kind === "remove") return;
      return reply(rejection(request, isStale ? "stale-epoch" : "not-owner", { epoch }));
    }
    this.#acceptor.isVoting = this.#disk.isVoting;
    const { stored, response } = this.#acceptor.handle(this.#disk.stored, request);
    if (stored !== undefined) this.#store(stored);
    this.whenDurable(() => {
      if (response !== undefined) reply(response);
    });
  }

  crash(downMs: number, losesDisk: boolean): void {
    this.#bootCount++;
    if (losesDisk) this.#durable = { ...NEW_DISK, isVoting: false };
    this.#disk = this.#durable;
    this.#isUp = false;
    this.#world.after(downMs, () => this.#restart());
  }

  /** Calls `durable` once the current state is durable. Callbacks run in the order of the calls. */
  whenDurable(durable: () => void): void {
    const { now, random, options } = this.#world;
    const bootCount = this.#bootCount;
    const disk = this.#disk;
    if (options.syncMsMean === 0) {
      this.#durable = disk;
      return durable();
    }
    this.#syncedAt = Math.max(this.#syncedAt, now + random.exponential(options.syncMsMean));
    this.#world.after(this.#syncedAt - now, () => {
      if (bootCount !== this.#bootCount) return;
      this.#durable = disk;
      durable();
    });
  }

  #boot(): Proposer {
    return new Proposer(this.#world.random.integer(PROPOSER_ID_LIMIT), 0);
  }

  #restart(): void {
    this.#isUp = true;
    this.#proposer = this.#boot();
    if (!this.#disk.isVoting) this.#recover(this.#world.beginFence(), this.#bootCount);
  }

  /**
   * Recovers the state in an epoch that started after the disk was lost, retrying until it
   * succeeds.
   */
  #recover(epoch: number, bootCount: number): void {
    if (bootCount !== this.#bootCount || this.#disk.isVoting) return;
    const { random } = this.#world;
    const send = (to: NodeId, request: PaxosRequest): void => {
      const acceptor = this.#others().find(({ name }) => name === to)!;
      this.#world.transmit(request, (received) =>
        acceptor.receive(received, (response) =>
          this.#world.transmit(response, (delivered) => onResponse(to, delivered)),
        ),
      );
    };
    const baseDeps = { self: this.name, key: REGISTER_KEY, isUp: () => true, send };
    const recovery = new RegisterRecovery(
      { id: ++this.#recoveries, proposer: this.#proposer, ...baseDeps },
      this.#world.acceptorSet(epoch),
    );
    const onResponse = (from: NodeId, response: PaxosResponse): void => {
      if (bootCount !== this.#bootCount || this.#disk.isVoting) return;
      recovery.onResponse(from, response);
      const { outcome } = recovery;
      if (outcome === undefined || outcome === "failed") return;
      this.#beginEpoch(epoch);
      this.#disk = { ...this.#disk, isVoting: true };
      this.#store(outcome);
      this.whenDurable(() => {});
    };
    recovery.start();
    this.#world.after(RECOVERY_RETRY_MS * (1 + random.fraction()), () =>
      this.#recover(epoch, bootCount),
    );
  }

  #beginEpoch(epoch: number): void {
    if (epoch > this.#disk.epoch) this.#disk = { ...this.#disk, epoch };
  }

  #store(stored: StoredRegister): void {
    const usesCodecs = this.#world.options.usesCodecs;
    this.#disk = { ...this.#disk, stored: usesCodecs ? roundTripRows(stored) : stored };
  }
}

function roundTripRows({ vote, floor }: StoredRegister): StoredRegister {
  return {
    vote: vote === undefined ? undefined : decodeAcceptorState(encodeAcceptorState(vote)),
    floor: decodeFloor(encodeFloor(floor))!,
  };
}
