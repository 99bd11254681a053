/**
 * The workers that block on the queues of groups, for `npm run sim -- --blocking`. They wait in the
 * `WaitQueues` of a node and claim what they pop, as the clients of the Redis gateway do.
 *
 * A later push would hide a lost wake-up, so the workers stay when a team leaves its group. Finding
 * `wake-ups` means that an element was left for a worker that stayed asleep.
 */
import type { Random } from "#src/core/base/random.ts";
import { utf8Decode } from "#src/core/base/utf8.ts";
import { callOf, type CommandCall } from "#src/core/commands/command.ts";
import { CLAIM, CLAIM_MS, hasOnlyClaims, RELEASE } from "#src/core/commands/list-claims.ts";
import { isClaimed } from "#src/core/model/crdt/list-positions.ts";
import { type Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { replyOf } from "#src/core/protocol/outcomes.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { type Miss, WaitQueues, type Waiter } from "#src/core/replica/key-watch/wait-queues.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import { storedElements } from "../checks/commands/queues.ts";
import type { Client } from "#src/sim/cluster/client.ts";
import type { CommandEntry } from "#src/sim/cluster/commands.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";

const CLAIM_FIRST = callOf(CLAIM, { from: "first", count: 1, claimMs: CLAIM_MS });
const LIST_COUNT = 8;
const WORKERS_PER_LIST = 2;
const THINK_MS_MEAN = 100;
const TIMEOUT_MS_MEAN = 500;
const RETRY_MS = 500;
const POLL_MS = 100;
const DRAIN_WITHIN_MS = CLAIM_MS + 20_000;
/** This is shorter than the renewal of a watch, so only the write can have woken the worker. */
const WAKE_WITHIN_MS = 500;

/** Pushes to a list through a node, and runs the cluster until that has ended. */
type Push = (node: NodeId) => CommandEntry | undefined;

/** The blocked workers of one node. It is discarded when the node stops. */
interface Gateway {
  readonly node: NodeId;
  readonly queues: WaitQueues;
  readonly waits: Set<Wait>;
}

/** One blocking pop. */
interface Wait extends Waiter {
  readonly gateway: Gateway;
  isRunning: boolean;
  isTimedOut: boolean;
}

export class QueueWorkers {
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #client: Client;
  readonly #safetyMs: number;
  readonly #pushes: Map<Key, Push> = new Map();
  readonly #gateways: Map<NodeId, Gateway> = new Map();
  /** When a worker last started to try each list. */
  readonly #triedAt: Map<Key, number> = new Map();
  #isStopped = false;
  #isPaused = false;

  constructor(sim: Simulation, random: Random, safetyMs: number) {
    this.#sim = sim;
    this.#random = random;
    this.#client = sim.client("queues", { bypassThrottle: true });
    this.#safetyMs = safetyMs;
    sim.observe({
      onCrash: (node) => this.#disconnect(node),
      onFault: (kind, node) => {
        if (kind === "stop") this.#disconnect(node!);
      },
      onEvent: (node, event) => {
        const gateway = this.#gateways.get(node);
        if (event.kind !== "watched-key-changed" || gateway === undefined) return;
        this.#later(gateway, 0, () => gateway.queues.onChanged(event));
      },
    });
  }

  /** Whether the next group should have a queue. They are spread over the fault phase. */
  get needsQueue(): boolean {
    return this.#pushes.size <= LIST_COUNT * Math.min(1, this.#sim.now / this.#safetyMs) + 1;
  }

  /** Starts the workers of a list. Some also wait for the previous list. */
  add(key: Key, push: Push): void {
    this.#pushes.set(key, push);
    this.#sim.receivedElements.set(key, []);
    for (let count = 0; count < WORKERS_PER_LIST; count++) {
      this.#think(this.#random.chance(0.2) ? this.#lists.slice(-2) : [key]);
    }
  }

  get #lists(): readonly Key[] {
    return [...this.#pushes.keys()];
  }

  /** Paused workers postpone their attempts. */
  setPaused(isPaused: boolean): void {
    this.#isPaused = isPaused;
  }

  /**
   * Expects the workers of a converged cluster to empty the lists, and then to wake up for one more
   * push to each. Stops them, and returns the problems.
   */
  finish(): readonly string[] {
    const sim = this.#sim;
    // An operator stops a node that has left the cluster.
    for (const node of sim.nodes) if (!sim.members.includes(node)) this.#disconnect(node);
    const problems = this.#drain();
    if (problems.length === 0) {
      problems.push(...this.#lists.flatMap((key) => this.#probe(key) ?? []));
    }
    this.#isStopped = true;
    for (const gateway of this.#gateways.values()) {
      for (const wait of gateway.waits) this.#timeOut(wait);
    }
    return problems;
  }

  /** A clock that has jumped back extends a claim, so only those that expire in time count. */
  #drain(): string[] {
    const sim = this.#sim;
    const clockOf = (key: Key): number =>
      Math.min(...sim.replicas(key).map((node) => sim.node(node).clockMs));
    const horizons = new Map(this.#lists.map((key) => [key, clockOf(key) + CLAIM_MS]));
    const findLeft = (): string[] =>
      this.#lists.flatMap((key) =>
        [...storedElements(sim, sim.replicas(key)[0]!, key)]
          .filter(([position]) => !isClaimed(position, horizons.get(key)!))
          .map(([, value]) => `no worker took ${value} from ${key} in ${DRAIN_WITHIN_MS} ms`),
      );
    const end = sim.now + DRAIN_WITHIN_MS;
    while (sim.now < end && findLeft().length > 0) sim.runFor(POLL_MS);
    return findLeft();
  }

  #probe(key: Key): string | undefined {
    const sim = this.#sim;
    sim.runFor(this.#random.exponential(POLL_MS));
    const waits = [...this.#gateways.values()].flatMap((gateway) => [...gateway.waits]);
    const isAsleep =
      waits.some((wait) => wait.keys.includes(key)) &&
      waits.every((wait) => {
        return !wait.keys.includes(key) || !wait.isRunning;
      });
    const entry = this.#pushes.get(key)!(this.#random.pick(sim.members))?.call;
    if (!isAsleep || entry?.status !== "ok") return undefined;
    const isTried = (): boolean => this.#triedAt.get(key)! >= entry.invokedAt;
    // During the push, a worker may have begun to try its other list, and it finishes that first.
    const isBusy = (wait: Wait): boolean =>
      wait.isRunning && wait.keys.includes(key) && wait.gateway.waits.has(wait);
    sim.runUntil(() => isTried() || !waits.some(isBusy), { within: DRAIN_WITHIN_MS });
    if (sim.runUntil(isTried, { within: WAKE_WITHIN_MS })) return undefined;
    return `the push to ${key} at ${entry.invokedAt} ms woke no worker in ${WAKE_WITHIN_MS} ms`;
  }

  #think(keys: readonly Key[]): void {
    this.#sim.after(this.#random.exponential(THINK_MS_MEAN), () => this.#block(keys));
  }

  #block(keys: readonly Key[]): void {
    const sim = this.#sim;
    if (this.#isStopped) return;
    const node = this.#random.pick(sim.members);
    if (!sim.isUp(node)) return this.#think(keys);
    const gateway = this.#gateways.get(node) ?? {
      node,
      queues: new WaitQueues((key, action) => sim.node(node).watchKey(key, action)),
      waits: new Set(),
    };
    this.#gateways.set(node, gateway);
    const wait: Wait = {
      keys,
      consumes: true,
      gateway,
      isRunning: false,
      isTimedOut: false,
      attempt: (changed) => this.#attempt(wait, [...changed], "empty"),
    };
    gateway.waits.add(wait);
    gateway.queues.add(wait);
    if (sim.phase !== "safety" || !this.#random.chance(0.4)) return;
    this.#later(gateway, this.#random.exponential(TIMEOUT_MS_MEAN), () => this.#timeOut(wait));
  }

  #attempt(wait: Wait, [key, ...rest]: readonly Key[], miss: Miss): void {
    const { gateway } = wait;
    wait.isRunning = key !== undefined;
    if (key === undefined) {
      if (wait.isTimedOut) return this.#end(wait);
      return gateway.queues.onMiss(wait, miss);
    }
    // Requests without a quorum would take the few in-flight permits that this phase's probes need.
    if (this.#sim.phase === "subset" || this.#isPaused) {
      return this.#later(gateway, RETRY_MS, () => this.#attempt(wait, [key, ...rest], miss));
    }
    this.#triedAt.set(key, this.#sim.now);
    const onOutcome = (outcome: CallOutcome): void => {
      if (outcome.kind !== "reply") return this.#attempt(wait, rest, "failed");
      const { parts, summary } = replyOf(CLAIM_FIRST, outcome);
      const [taken] = parts;
      if (taken === undefined) {
        const isContended = miss === "empty" && hasOnlyClaims(summary);
        return this.#attempt(wait, rest, isContended ? "later" : miss);
      }
      // Some workers are gone before the reply, and their claim must expire.
      if (this.#sim.phase !== "safety" || !this.#random.chance(0.05)) {
        this.#sim.receivedElements.get(key)!.push(utf8Decode(taken[1])!);
        const release = callOf(RELEASE, { names: [taken[0]], isDelivered: true });
        this.#release(gateway, key, release, this.#sim.now + CLAIM_MS);
      }
      this.#end(wait);
    };
    this.#send(gateway.node, key, CLAIM_FIRST, (outcome) => {
      this.#later(gateway, 0, () => onOutcome(outcome));
    });
  }

  #release(gateway: Gateway, key: Key, call: CommandCall, until: number): void {
    this.#send(gateway.node, key, call, ({ kind }) => {
      if (kind !== "failed" || this.#sim.now >= until || this.#isQuiet) return;
      this.#later(gateway, RETRY_MS, () => this.#release(gateway, key, call, until));
    });
  }

  get #isQuiet(): boolean {
    return this.#isStopped || this.#sim.phase === "subset";
  }

  #timeOut(wait: Wait): void {
    wait.isTimedOut = true;
    if (!wait.isRunning && wait.gateway.waits.has(wait)) this.#end(wait);
  }

  #end(wait: Wait): void {
    wait.gateway.waits.delete(wait);
    wait.gateway.queues.remove(wait);
    this.#think(wait.keys);
  }

  #disconnect(node: NodeId): void {
    for (const { keys } of this.#gateways.get(node)?.waits ?? []) this.#think(keys);
    this.#gateways.delete(node);
  }

  /** Runs `action` outside of any input of a node, unless the gateway's node has stopped. */
  #later(gateway: Gateway, ms: number, action: () => void): void {
    this.#sim.after(ms, () => {
      if (this.#gateways.get(gateway.node) === gateway) action();
    });
  }

  #send(
    node: NodeId,
    key: Key,
    call: CommandCall,
    onOutcome: (outcome: CallOutcome) => void,
  ): void {
    const request = clientRequest({ operation: "mutate", key, body: call });
    const operation = this.#client.send(request, node);
    operation.onDone = () => onOutcome(operation.outcome!);
    if (operation.isDone) operation.onDone();
  }
}
