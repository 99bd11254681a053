/**
 * Runs in which concurrent clients use a linearizable bucket, for `gramme sim --linearizable`.
 * Checker `serializability` searches for a serial order of their commands.
 *
 *     drawn from the seed   network, clients, fault kinds and rates, the size of chunks
 *     overridden            few keys, so that clients conflict; no levels or sessions; short TTLs
 *
 * The keys form groups: those of one hash slot, which scripts use together, and the tuples of one
 * prefix, which ranges and checked batches use together. Each script and batch also writes a key
 * of its own, which shows at the end whether one with an unknown outcome has taken effect.
 *
 * Any node may lose its data, but not while another is still recovering. If a majority lost its
 * state at once, no protocol could recover it.
 */
import type { Random } from "../../core/base/random.ts";
import { CommandClient } from "../cluster/command-client.ts";
import {
  type Command,
  type CommandEntry,
  isMarker,
  type KeyCommand,
  keysOf,
  type PlainWrite,
} from "../cluster/commands.ts";
import type { Simulation } from "../cluster/simulation.ts";
import { withCollections } from "./collection-run.ts";
import { type RunOptions, withModel } from "./swarm.ts";
import type { WorkloadOptions } from "./workload.ts";
import { encodeQuery } from "../../core/model/crdt/query.ts";
import { headerKeyOf } from "../../core/model/ring/key.ts";
import { clientRequest } from "../../core/protocol/requests.ts";

const PROBED_KEYS = 3;
const COMMANDS_MAX = 300;
const SLOTS = 2;
const TEXTS = ["a", "b", "c"];
const FIELDS = ["p", "q", "r", "s", "t"];
const TUPLE_PREFIX = '["tuples"]';
const TUPLES = TEXTS.map((name) => `["tuples","${name}"]`);
/** Keys are overwritten often, so a value with a longer TTL would rarely expire. */
const TTL_MS_MAX = 500;
const FINAL_READ_ATTEMPTS = 20;

export function withLinearizable(drawn: RunOptions): RunOptions {
  const { workload, nemesis, ...others } = withModel(drawn);
  const { simulation } = withCollections({ workload, nemesis, ...others });
  const { nodes = 5, replicas = 3 } = simulation;
  // With fewer than three voters, a majority does not survive the loss of one.
  const dataLossNodes = Math.min(nodes, replicas) < 3 || nemesis.dataLossNodes === 0 ? 0 : nodes;
  return {
    ...others,
    simulation,
    workload: {
      ...workload,
      modes: ["linearizable"],
      keys: Math.min(workload.keys, PROBED_KEYS),
      operationsMax: Math.min(workload.operationsMax, COMMANDS_MAX),
      r: ["default"],
      w: ["default"],
      ttlMsMax: Math.min(workload.ttlMsMax, TTL_MS_MAX),
    },
    nemesis: { ...nemesis, dataLossNodes, oneLossAtATime: true, diskSwaps: undefined },
  };
}

export class LinearizableWorkload {
  /** The numbers of the steps performed, in the format of `WorkloadOptions.skipped`. */
  readonly stepsDone: number[] = [];
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #options: WorkloadOptions;
  readonly #client: CommandClient;
  #isStopped = false;

  constructor(sim: Simulation, random: Random, options: WorkloadOptions) {
    this.#sim = sim;
    this.#random = random;
    this.#options = options;
    this.#client = new CommandClient(sim, "linearizable");
  }

