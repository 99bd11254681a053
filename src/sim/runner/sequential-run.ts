/**
 * Runs in which one client sends commands of every kind, one after the other and through any node,
 * for `gramme sim --sequential`. Checker `sequences` compares the replies with those of a single
 * server.
 *
 *     drawn from the seed   network, storage, cluster size, the size of chunks
 *     overridden            whatever the guarantee requires: strict majority quorums, no data loss
 *                           and close clocks. One node at a time fails, and hints are often late
 */
import { Random } from "../../core/base/random.ts";
import type { Client } from "../cluster/client.ts";
import { CommandClient, type SequentialMode } from "../cluster/command-client.ts";
import {
  type Command,
  type CommandEntry,
  type KeyCommand,
  keysOf,
  type Mutation,
  type PlainWrite,
  selectorOf,
  readAll,
  type PartSelection,
  type Span,
  type Step,
  type ValueType,
  writtenKeysOf,
} from "../cluster/commands.ts";
import type { Simulation } from "../cluster/simulation.ts";
import { type CollectionWorkload, withCollections } from "./collection-run.ts";
import { NO_FAULTS, OUTAGE_KINDS } from "./nemesis.ts";
import type { RunOptions } from "./swarm.ts";

const COMMANDS_MAX = 600;
const TYPES = ["text", "text", "text", "hash", "set", "sorted-set", "list"] as const;
const SLOTS = 2;
const TUPLES = 4;
const TUPLE_PREFIX = '["tuples"]';
const NAMES = "abcdefghijkl".split("");
const CONDITIONS = ["always", "always", "always", "if-absent", "if-present"] as const;
const HOUR_MS = 3_600_000;
const TTLS_MS = [700, 2_000, 5_000, HOUR_MS];
/** A key is left alone for this long before and after a time at which it may expire. */
const EXPIRY_MARGIN_MS = 300;
const DELAY_MS_MEAN_MAX = 10;

export function withSequentialClient(drawn: RunOptions): RunOptions {
  const { simulation, workload } = withCollections(drawn);
  const { seed, network, disk } = simulation;
  const random = new Random(seed).fork("sequential");
  const replicas = Math.max(3, simulation.replicas ?? 3);
  const nodes = Math.max(replicas, random.pick([replicas, simulation.nodes ?? replicas]));
  return {
    safetyMs: drawn.safetyMs,
    sequentialMode: random.pick(["overwrite", "overwrite", "lww"] as const),
    simulation: {
      ...simulation,
      nodes,
      replicas,
      config: {
        ...simulation.config,
        sloppyQuorums: false,
        requestTimeoutMs: random.pick([250, 1_000]),
        inFlightMax: 4_096,
        hintDeliveryDelayMs: random.pick([1_000, 10_000, 30_000]),
      },
      ...(random.chance(0.4) && { collections: {} }),
      network: {
        ...network,
        delayMsMean: Math.min(network?.delayMsMean ?? 0, DELAY_MS_MEAN_MAX),
        lossRate: (network?.lossRate ?? 0) / 10,
      },
      disk: { ...disk, syncMsMean: Math.min(disk?.syncMsMean ?? 0, DELAY_MS_MEAN_MAX) },
      wall: { offsetMsMax: random.pick([0, 50]), driftPpmMax: 0 },
    },
    workload: { ...workload, r: ["default"], w: ["default"] },
    nemesis: {
      ...NO_FAULTS,
      powerLossRate: drawn.nemesis.powerLossRate,
      outages: {
        intervalMsMean: random.pick([100, 500]),
        durationMsMax: random.pick([500, 3_000, 6_000]),
        kinds: random.chance(0.6) ? OUTAGE_KINDS : [random.pick(OUTAGE_KINDS)],
      },
    },
  };
}

/** A key that the client writes. It takes a new name after a write with an unknown outcome. */
interface Target {
  key: string;
  readonly nextKey: () => string;
  readonly type: ValueType;
  /** The last reply showed that the key holds another type. */
  hasWrongType: boolean;
}

export class SequentialWorkload {
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #client: CommandClient;
  readonly #bystander: Client;
  readonly #collections: CollectionWorkload;
  /** The targets of each hash slot, which one script can use together. */
  readonly #slots: readonly (readonly Target[])[];
  readonly #tuples: readonly Target[];
  /** Every key so far, with the times at which it may expire. */
  readonly #expiries: Map<string, number[]> = new Map();
  readonly #keysInDoubt: string[] = [];
  #thinkMsMean = 0;
  #commands = 0;
  #values = 0;

