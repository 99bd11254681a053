/**
 * The clients of a run. Each sends the commands of `command-generator.ts` in a closed loop with
 * think time, and draws a node, levels and contexts for each. A step is one command of one client.
 *
 * Some clients stay on the plain keys. Their conflicts come from the choice of context: none, the
 * client's latest, an older one, or another client's.
 *
 * The others form teams. A team works on one group of keys, and then starts a new one in any of the
 * buckets. A team of one client sends its commands in sequence. Groups are short, so that a search
 * for a serial order is fast, and a fault that ends a promise affects few commands.
 */
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import type { Random } from "#src/core/base/random.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import { type SimulatedCommand, keysOf } from "#src/sim/cluster/commands.ts";
import { CONTEXTS_MAX, PlainClient } from "#src/sim/cluster/plain-client.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { LibraryClient } from "../client-library/library-client.ts";
import { CommandGenerator, type GroupGenerator } from "./command-generator.ts";
import { drawGroup, type KeyGroup, plainGroup, type WorkloadKey } from "./key-groups.ts";
import { OverwriteGenerator } from "./overwrite-generator.ts";
import { drawSpreadGroups, SpreadGenerator } from "./spread-generator.ts";
import type { QueueWorkers } from "./queue-workers.ts";
import type { CommandOptions, WorkloadOptions } from "./workload-options.ts";

const COMMANDS_PER_GROUP = 60;
/** Each unknown outcome multiplies the orders that a search must try. */
const UNKNOWN_PER_GROUP = 3;
/** The share of groups that use the drawn levels and sessions in place of the defaults. */
const LEVELS_RATE = 0.5;
const BURST_MS_MEAN = 2;
const FINAL_READ_ATTEMPTS = 20;

interface Group {
  readonly generator: GroupGenerator;
  readonly client: CommandClient;
  readonly drawsLevels: boolean;
  /** Whether a command and its followers are one run. */
  readonly hasRuns: boolean;
  readonly followerRate: number;
  commandsLeft: number;
  unknownLeft: number;
}

type Send = (onDone: () => void) => void;

interface ClientLoop {
  /** Several clients share this limit. */
  readonly budget: { steps: number };
  /** The number of a step does not depend on timing, or on the progress of other clients. */
  nextStep: number;
  readonly stride: number;
  readonly done: number[];
  drawWaitMs(): number;
  /** Draws a step in full, so that a skipped step consumes the same random numbers. */
  drawStep(step: number): Send;
}

export class RandomWorkload {
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #options: WorkloadOptions;
  readonly #skipped: ReadonlySet<number>;
  readonly #plainClients: PlainClient[] = [];
  readonly #libraries: LibraryClient[] = [];
  readonly #groups: Group[] = [];
  readonly #loops: ClientLoop[] = [];
  #isStopped = false;
  #openSteps = 0;

  constructor(sim: Simulation, random: Random, options: WorkloadOptions) {
    this.#sim = sim;
    this.#random = random;
    this.#options = options;
    this.#skipped = new Set(options.skipped);
  }