  /** Each client has its own generator, so that a skipped step changes no other. */
  start(): void {
    for (let client = 0; client < this.#options.clients; client++) {
      this.#think(this.#random.fork(`client ${client}`), client);
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Reads every key, and then the markers in doubt. Returns the reads that have failed. */
  finish(): readonly string[] {
    const sim = this.#sim;
    const reads: Command[] = [{ kind: "range", key: TUPLE_PREFIX, reverse: false, limit: 1_000 }];
    for (let slot = 0; slot < SLOTS; slot++) {
      for (const name of TEXTS) reads.push({ kind: "get", key: `{${slot}}${name}` });
      reads.push({ kind: "query", key: `{${slot}}hash`, type: "hash" });
    }
    const markersInDoubt = sim.commandHistory
      .filter(({ status }) => status === "info")
      .flatMap(({ command }) => keysOf(command).filter(isMarker));
    for (const key of markersInDoubt) reads.push({ kind: "get", key });
    const succeeds = (read: Command): boolean => {
      for (let attempt = 0; attempt < FINAL_READ_ATTEMPTS; attempt++) {
        if (this.#client.run(read, this.#random.pick(sim.members))?.status === "ok") return true;
      }
      return false;
    };
    const failed = reads.find((read) => sim.exceptions.length === 0 && !succeeds(read));
    return failed === undefined ? [] : [`the final read of ${keysOf(failed)[0]} did not succeed`];
  }

  /**
   * Reads the rows that differ between their replicas, and so detects damage as a scrub would. A
   * linearizable read would not, because a leader trusts its own rows.
   */
  readDivergent(): void {
    const sim = this.#sim;
    const reader = sim.client("scrub", { bypassThrottle: true });
    const value = encodeQuery({ dataType: undefined, select: { kind: "summary" } });
    for (const key of sim.keys.filter((each) => !sim.isConverged(each))) {
      const read = { operation: "query", key: headerKeyOf(key), value, forwarded: true } as const;
      for (const node of sim.replicas(key)) {
        for (const r of ["all", "one"] as const) reader.send(clientRequest({ ...read, r }), node);
      }
    }
  }

  #think(random: Random, step: number): void {
    const { thinkMsMean, hasBursts = false, operationsMax, skipped, clients } = this.#options;
    let waitMs = random.exponential(thinkMsMean);
    if (hasBursts) waitMs += thinkMsMean - ((this.#sim.now + waitMs) % thinkMsMean);
    this.#sim.after(waitMs, () => {
      if (this.#isStopped || this.stepsDone.length >= operationsMax) return;
      const command = this.#drawCommand(random, step);
      const node = this.#drawNode(random, command);
      const next = (_entry?: CommandEntry): void => this.#think(random, step + clients);
      if (skipped.includes(step)) return next();
      this.stepsDone.push(step);
      this.#client.send(command, node, {}, next);
    });
  }

  #drawNode(random: Random, command: Command): string {
    const sim = this.#sim;
    const replica = random.pick(sim.replicas(this.#client.keyOf(keysOf(command)[0]!)));
    const any = random.pick(sim.nodes);
    return random.chance(this.#options.replicaRate) || !sim.isUp(any) ? replica : any;
  }

  #drawCommand(random: Random, step: number): Command {
    let values = 0;
    const value = (): string => `<${step}.${values++}>`;
    const slot = `{${random.integer(SLOTS)}}`;
    const draw = random.integer(100);
    if (draw < 8) {
      return { kind: "range", key: TUPLE_PREFIX, reverse: random.chance(0.5), limit: 1_000 };
    }
    if (draw < 12) return { kind: "get", key: random.pick(TUPLES) };
    if (draw < 15) return this.#drawWrite(random, random.pick(TUPLES), value);
    if (draw < 28) {
      const keys = new Set([random.pick(TUPLES), random.pick(TUPLES)]);
      const writes = [...keys].map((key) => this.#drawWrite(random, key, value));
      const marker = { kind: "put", key: `["tuples","marker${step}"]`, value: value() } as const;
      const checked = [TUPLE_PREFIX, ...TUPLES].filter(() => random.chance(0.25));
      const checks = checked.filter((name) => this.#client.checkable.includes(name));
      return { kind: "batch", commands: [...writes, marker], checks };
    }
    if (draw < 63) return this.#drawKeyCommand(random, slot, value);
    const length = random.between(2, 4);
    const commands = Array.from({ length }, () => this.#drawKeyCommand(random, slot, value));
    if (commands.some(({ kind }) => kind !== "get" && kind !== "query")) {
      commands.push({ kind: "put", key: `${slot}marker${step}`, value: value() });
    }
    return { kind: "script", commands, commits: true };
  }

  #drawKeyCommand(random: Random, slot: string, value: () => string): KeyCommand {
    const draw = random.integer(100);
    const text = `${slot}${random.pick(TEXTS)}`;
    if (draw < 35) return { kind: "get", key: text };
    if (draw < 65) return this.#drawWrite(random, text, value);
    const key = `${slot}hash`;
    if (draw < 77) return { kind: "query", key, type: "hash" };
    if (draw < 79) return { kind: "delete", key };
    const name = random.pick(FIELDS);
    const step =
      draw < 84
        ? ({ kind: "remove", name } as const)
        : ({ kind: "put", name, value: value(), when: "always" } as const);
    return { kind: "mutate", key, type: "hash", steps: [step] };
  }

  #drawWrite(random: Random, key: string, value: () => string): PlainWrite {
    if (random.chance(0.2)) return { kind: "delete", key };
    const { expiryRate, ttlMsMax } = this.#options;
    const put = { kind: "put", key, value: value() } as const;
    return random.chance(expiryRate) ? { ...put, ttlMs: 1 + random.integer(ttlMsMax) } : put;
  }
}
