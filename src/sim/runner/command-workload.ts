/**
 * Clients that send the commands of `command-generator.ts` to the buckets of a run.
 *
 * The clients form teams. A team works on one group of keys, and then starts a new one in any of
 * the buckets. A team of one client sends its commands in sequence. Groups are short, so that a
 * search for a serial order is fast, and a fault that ends a promise affects few commands.
 */
import type { Random } from "../../core/base/random.ts";
import type { BucketMode } from "../../core/protocol/requests.ts";
import { CommandClient } from "../cluster/command-client.ts";
import { type Command, type CommandEntry, keysOf } from "../cluster/commands.ts";
import type { Simulation } from "../cluster/simulation.ts";
import { CommandGenerator, type GroupShape } from "./command-generator.ts";
import type { WorkloadOptions } from "./workload.ts";

export interface CommandOptions {
  /** The number of clients in each team. */
  readonly teams: readonly number[];
  readonly thinkMsMean: number;
  readonly commandsMax: number;
  /** One of these is drawn for each group. */
  readonly shapes: readonly GroupShape[];
  /** The probability that a group uses TTLs. */
  readonly expiryRate: number;
  /** The probability that a replica coordinates a concurrent command itself, as in a failover. */
  readonly failoverRate: number;
}

const COMMANDS_PER_GROUP = 60;
/** Each unknown outcome multiplies the orders that a search must try. */
const UNKNOWN_PER_GROUP = 3;
const BURST_MS_MEAN = 2;
const FINAL_READ_ATTEMPTS = 20;

interface Group {
  readonly mode: BucketMode;
  readonly generator: CommandGenerator;
  readonly client: CommandClient;
  commandsLeft: number;
  unknownLeft: number;
}

interface Team {
  readonly size: number;
  group: Group;
}

export class CommandWorkload {
  /** The steps performed. Their numbers are negative, unlike those of `RandomWorkload`. */
  readonly stepsDone: number[] = [];
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #options: CommandOptions;
  readonly #workload: WorkloadOptions;
  readonly #groups: Group[] = [];
  #steps = 0;
  #isStopped = false;

  constructor(sim: Simulation, random: Random, options: CommandOptions, workload: WorkloadOptions) {
    this.#sim = sim;
    this.#random = random;
    this.#options = options;
    this.#workload = workload;
  }

  start(): void {
    for (const [at, size] of this.#options.teams.entries()) {
      const team = { size, group: this.#newGroup(size) };
      for (let client = 0; client < size; client++) {
        this.#think(team, this.#random.fork(`client ${at} ${client}`));
      }
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Reads the final state of every key. Returns a message if a read has failed. */
  finish(): readonly string[] {
    for (const group of this.#groups) {
      const failed = group.generator.finalReads().find((read) => !this.#read(group, read));
      if (this.#sim.exceptions.length > 0) break;
      if (failed !== undefined) return [`the final read of ${keysOf(failed)[0]} did not succeed`];
    }
    return [];
  }

  #read({ client, mode }: Group, read: Command): boolean {
    const r = mode === "linearizable" ? "default" : "all";
    for (let attempt = 0; attempt < FINAL_READ_ATTEMPTS; attempt++) {
      const node = this.#random.pick(this.#sim.members);
      if (client.run(read, node, { r })?.status === "ok") return true;
    }
    return false;
  }

  #newGroup(clients: number): Group {
    const sim = this.#sim;
    const number = this.#groups.length;
    const random = this.#random.fork(`group ${number}`);
    const mode = random.pick(this.#workload.modes);
    const client = new CommandClient(sim, mode);
    const generator = new CommandGenerator(random, {
      number,
      shape: random.pick(this.#options.shapes),
      hasTtls: random.chance(this.#options.expiryRate),
      checkable: () => client.checkable,
      clockMs: () => sim.node(sim.nodes[0]!).clockMs,
    });
    // In an available bucket, a write with an unknown outcome is concurrent with all later ones.
    const unknownLeft = clients === 1 ? 1 : UNKNOWN_PER_GROUP;
    const group = { mode, generator, client, commandsLeft: COMMANDS_PER_GROUP, unknownLeft };
    this.#groups.push(group);
    return group;
  }

  /** The clients of a team send in bursts, so that their commands overlap. */
  #think(team: Team, random: Random): void {
    const { thinkMsMean } = this.#options;
    let waitMs = random.exponential(thinkMsMean / 2);
    if (team.size > 1) {
      waitMs += thinkMsMean - ((this.#sim.now + waitMs) % thinkMsMean);
      waitMs += random.exponential(BURST_MS_MEAN);
    }
    this.#sim.after(waitMs, () => this.#step(team, random));
  }

  #step(team: Team, random: Random): void {
    const sim = this.#sim;
    if (this.#isStopped || this.#steps >= this.#options.commandsMax) return;
    if (team.group.commandsLeft <= 0 || team.group.unknownLeft <= 0) {
      team.group = this.#newGroup(team.size);
    }
    const { group } = team;
    const step = -++this.#steps;
    const command = group.generator.next();
    const node = this.#drawNode(random, group, command);
    const forwarded = team.size > 1 && random.chance(this.#options.failoverRate);
    const options = { ignoresContext: random.chance(0.5), forwarded };
    group.commandsLeft--;
    if (this.#workload.skipped.includes(step)) return this.#think(team, random);
    this.stepsDone.push(step);
    // A request takes the fast path only if it arrives together with another one.
    if (sim.settings.turnMsMax > 0) sim.client("bystander").get("bystander", { node });
    group.client.send(command, node, options, (entry: CommandEntry) => {
      if (entry.status === "info") group.unknownLeft--;
      group.generator.onDone(entry);
      this.#think(team, random);
    });
  }

  /** A client soon stops using a node that does not respond. */
  #drawNode(random: Random, { client }: Group, command: Command): string {
    const sim = this.#sim;
    const replicas = sim.replicas(client.keyOf(keysOf(command)[0]!));
    const nodes = random.chance(this.#workload.replicaRate) ? replicas : sim.nodes;
    const responsive = nodes.filter((node) => sim.isUp(node) && !sim.node(node).isPaused);
    return random.pick(responsive.length === 0 || random.chance(0.2) ? nodes : responsive);
  }
}
