/**
 * A simulated process that runs only membership. It can stall, crash and reboot.
 *
 * During a stall, timers are delayed and messages queue up. On resuming, timers run before
 * messages. That is the order of an event loop, and the harder one for a failure detector.
 */
import { DeadlineWheel } from "#src/core/base/deadlines.ts";
import type { Instant } from "#src/core/base/instant.ts";
import type { Random } from "#src/core/base/random.ts";
import type { MemberAddress } from "#src/core/cluster/membership/members.ts";
import type { MembershipConfig } from "#src/core/cluster/membership/membership-config.ts";
import { Membership } from "#src/core/cluster/membership/membership.ts";
import type { MembershipMessage } from "#src/core/cluster/membership/messages.ts";
import type { MembershipEffects } from "#src/core/cluster/membership/membership-env.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { type EventLoop, WakeTimer } from "#src/sim/subsystems/event-loop.ts";
import { NO_READING } from "#src/core/base/clock-reading.ts";

export interface MemberBootParams {
  readonly generation: number;
  readonly config: MembershipConfig;
  readonly clusterId: string;
  readonly members: readonly MemberAddress[];
  readonly removed: readonly NodeId[];
  readonly seeds: readonly string[];
}

export interface MemberProcessDeps {
  readonly index: number;
  readonly id: NodeId;
  readonly address: string;
  readonly random: Random;
  readonly effects: MembershipEffects;
  readonly loop: EventLoop;
}

export class MemberProcess {
  readonly index: number;
  readonly id: NodeId;
  /** Changes only between boots. */
  address: string;
  generation = 0;
  isUp = false;
  hasLeft = false;
  /** The time of the last boot, crash or end of a stall. */
  changedAt: Instant = 0;
  stalledUntil: Instant = Number.NEGATIVE_INFINITY;
  readonly #deps: MemberProcessDeps;
  readonly #timer: WakeTimer;
  #membership: Membership | undefined = undefined;
  #deadlines: DeadlineWheel = new DeadlineWheel();
  #inbox: ((now: Instant) => void)[] = [];

  constructor(deps: MemberProcessDeps) {
    this.#deps = deps;
    this.#timer = new WakeTimer(deps.loop, () => this.#onWake());
    this.index = deps.index;
    this.id = deps.id;
    this.address = deps.address;
  }

  /** The membership instance of the current or last boot. */
  get membership(): Membership {
    return this.#membership!;
  }

  isStalled(now: Instant): boolean {
    return now < this.stalledUntil;
  }

  boot(now: Instant, boot: MemberBootParams): void {
    const { id, random, effects } = this.#deps;
    this.generation = boot.generation;
    this.isUp = true;
    this.hasLeft = false;
    this.changedAt = now;
    this.stalledUntil = Number.NEGATIVE_INFINITY;
    this.#inbox = [];
    this.#timer.cancel();
    this.#deadlines = new DeadlineWheel();
    this.#membership = new Membership({
      clocks: { reading: () => NO_READING, onProbed: () => {} },
      ...boot,
      self: id,
      deadlines: this.#deadlines,
      address: this.address,
      random: random.fork(`boot ${boot.generation}`),
      effects,
    });
    this.#membership.start(now);
    this.#timer.wakeBy(this.#deadlines.earliest);
  }

  crash(now: Instant): void {
    this.isUp = false;
    this.changedAt = now;
    this.#inbox = [];
  }

  stall(now: Instant, ms: number): void {
    if (!this.isUp) return;
    this.stalledUntil = Math.max(this.stalledUntil, now + ms);
    this.changedAt = this.stalledUntil;
    this.#deps.loop.after(this.stalledUntil - now, () => this.#onWake());
  }

  receive(now: Instant, from: NodeId, message: MembershipMessage): void {
    this.run(now, (at) => this.membership.receive(at, from, message));
  }

  /** Runs the input immediately, or when the stall ends. */
  run(now: Instant, input: (now: Instant) => void): void {
    if (!this.isUp) return;
    if (this.isStalled(now)) {
      this.#inbox.push(input);
      return;
    }
    this.#catchUp(now);
    input(now);
    this.#timer.wakeBy(this.#deadlines.earliest);
  }

  #onWake(): void {
    const { now } = this.#deps.loop;
    if (!this.isUp || this.isStalled(now)) return;
    this.#advance(now);
    this.#catchUp(now);
    this.#timer.wakeBy(this.#deadlines.earliest);
  }

  #advance(now: Instant): void {
    this.membership.detectStall(now);
    this.#deadlines.advance(now);
  }

  #catchUp(now: Instant): void {
    if (this.#inbox.length === 0) return;
    this.#advance(now);
    const inputs = this.#inbox;
    this.#inbox = [];
    for (const input of inputs) input(now);
  }
}
