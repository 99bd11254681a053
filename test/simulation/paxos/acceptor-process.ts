/**
 * A simulated acceptor node: the core `Acceptor`, a disk with sync latency, and the duties of its
 * caller.
 *
 *     request ─▶ epoch check ─▶ decision ─▶ stored ──sync──▶ durable ─▶ response
 *
 * The node enters a newer epoch as soon as it sees one, and makes that durable before responding. A
 * crash reverts it to its durable state.
 */
import type { Instant } from "#src/core/base/instant.ts";
import { Acceptor, rejection } from "#src/core/cluster/register/acceptor.ts";
import type { PaxosResponse, PaxosRequest } from "#src/core/cluster/register/messages.ts";
import {
  type AcceptorState,
  decodeAcceptorState,
  encodeAcceptorState,
} from "#src/core/cluster/register/acceptor-state.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { RegisterWorld } from "./register-world.ts";

interface Disk {
  readonly vote: AcceptorState | undefined;
  readonly epoch: number;
}

const NEW_DISK: Disk = { vote: undefined, epoch: 0 };

export class AcceptorProcess {
  readonly name: NodeId;
  readonly #world: RegisterWorld;
  readonly #acceptor: Acceptor = new Acceptor();
  #disk: Disk = NEW_DISK;
  #durable: Disk = NEW_DISK;
  #syncedAt: Instant = 0;
  /** Used to ignore callbacks from an earlier boot. */
  #bootCount = 0;
  #isUp = true;

  constructor(name: NodeId, world: RegisterWorld) {
    this.name = name;
    this.#world = world;
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  receive(request: PaxosRequest, reply: (response: PaxosResponse) => void): void {
    if (!this.#isUp) return;
    this.#beginEpoch(request.epoch);
    const { epoch } = this.#disk;
    const isStale = request.epoch < epoch;
    const { voters } = this.#world.acceptorSet(epoch);
    const isOwner = voters.some((set) => set.includes(this.name));
    if (isStale || !isOwner) {
      return reply(rejection(request, isStale ? "stale-epoch" : "not-owner", { epoch }));
    }
    const { stored, response } = this.#acceptor.handle(this.#disk.vote, request);
    if (stored !== undefined) this.#store(stored);
    this.whenDurable(() => {
      if (response !== undefined) reply(response);
    });
  }

  crash(downMs: number): void {
    this.#bootCount++;
    this.#disk = this.#durable;
    this.#isUp = false;
    this.#world.after(downMs, () => (this.#isUp = true));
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

  #beginEpoch(epoch: number): void {
    if (epoch > this.#disk.epoch) this.#disk = { ...this.#disk, epoch };
  }

  #store(vote: AcceptorState): void {
    const usesCodecs = this.#world.options.usesCodecs;
    this.#disk = {
      ...this.#disk,
      vote: usesCodecs ? decodeAcceptorState(encodeAcceptorState(vote)) : vote,
    };
  }
}
