/**
 * A random run of one Paxos register with clients, proposers and acceptors. The network loses,
 * duplicates and delays messages, nodes crash, and voters change.
 * The client history is checked for linearizability (checker `linearizability`).
 *
 *     clients ─▶ proposers ─▶ lossy network ─▶ acceptors ─▶ slow disks      then: heal, read again
 */
import type { NodeId } from "#src/core/model/node-id.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import type { Random } from "#src/core/base/random.ts";
import type { VoterSets } from "#src/core/cluster/register/joint-quorum.ts";
import type {
  LinearizabilityVerdict,
  RegisterEvent,
} from "../../support/simulator/checks/linearizability.ts";
import { checkLinearizability } from "../../support/simulator/checks/linearizability.ts";
import { AcceptorProcess } from "./acceptor-process.ts";
import { ProposerProcess } from "./proposer-process.ts";
import { SimulatedRegisterClient } from "./register-client.ts";
import type { RegisterScenarioOptions } from "./register-options.ts";
import { randomRegisterOptions } from "./register-options.ts";
import { RegisterWorld } from "./register-world.ts";

export interface RegisterScenarioResult {
  readonly verdict: LinearizabilityVerdict;
  /** Whether the register was readable after the faults ended. */
  readonly isReadable: boolean;
  readonly history: readonly RegisterEvent[];
  readonly events: number;
  /** Counts of outcomes and faults, which show whether the run exercised anything. */
  readonly counts: ReadonlyMap<string, number>;
}

const RUN_MS_MAX = 60_000;
const HEAL_MS = 5_000;
const CHECKER_STEPS_MAX = 200_000;

export function runRegisterScenario(
  seed: number,
  options: RegisterScenarioOptions = randomRegisterOptions(seed),
): RegisterScenarioResult {
  return new RegisterScenario(seed, options).run();
}

class RegisterScenario {
  readonly #world: RegisterWorld;
  readonly #random: Random;
  readonly #acceptors: Map<NodeId, AcceptorProcess> = new Map();
  readonly #proposers: readonly ProposerProcess[];
  readonly #clients: readonly SimulatedRegisterClient[];
  readonly #history: Set<RegisterEvent> = new Set();
  readonly #counts: Map<string, number> = new Map();

  constructor(seed: number, options: RegisterScenarioOptions) {
    const { acceptors, changesAcceptors, proposers, clients } = options;
    const names = Array.from({ length: changesAcceptors ? 2 * acceptors : acceptors }, (_, index) =>
      nodeId(`a${index}`),
    );
    this.#world = new RegisterWorld(seed, options, (random) =>
      changesAcceptors ? planAcceptorSets(random, names, acceptors) : [[names]],
    );
    this.#random = this.#world.random.fork("faults");
    for (const name of names) {
      this.#acceptors.set(name, new AcceptorProcess(name, this.#world));
    }
    this.#proposers = Array.from(
      { length: proposers },
      () => new ProposerProcess(this.#world, this.#acceptors),
    );
    this.#clients = Array.from(
      { length: clients },
      (_, index) => new SimulatedRegisterClient(index, this.#world, this.#proposers, this.#history),
    );
  }

  run(): RegisterScenarioResult {
    const world = this.#world;
    const { faultMsMean } = world.options;
    for (const client of this.#clients) client.start();
    this.#repeat(faultMsMean, () => this.#injectFault());
    world.runFor(RUN_MS_MAX, () => this.#clients.every(({ isDone }) => isDone));
    world.isHealed = true;
    const [reader] = this.#clients;
    reader!.finalRead();
    world.runFor(HEAL_MS, () => reader!.isDone);
    const history = [...this.#history];
    return {
      verdict: checkLinearizability(history, CHECKER_STEPS_MAX),
      isReadable: this.#clients.every(({ isDone }) => isDone),
      history,
      events: world.events,
      counts: this.#total(),
    };
  }

  #repeat(everyMsMean: number, action: () => void): void {
    if (everyMsMean === 0) return;
    this.#world.after(this.#random.exponential(everyMsMean), () => {
      if (this.#world.isHealed) return;
      action();
      this.#repeat(everyMsMean, action);
    });
  }

  #injectFault(): void {
    const { downMsMean } = this.#world.options;
    if (this.#random.chance(0.2)) {
      this.#count("proposer crashed");
      return this.#random.pick(this.#proposers).crash();
    }
    const all = [...this.#acceptors.values()];
    const acceptor = this.#random.pick(all);
    if (!acceptor.isUp) return;
    this.#count("acceptor crashed");
    acceptor.crash(this.#random.exponential(downMsMean));
  }

  #count(name: string): void {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
  }

  #total(): ReadonlyMap<string, number> {
    const { changesAcceptors } = this.#world.options;
    const epochs = this.#proposers.map(({ epoch }) => epoch);
    if (changesAcceptors) this.#counts.set("moved", Math.max(...epochs));
    for (const { counts } of this.#clients) {
      for (const [name, count] of counts) {
        this.#counts.set(name, (this.#counts.get(name) ?? 0) + count);
      }
    }
    return this.#counts;
  }
}

/** Plans three successive voter sets, with a joint epoch between each pair. */
function planAcceptorSets(
  random: Random,
  names: readonly NodeId[],
  size: number,
): readonly VoterSets[] {
  const [first, second, third] = [1, 2, 3].map(() => {
    const order = [...names];
    random.shuffle(order);
    return order.slice(0, size);
  });
  return [[first!], [first!, second!], [second!], [second!, third!], [third!]];
}