  /** Starts the clients of the plain keys, and the teams of `commands`. */
  start(commands?: CommandOptions, workers?: QueueWorkers): void {
    const budget = { steps: this.#options.operationsMax };
    for (let number = 0; number < this.#options.clients; number++) {
      this.#loops.push(this.#plainLoop(number, budget));
    }
    if (commands !== undefined) this.#addTeams(commands, workers);
    for (const loop of this.#loops) this.#think(loop);
  }

  /** The numbers of the steps performed, client by client. Those of teams are negative. */
  get stepsDone(): readonly number[] {
    return this.#loops.flatMap(({ done }) => done);
  }

  /** Whether every step has ended. A step that waits for a retry is pending on no node. */
  get isIdle(): boolean {
    return this.#openSteps === 0;
  }

  /** Starts no more steps. Pending ones on plain keys finish without retries. */
  stop(): void {
    this.#isStopped = true;
    for (const client of this.#plainClients) client.close();
  }

  /** Reads the final state of every group. Returns a message if a read has failed. */
  finish(): readonly string[] {
    for (const group of this.#groups) {
      const failed = group.generator.finalReads().find((read) => !this.#read(group, read));
      if (this.#sim.exceptions.length > 0) break;
      if (failed !== undefined) return [`the final read of ${keysOf(failed)[0]} did not succeed`];
    }
    return [];
  }

  #read({ client, generator }: Group, read: SimulatedCommand): boolean {
    const r = generator.targetOf(read).bucket === "linearizable" ? "default" : "all";
    for (let attempt = 0; attempt < FINAL_READ_ATTEMPTS; attempt++) {
      const node = this.#random.pick(this.#sim.members);
      if (client.run(read, node, { r })?.status === "ok") return true;
    }
    return false;
  }

  #think(loop: ClientLoop): void {
    if (this.#isStopped || loop.budget.steps <= 0) return;
    this.#sim.after(loop.drawWaitMs(), () => this.#step(loop));
  }

  #step(loop: ClientLoop): void {
    if (this.#isStopped || loop.budget.steps <= 0) return;
    const step = loop.nextStep;
    loop.nextStep += loop.stride;
    const send = loop.drawStep(step);
    if (this.#skipped.has(step)) return this.#think(loop);
    loop.budget.steps--;
    loop.done.push(step);
    this.#openSteps++;
    send(() => {
      this.#openSteps--;
      this.#think(loop);
    });
  }

  #plainLoop(number: number, budget: ClientLoop["budget"]): ClientLoop {
    const { clients, thinkMsMean, hasBursts, timeoutMs, retries, updateRate } = this.#options;
    const fork = (purpose: string): Random => this.#random.fork(`${purpose} ${number}`);
    const [random, retryRandom, sessionRandom] = [
      fork("client"),
      fork("manners"),
      fork("sessions"),
    ];
    const name = `c${number + 1}`;
    const client = new PlainClient(this.#sim, name, fork("backoff"));
    const group = plainGroup(fork("lives"), this.#options, name);
    const generator = new CommandGenerator(random, group, () => this.#clockMs);
    this.#plainClients.push(client);
    const drawWaitMs = (): number => {
      const waitMs = random.exponential(thinkMsMean);
      return hasBursts === true ? this.#untilBurst(waitMs, thinkMsMean) : waitMs;
    };
    const drawStep = (step: number): Send => {
      const command = generator.next(step, []);
      const target = generator.targetOf(command);
      const options = {
        bucket: target.bucket,
        node: this.#drawNode(random, target),
        contexts: keysOf(command).map((key) => this.#drawContext(random, client, key)),
        ...this.#drawLevels(random, sessionRandom),
        timeoutMs: random.pick(timeoutMs),
        retries: retryRandom.pick(retries),
        isUpdate: retryRandom.chance(updateRate) && target.bucket === "linearizable",
      };
      return (onDone) => client.send(command, options, onDone);
    };
    return { budget, done: [], nextStep: number, stride: clients, drawWaitMs, drawStep };
  }

  #addTeams(commands: CommandOptions, workers: QueueWorkers | undefined): void {
    const { teams, thinkMsMean, commandsMax, failoverRate } = commands;
    for (let number = 0; number < (commands.libraryClients ?? 0); number++) {
      this.#libraries.push(new LibraryClient(this.#sim, this.#random.fork(`library ${number}`)));
    }
    const budget = { steps: commandsMax };
    const stride = -teams.reduce((sum, size) => sum + size, 0);
    let nextStep = 0;
    for (const size of teams) {
      let group = this.#newGroup(size, commands, workers);
      for (let member = 0; member < size; member++) {
        const random = this.#random.fork(`client ${--nextStep}`);
        const drawWaitMs = (): number => {
          const waitMs = random.exponential(thinkMsMean / 2);
          if (size === 1) return waitMs;
          return this.#untilBurst(waitMs, thinkMsMean) + random.exponential(BURST_MS_MEAN);
        };
        const drawStep = (step: number): Send => {
          if (group.commandsLeft <= 0 || group.unknownLeft <= 0) {
            group = this.#newGroup(size, commands, workers);
          }
          return this.#drawTeamStep(random, group, step, size > 1 && random.chance(failoverRate));
        };
        this.#loops.push({ budget, done: [], nextStep, stride, drawWaitMs, drawStep });
      }
    }
  }

  #newGroup(clients: number, commands: CommandOptions, workers: QueueWorkers | undefined): Group {
    const number = this.#groups.length;
    const random = this.#random.fork(`group ${number}`);
    const bucket = random.pick(this.#options.buckets);
    const shape = random.pick(commands.shapes);
    const library = this.#libraries.length > 0 ? random.pick(this.#libraries) : undefined;
    const client = new CommandClient(this.#sim, bucket, commands.hasDefaultRetries, library);
    const generatorOf = (keys: KeyGroup): CommandGenerator => {
      const generator = new CommandGenerator(random, keys, () => this.#clockMs);
      if (keys.queue) workers!.add(keys.queue.id, (node) => client.run(generator.nextPush(), node));
      return generator;
    };
    const drawGenerator = (): GroupGenerator => {
      if (shape === "overwrites") return new OverwriteGenerator(random, number, bucket);
      const options = {
        number,
        bucket,
        shape,
        hasTtls: random.chance(commands.expiryRate),
        hasDocuments: this.#options.hasDocuments === true,
        hasQueue: workers?.needsQueue === true,
      };
      if (shape !== "spread") return generatorOf(drawGroup(random, options));
      const groups = drawSpreadGroups(random, options);
      return new SpreadGenerator(random, new Map(groups.map((each) => [each, generatorOf(each)])));
    };
    const hasRuns = bucket === "linearizable" && shape !== "overwrites";
    const hasFollowers =
      hasRuns || shape === "overwrites" || (clients > 1 && this.#sim.settings.turnMsMax > 0);
    const group = {
      generator: drawGenerator(),
      client,
      drawsLevels: random.chance(LEVELS_RATE),
      hasRuns,
      followerRate: hasFollowers ? commands.followerRate : 0,
      commandsLeft: commands.commandsPerGroup ?? COMMANDS_PER_GROUP,
      // In a Dynamo bucket, a write with an unknown outcome is concurrent with all later ones.
      unknownLeft: clients === 1 ? 1 : UNKNOWN_PER_GROUP,
    };
    this.#groups.push(group);
    return group;
  }

  #drawTeamStep(random: Random, group: Group, step: number, forwarded: boolean): Send {
    const sim = this.#sim;
    const { generator, client, drawsLevels, followerRate, hasRuns } = group;
    const command = generator.next(step, client.checkable);
    let node: string;
    // A client soon stops using a node that does not respond.
    do node = this.#drawNode(random, generator.targetOf(command));
    while ((!sim.node(node).isUp || sim.node(node).isPaused) && random.chance(0.8));
    const levels = drawsLevels && this.#drawLevels(random, random);
    const options = { ...levels, ignoresContext: random.chance(0.5), forwarded };
    const hasFollowers = followerRate > 0 && random.chance(followerRate);
    const commands = [command, ...(hasFollowers ? generator.followersOf(command) : [])];
    group.commandsLeft -= commands.length;
    return (onDone) => {
      const runs = hasRuns ? [commands] : commands.map((each) => [each]);
      let open = runs.length;
      for (const run of runs) {
        client.sendRun(run, node, options, (entries) => {
          for (const entry of entries) {
            if (entry.status === "info") group.unknownLeft--;
            generator.onDone(entry);
          }
          if (--open === 0) onDone();
        });
      }
    };
  }

  get #clockMs(): number {
    return this.#sim.node(this.#sim.nodes[0]!).clockMs;
  }

  /** Extends a wait to the next multiple of the interval, so that clients send together. */
  #untilBurst(waitMs: number, intervalMs: number): number {
    return waitMs + (intervalMs - ((this.#sim.now + waitMs) % intervalMs));
  }

  #drawLevels(random: Random, sessionRandom: Random): Pick<ClientRequest, "r" | "w" | "session"> {
    const { r, w, sessionRate } = this.#options;
    return { r: random.pick(r), w: random.pick(w), session: sessionRandom.chance(sessionRate) };
  }

  #drawNode(random: Random, { id }: WorkloadKey): string {
    const { nodes } = this.#sim;
    const replica = random.pick(this.#sim.replicas(id));
    const first = random.integer(nodes.length);
    if (random.chance(this.#options.replicaRate)) return replica;
    // Otherwise use a node that is up, if there is one.
    for (let offset = 0; offset < nodes.length; offset++) {
      const node = nodes[(first + offset) % nodes.length]!;
      if (this.#sim.isUp(node)) return node;
    }
    return nodes[first]!;
  }

  #drawContext(random: Random, client: PlainClient, key: string): Uint8Array {
    const { contextRate, oldContextRate, foreignContextRate } = this.#options;
    const hasContext = random.chance(contextRate);
    const isForeign = random.chance(foreignContextRate);
    const other = random.pick(this.#plainClients);
    const isOld = random.chance(oldContextRate);
    const age = random.integer(CONTEXTS_MAX);
    const contexts = (isForeign ? other : client).contexts.get(key);
    if (!hasContext || contexts === undefined) return EMPTY_BYTES;
    return contexts[isOld ? age % contexts.length : contexts.length - 1]!;
  }
}