  constructor(
    sim: Simulation,
    random: Random,
    mode: SequentialMode,
    collections: CollectionWorkload,
  ) {
    this.#sim = sim;
    this.#random = random;
    this.#client = new CommandClient(sim, mode);
    this.#bystander = sim.client("bystander");
    this.#collections = collections;
    this.#slots = Array.from({ length: SLOTS }, (_, slot) => {
      return TYPES.map((type) => this.#target(type, (number) => `{${slot}}${type}${number}`));
    });
    this.#tuples = Array.from({ length: TUPLES }, () => {
      return this.#target("text", (number) => `["tuples","${`${number}`.padStart(4, "0")}"]`);
    });
  }

  start(safetyMs: number): void {
    this.#thinkMsMean = safetyMs / COMMANDS_MAX / 2;
    this.#think();
  }

  /** Reads the final state of every key from all of its replicas. Returns the reads that failed. */
  finish(): readonly string[] {
    const range = { kind: "range", key: TUPLE_PREFIX, reverse: false, limit: 1_000 } as const;
    const keys = [...this.#expiries.keys()].filter((key) => !key.startsWith("["));
    // Only a get shows the siblings of a text.
    const reads = keys.flatMap((key): Command[] => [readAll(key), { kind: "get", key }]);
    return [...reads, range].flatMap((command) => {
      const node = this.#random.pick(this.#sim.members);
      if (this.#client.run(command, node, { r: "all" })?.status === "ok") return [];
      return [`the final ${command.kind} of ${keysOf(command)[0]} through ${node} failed`];
    });
  }

  #target(type: ValueType, nameOf: (number: number) => string): Target {
    const nextKey = (): string => {
      const key = nameOf(this.#expiries.size);
      this.#expiries.set(key, []);
      this.#collections.track(this.#client.keyOf(key), type);
      return key;
    };
    return { key: nextKey(), nextKey, type, hasWrongType: false };
  }

  #think(): void {
    this.#sim.after(this.#random.exponential(this.#thinkMsMean), () => this.#step());
  }

  #step(): void {
    if (this.#sim.phase !== "safety" || this.#commands >= COMMANDS_MAX) return;
    const random = this.#random;
    const command = this.#drawCommand();
    const isNear = (ms: number): boolean => Math.abs(ms - this.#clockMs) < EXPIRY_MARGIN_MS;
    if (keysOf(command).some((key) => this.#expiries.get(key)?.some(isNear))) return this.#think();
    this.#commands++;
    // A client soon stops using a node that does not respond.
    const responsive = this.#sim.members.filter((node) => !this.#sim.node(node).isPaused);
    const node = random.pick(random.chance(0.2) ? this.#sim.members : responsive);
    const options = { ignoresContext: random.chance(0.5) };
    // A request takes the fast path only if it arrives together with another one.
    if (this.#sim.settings.turnMsMax > 0) this.#bystander.get("bystander", { node });
    this.#client.send(command, node, options, (entry) => {
      this.#onDone(entry);
      this.#think();
    });
  }

  #onDone({ command, status, reply, period }: CommandEntry): void {
    for (const each of "commands" in command ? command.commands : [command]) {
      if (each.kind !== "range") {
        this.#expiries.get(each.key)!.push(...expiriesOf(each, period.toMs));
      }
    }
    const written = writtenKeysOf(command);
    for (const target of [...this.#slots.flat(), ...this.#tuples]) {
      if (keysOf(command).includes(target.key)) target.hasWrongType = reply?.error === "WRONG_TYPE";
      if (status !== "info" || !written.includes(target.key)) continue;
      if (!this.#tuples.includes(target)) this.#keysInDoubt.push(target.key);
      target.key = target.nextKey();
    }
  }

  get #clockMs(): number {
    return this.#sim.node(this.#sim.nodes[0]!).clockMs;
  }

  #drawCommand(): Command {
    const random = this.#random;
    const slot = random.pick(this.#slots);
    const draw = random.integer(100);
    if (draw < 3 && this.#keysInDoubt.length > 0) return readAll(random.pick(this.#keysInDoubt));
    if (draw < 7) {
      const limit = random.pick([1, 3, 100]);
      return { kind: "range", key: TUPLE_PREFIX, reverse: random.chance(0.5), limit };
    }
    if (draw < 10) return this.#drawPlainWrite(random.pick(this.#tuples).key);
    if (draw < 15) {
      const keys = new Set(this.#several(() => random.pick(this.#tuples).key));
      const commands = [...keys].map((key) => this.#drawPlainWrite(key));
      return { kind: "batch", commands, checks: this.#drawChecks((name) => name.startsWith("[")) };
    }
    if (draw >= 92) return this.#drawPreview(random.pick(slot));
    if (draw >= 82) return this.#drawBatch(slot);
    if (draw >= 30) return this.#drawKeyCommand(random.pick(slot));
    const targets = this.#several(() => random.pick(slot));
    const commands = targets.flatMap(() => {
      return this.#several(() => this.#drawKeyCommand(random.pick(targets)));
    });
    return { kind: "script", commands, commits: random.chance(0.95) };
  }

  #drawBatch(slot: readonly Target[]): Command {
    const targets = new Set(this.#several(() => this.#random.pick(slot)));
    const commands = [...targets].flatMap((target): readonly (PlainWrite | Mutation)[] => {
      const isPlain =
        target.hasWrongType || this.#random.chance(target.type === "text" ? 0.5 : 0.05);
      return isPlain
        ? [this.#drawPlainWrite(target.key)]
        : this.#several(() => this.#drawMutation(target));
    });
    return {
      kind: "batch",
      commands,
      checks: this.#drawChecks((name) => slot.some(({ key }) => key === name)),
    };
  }

  #drawPreview(target: Target): Command {
    const mutations = this.#random.chance(0.5)
      ? []
      : this.#several(() => this.#drawMutation(target));
    return { kind: "preview", commands: [...mutations, readAll(target.key)] };
  }

  #drawChecks(isTogether: (name: string) => boolean): readonly string[] {
    return this.#client.checkable.filter((name) => isTogether(name) && this.#random.chance(0.3));
  }

  /** A batch does not return the parts that it pops, so the model could not follow a sample. */
  #drawMutation(target: Target): Mutation {
    for (;;) {
      const command = this.#drawKeyCommand(target);
      if (command.kind === "mutate" && selectorOf(command)?.kind !== "sample") return command;
    }
  }

  #drawPlainWrite(key: string): PlainWrite {
    const random = this.#random;
    if (random.chance(0.25)) return { kind: "delete", key };
    const put = { kind: "put", key, value: this.#drawValue() } as const;
    return random.chance(0.3) ? { ...put, ttlMs: random.pick(TTLS_MS) } : put;
  }

  #drawKeyCommand(target: Target): KeyCommand {
    const random = this.#random;
    const { key } = target;
    const type = random.chance(0.03) ? random.pick(TYPES) : target.type;
    const draw = random.integer(100);
    if (draw < 3 || (target.hasWrongType && draw < 70)) return { kind: "delete", key };
    if (draw < 12) return readAll(key);
    if (draw < 22) return { kind: "mutate", key, type: undefined, steps: [this.#drawExpiry()] };
    if (type === "text") {
      if (draw < 32) return { kind: "get", key };
      if (draw < 40) return { kind: "query", key, type };
      if (draw < 68) return this.#drawPlainWrite(key);
    } else if (draw < 40) {
      const isNamed = type !== "list" && random.chance(0.4);
      if (isNamed) {
        return { kind: "query", key, type, names: this.#several(() => this.#drawName()) };
      }
      if (type !== "list" && random.chance(0.2)) return { kind: "query", key, type };
      return { kind: "query", key, type, select: this.#drawSelector(type) };
    } else if (draw < 52) return { kind: "mutate", key, type, steps: this.#drawRemoval(type) };
    const steps = [...this.#drawChanges(type)];
    const isReplace = steps[0]!.kind === "replace";
    if (random.chance(0.1)) steps.push(this.#drawExpiry());
    // A `put-score` compares with the score from before the mutation, even after a clear.
    if (random.chance(0.04) && steps[0]!.kind !== "put-score") steps.unshift({ kind: "clear" });
    if (random.chance(0.15)) {
      steps.unshift({ kind: "require", when: random.pick(CONDITIONS.slice(-2)) });
    } else if (isReplace) return { kind: "mutate", key, type: undefined, steps };
    return { kind: "mutate", key, type, steps };
  }

  #drawChanges(type: ValueType): readonly Step[] {
    const random = this.#random;
    if (type === "list") {
      const end = random.pick(["first", "last"] as const);
      return this.#several(() => ({ kind: "push", end, value: this.#drawValue() }));
    }
    if (type !== "set" && random.chance(type === "text" ? 0.5 : 0.25)) return [this.#drawAdd(type)];
    if (type === "text") {
      const ttlMs = random.pick([undefined, Infinity, random.pick(TTLS_MS)]);
      return [{ kind: "replace", value: this.#drawValue(), ttlMs }];
    }
    const when = random.pick(CONDITIONS);
    const only = random.pick(["greater", "less", undefined, undefined, undefined] as const);
    const kind = type === "hash" ? "put" : random.pick(["put", "put-member"] as const);
    return this.#several((): Step => {
      const name = this.#drawName();
      if (type !== "sorted-set") {
        return { kind, name, value: type === "set" ? "" : this.#drawValue(), when };
      }
      const put = { name, value: `${this.#drawScore()}`, when };
      return only === undefined ? { kind, ...put } : { kind: "put-score", only, ...put };
    });
  }

  /** All amounts are multiples of one half, which every kind of arithmetic adds exactly. */
  #drawAdd(type: ValueType): Step {
    const random = this.#random;
    const name = type === "text" ? "" : this.#drawName();
    const amount = random.pick([1, 1, -1]) * random.between(1, 9);
    if (type === "sorted-set") {
      return { kind: "add", name, amount: amount / 2, arithmetic: "score" };
    }
    if (random.chance(0.8)) return { kind: "add", name, amount, arithmetic: "integer" };
    const arithmetic = random.pick(["double", "extended", "exact"] as const);
    return { kind: "add", name, amount: amount / 2, arithmetic };
  }

  #drawRemoval(type: ValueType): readonly Step[] {
    const random = this.#random;
    const draw = random.integer(10);
    if (draw < 2) return [{ kind: "remove-range", range: this.#drawSpan(type) }];
    if (draw >= 5 && type !== "list") {
      return this.#several(() => ({ kind: "remove", name: this.#drawName() }));
    }
    const limit = random.between(1, 3);
    if (type === "set") {
      return [{ kind: "pop", select: { kind: "sample", count: limit, seed: this.#commands } }];
    }
    const range = { by: "rank", start: 0, stop: -1, reverse: random.chance(0.5), limit } as const;
    const pop = { kind: "pop", select: { kind: "range", range } } as const;
    return [type === "list" && random.chance(0.2) ? { ...pop, claimMs: HOUR_MS } : pop];
  }

  #drawExpiry(): Step {
    const random = this.#random;
    const ms = random.pick(TTLS_MS);
    const draw = random.integer(10);
    if (draw < 2) return { kind: "expire-at", untilMs: 0 };
    if (draw < 6) return { kind: "expire-after", ms };
    return { kind: "expire-at", untilMs: this.#clockMs + ms };
  }

  #drawSelector(type: ValueType): PartSelection {
    const random = this.#random;
    const draw = random.integer(10);
    if (draw === 0) return { kind: "summary" };
    if (draw > 4 || type === "list") return { kind: "range", range: this.#drawSpan(type) };
    if (draw === 1) return { kind: "page", cursor: 0, count: NAMES.length + 1 };
    if (draw === 2) return { kind: "sample", count: random.between(1, 5), seed: this.#commands };
    return { kind: "rank", name: this.#drawName() };
  }

  #drawSpan(type: ValueType): Span {
    const random = this.#random;
    const window = {
      reverse: random.chance(0.3),
      ...(random.chance(0.3) && { offset: random.integer(3), limit: random.integer(5) }),
    };
    const bounds = <Bound>(draw: () => Bound): { min?: Bound; max?: Bound } => ({
      ...(random.chance(0.6) && { min: draw() }),
      ...(random.chance(0.6) && { max: draw() }),
    });
    const isOpen = (): boolean => random.chance(0.5);
    if (type === "list" || random.chance(0.4)) {
      return { by: "rank", start: random.between(-4, 4), stop: random.between(-4, 8), ...window };
    }
    if (type === "sorted-set" && random.chance(0.7)) {
      const scores = bounds(() => ({ score: this.#drawScore(), isOpen: isOpen() }));
      return { by: "score", ...scores, ...window };
    }
    const names = bounds(() => ({ name: this.#drawName(), isOpen: isOpen() }));
    return { by: "name", ...names, ...window };
  }

  #drawName(): string {
    return this.#random.pick(NAMES);
  }

  #drawScore(): number {
    return this.#random.between(-4, 12) / 2;
  }

  /** Every value is unique, and most are numbers that can be incremented. */
  #drawValue(): string {
    return `${this.#random.chance(0.2) ? "v" : ""}${++this.#values * 1_000}`;
  }

  #several<Item>(draw: () => Item): readonly Item[] {
    return Array.from({ length: this.#random.between(1, 3) }, draw);
  }
}

function expiriesOf(command: KeyCommand, nowMs: number): readonly number[] {
  if (command.kind === "put") return [nowMs + (command.ttlMs ?? Infinity)];
  if (command.kind !== "mutate") return [];
  return command.steps.flatMap((step) => {
    if (step.kind === "expire-at") return [step.untilMs];
    if (step.kind === "expire-after") return [nowMs + step.ms];
    return step.kind === "replace" ? [nowMs + (step.ttlMs ?? Infinity)] : [];
  });
}
