/**
 * Draws the commands of all clients, each time for one group of keys (`key-groups.ts`). Only a
 * linearizable bucket gets the checks and previews of transactions.
 *
 * Most scripts also add a bit of their own to the group's counter, and put it in the group's log.
 * These two keys show which scripts have taken effect, and what each of them has seen.
 */
import type { Random } from "#src/core/base/random.ts";
import { plainKeyOf } from "#src/core/model/keys/key.ts";
import {
  type SimulatedCommand,
  type CommandEntry,
  COUNTER,
  type KeyCommand,
  firstKeyOf,
  keysOf,
  LOG,
  type Mutation,
  type PartSelection,
  type PlainWrite,
  type Query,
  readAll,
  readByRank,
  selectorOf,
  type Span,
  type Step,
  VALUE_TYPES,
  type ValueType,
} from "#src/sim/cluster/commands.ts";
import {
  drawValue,
  type KeyGroup,
  LONG_MS,
  TTLS_MS,
  type TypedKey,
  type Weights,
  type WorkloadKey,
} from "./key-groups.ts";

const NAMES = "abcdefghijkl".split("");
const CONDITIONS = ["always", "always", "always", "if-absent", "if-present"] as const;
/** The share of commands that push to the queue of a group. */
const PUSH_RATE = 0.25;
/** A sum of bits below this one is exact. */
const BIT_MAX = 2 ** 50;

interface Target extends TypedKey {
  /** The last reply showed that the key holds another type. */
  hasWrongType: boolean;
}

/** What a team needs of the generator of its group. */
export interface GroupGenerator {
  targetOf(command: SimulatedCommand): WorkloadKey;
  finalReads(): readonly SimulatedCommand[];
  onDone(entry: CommandEntry): void;
  next(step: number, checkable: readonly string[]): SimulatedCommand;
  followersOf(first: SimulatedCommand): readonly SimulatedCommand[];
}

const RUN_COMMANDS_MAX = 5;

export class CommandGenerator implements GroupGenerator {
  readonly #random: Random;
  readonly #group: KeyGroup;
  readonly #clockMs: () => number;
  readonly #targets: readonly Target[];
  #step = 0;
  #values = 0;
  #bit = 1;

  constructor(random: Random, group: KeyGroup, clockMs: () => number) {
    this.#random = random;
    this.#group = group;
    this.#clockMs = clockMs;
    this.#targets = group.keys.map((key) => ({ ...key, hasWrongType: false }));
  }

  /** Returns a key in the bucket and partition of the command. */
  targetOf(command: SimulatedCommand): TypedKey {
    const first = firstKeyOf(command);
    return this.#targets.find(({ key }) => key === first) ?? this.#targets[0]!;
  }

  /** Returns the commands that read all keys of the group. */
  finalReads(): readonly SimulatedCommand[] {
    const tallies =
      this.#bit > 1 ? [COUNTER, LOG].map((name) => readAll(this.#group.prefix + name)) : [];
    // Only a get shows the siblings of a text.
    const reads = this.#targets.flatMap(({ key, type }): SimulatedCommand[] => {
      return [readAll(key), type === "text" ? { kind: "get", key } : readByRank(key)];
    });
    return [...reads, ...tallies];
  }

  onDone({ command, reply }: CommandEntry): void {
    for (const target of this.#targets) {
      if (keysOf(command).includes(target.key)) target.hasWrongType = reply?.error === "WRONG_TYPE";
    }
  }

  /** A batch can check the keys and prefixes in `checkable`. */
  next(step: number, checkable: readonly string[]): SimulatedCommand {
    const random = this.#random;
    const { weights, queue, hasScripts } = this.#group;
    const target = random.pick(this.#targets);
    this.#step = step;
    if (weights !== undefined) return this.#drawByWeight(target, weights, checkable);
    if (queue !== undefined && random.chance(PUSH_RATE)) return this.nextPush();
    const draw = random.integer(100);
    if (draw < 10) return this.#drawBatch(target, checkable);
    if (draw < 17 && target.bucket === "linearizable") return this.#drawPreview(target);
    if (draw < 68 || !hasScripts || this.#bit >= BIT_MAX) return this.#drawKeyCommand(target);
    return draw < 77 ? this.#increment() : this.#drawScript();
  }

  /** Returns the later commands of a run, or in a Dynamo bucket further mutations of the key. */
  followersOf(first: SimulatedCommand): readonly SimulatedCommand[] {
    if ("commands" in first || first.kind === "range") return [];
    if (this.#targets[0]!.bucket === "linearizable") return this.#drawRun(first);
    if (first.kind !== "mutate") return [];
    const target = this.#targets.find(({ key }) => key === first.key);
    if (target !== undefined) return [this.#drawMutation(target), this.#drawMutation(target)];
    const isCounter = first.key === this.#group.prefix + COUNTER && 2 * this.#bit < BIT_MAX;
    return isCounter ? [this.#increment(), this.#increment()] : [];
  }

  /** Returns a push to the group's queue: alone, in a batch or in a script. */
  nextPush(): SimulatedCommand {
    const push = this.#drawPush();
    const draw = this.#random.integer(4);
    if (draw < 2) return push;
    if (draw === 2) return { kind: "batch", commands: [push] };
    const other = this.#drawKeyCommand(this.#random.pick(this.#targets), true);
    return { kind: "script", commands: [other, push], commits: true };
  }

  /** Returns this group's writes in a batch that covers other groups too. */
  nextPart(step: number): readonly (PlainWrite | Mutation)[] {
    const random = this.#random;
    this.#step = step;
    if (this.#group.queue !== undefined && random.chance(PUSH_RATE)) return [this.#drawPush()];
    const targets = new Set([random.pick(this.#targets), random.pick(this.#targets)]);
    return [...targets].flatMap((target) => this.#drawItems(target));
  }

  /** Returns a read whose version a batch can check. */
  nextVersionedRead(): SimulatedCommand {
    const { weights, prefix } = this.#group;
    const target = this.#random.pick(this.#targets);
    if (weights === undefined) return { kind: "preview", commands: [this.#drawWholeRead(target)] };
    const range = { kind: "range", key: prefix, reverse: false, limit: 100 } as const;
    return this.#random.chance(0.4) ? range : { kind: "get", key: target.key };
  }

  #drawPush(): Mutation {
    const { key } = this.#group.queue!;
    return { kind: "mutate", key, type: "list", steps: this.#drawChanges("list") };
  }

  #drawByWeight(target: Target, weights: Weights, checkable: readonly string[]): SimulatedCommand {
    const random = this.#random;
    const { gets, puts, deletes, batches, ranges } = weights;
    const { key } = target;
    const put = this.#drawPut(key);
    const draw = random.fraction() * (gets + puts + deletes + batches + ranges);
    if (draw < gets) return { kind: "get", key };
    if (draw < gets + puts) return put;
    if (draw < gets + puts + deletes) return { kind: "delete", key };
    if (draw < gets + puts + deletes + batches) return this.#drawBatch(target, checkable);
    const limit = random.pick([1, 2, 100, 100]);
    const { prefix, hasIndex } = this.#group;
    const range = { kind: "range", key: prefix, reverse: random.chance(0.5), limit } as const;
    return hasIndex === true && random.chance(0.7) ? { ...range, byIndex: true } : range;
  }

  /** The keys may be in other partitions, and a write may follow a read. The run then ends. */
  #drawRun(first: KeyCommand): readonly KeyCommand[] {
    const random = this.#random;
    let target = this.targetOf(first);
    return Array.from({ length: 1 + random.integer(RUN_COMMANDS_MAX) }, () => {
      if (random.chance(0.4)) target = random.pick(this.#targets);
      const { weights } = this.#group;
      if (weights === undefined) return this.#drawKeyCommand(target as Target);
      return random.chance(0.4)
        ? { kind: "get", key: target.key }
        : this.#drawPlainWrite(target.key);
    });
  }

  #increment(): Mutation {
    const step = { kind: "add", name: "", amount: this.#bit, arithmetic: "integer" } as const;
    this.#bit *= 2;
    return { kind: "mutate", key: this.#group.prefix + COUNTER, type: "text", steps: [step] };
  }

  #drawScript(): SimulatedCommand {
    const random = this.#random;
    const commands = [
      ...this.#several(() => this.#drawKeyCommand(random.pick(this.#targets), true)),
    ];
    if (random.chance(0.8)) {
      const key = this.#group.prefix + LOG;
      const put = { kind: "put", name: `${this.#bit}`, value: "", when: "always" } as const;
      const entry = { kind: "mutate", key, type: "set", steps: [put] } as const;
      commands.splice(random.integer(commands.length + 1), 0, this.#increment(), entry);
      commands.push(readAll(key));
    }
    return { kind: "script", commands, commits: random.chance(0.95) };
  }

  #drawBatch(first: Target, checkable: readonly string[]): SimulatedCommand {
    const random = this.#random;
    const related = this.#targets.filter(({ id }) => {
      return this.#group.prefix !== "" || plainKeyOf(id) === plainKeyOf(first.id);
    });
    const targets = new Set([first, ...this.#several(() => random.pick(related))]);
    const commands = [...targets].flatMap((target) => this.#drawItems(target));
    const names = [this.#group.prefix, ...this.#targets.map(({ key }) => key)];
    const checks = names.filter((name) => random.chance(0.3) && checkable.includes(name));
    return { kind: "batch", commands, checks: first.bucket === "linearizable" ? checks : [] };
  }

  #drawItems(target: Target): readonly (PlainWrite | Mutation)[] {
    const plainRate = target.type === "text" ? 0.5 : this.#group.mixesTypes ? 0.15 : 0;
    return this.#group.weights || target.hasWrongType || this.#random.chance(plainRate)
      ? [this.#drawPlainWrite(target.key)]
      : this.#several(() => this.#drawMutation(target));
  }

  #drawPreview(target: Target): SimulatedCommand {
    const mutations = this.#random.chance(0.5)
      ? []
      : this.#several(() => this.#drawMutation(target));
    return { kind: "preview", commands: [...mutations, this.#drawWholeRead(target)] };
  }

  #drawWholeRead({ key, type }: Target): Query {
    return type === "text" || this.#random.chance(0.5) ? readAll(key) : readByRank(key);
  }

  /** A batch does not return the parts that it pops, so the model could not follow a sample. */
  #drawMutation(target: Target): Mutation {
    for (;;) {
      const command = this.#drawKeyCommand(target);
      if (command.kind === "mutate" && selectorOf(command)?.kind !== "sample") return command;
    }
  }

  #drawPlainWrite(key: string, isInScript = false): PlainWrite {
    return this.#random.chance(0.25) ? { kind: "delete", key } : this.#drawPut(key, isInScript);
  }

  #drawPut(key: string, isInScript = false): PlainWrite {
    const put = { kind: "put", key, value: this.#group.drawText(this.#step, !isInScript) } as const;
    const ttlMs = this.#group.drawTtl();
    return ttlMs > 0 ? { ...put, ttlMs } : put;
  }

  #drawKeyCommand(target: Target, isInScript = false): KeyCommand {
    const random = this.#random;
    const { key } = target;
    const type =
      this.#group.mixesTypes && random.chance(0.1) ? random.pick(VALUE_TYPES) : target.type;
    const draw = random.integer(100);
    if (draw < 3 || (target.hasWrongType && draw < 70)) return { kind: "delete", key };
    if (draw < 22 && !this.#drawsTtl(0.5)) return this.#drawWholeRead(target);
    if (draw < 22) return { kind: "mutate", key, type: undefined, steps: [this.#drawExpiry()] };
    if (type === "text") {
      if (draw < 32) return { kind: "get", key };
      if (draw < 40) return { kind: "query", key, type };
      if (draw < 42) return { kind: "mutate", key, type, steps: [{ kind: "clear" }] };
      if (draw < 68) return this.#drawPlainWrite(key, isInScript);
    } else if (draw < 40) {
      if (type === "stream") return this.#drawWholeRead(target);
      const isNamed = type !== "list" && random.chance(0.4);
      if (isNamed) {
        return { kind: "query", key, type, names: this.#several(() => this.#drawName()) };
      }
      if (random.chance(0.25)) return { kind: "query", key, type };
      return { kind: "query", key, type, select: this.#drawSelector(type) };
    } else if (draw < 52) return { kind: "mutate", key, type, steps: this.#drawRemoval(type) };
    const steps = this.#withOptions(this.#drawChanges(type));
    const acceptsAnyType = steps.at(-1)!.kind === "replace" && random.chance(0.6);
    return { kind: "mutate", key, type: acceptsAnyType ? undefined : type, steps };
  }

  /** Sometimes adds a condition, a clear or an expiry, if a real command has that option. */
  #withOptions(changes: readonly Step[]): readonly Step[] {
    const random = this.#random;
    const first = changes[0]!;
    const isPut = first.kind === "put" && first.when !== "if-present";
    const isElement = first.kind === "push" || first.kind === "append";
    if (!isPut && !isElement && first.kind !== "replace") return changes;
    const steps = [...changes];
    if ((isPut ? first.when === "always" : first.kind === "push") && random.chance(0.08)) {
      steps.unshift({ kind: "clear" });
      if (this.#drawsTtl(0.4)) {
        return [...steps, { kind: "expire-after", ms: random.pick(TTLS_MS) }];
      }
      if (isElement) return steps;
    }
    if (isPut && this.#drawsTtl(0.2)) steps.push(this.#drawExpiryTime());
    const when = isElement ? "if-present" : random.pick(CONDITIONS.slice(-2));
    return random.chance(0.15) ? [{ kind: "require", when }, ...steps] : steps;
  }

  #drawChanges(type: ValueType): readonly Step[] {
    const random = this.#random;
    if (type === "stream") {
      const append = { kind: "append", value: this.#drawValue() } as const;
      return random.chance(0.1) ? [append, ...this.#drawRemoval(type)] : [append];
    }
    if (type === "list") {
      const end = random.pick(["first", "last"] as const);
      return this.#several(() => ({ kind: "push", end, value: this.#drawValue() }));
    }
    if (type !== "set" && random.chance(type === "text" ? 0.5 : 0.25)) return [this.#drawAdd(type)];
    if (type === "text") {
      const ttlMs = random.pick(this.#drawsTtl(0.3) ? TTLS_MS : [undefined, Infinity]);
      return [{ kind: "replace", value: this.#group.drawText(this.#step, false), ttlMs }];
    }
    const when = random.pick(type === "sorted-set" ? CONDITIONS : CONDITIONS.slice(0, -1));
    const only = random.pick(["greater", "less", undefined, undefined, undefined] as const);
    return this.#several((): Step => {
      const name = this.#drawName();
      if (type !== "sorted-set") {
        return { kind: "put", name, value: type === "set" ? "" : this.#drawValue(), when };
      }
      const put = { name, value: `${this.#drawScore()}`, when };
      if (only === undefined || when === "if-absent") return { kind: "put", ...put };
      return { kind: "put-score", only, ...put };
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
    const arithmetic = random.pick(["double", "extended"] as const);
    return { kind: "add", name, amount: amount / 2, arithmetic };
  }

  #drawRemoval(type: ValueType): readonly Step[] {
    const random = this.#random;
    const draw = random.integer(10);
    if (type === "stream") return [{ kind: "trim", maxLength: draw >> 1 }];
    if (draw < 2) return [{ kind: "remove-range", range: this.#drawSpan(type) }];
    if (draw >= 5 && type !== "list") {
      return this.#several(() => ({ kind: "remove", name: this.#drawName() }));
    }
    const limit = random.between(1, 3);
    if (type === "set") {
      return [
        { kind: "pop", select: { kind: "sample", count: limit, seed: random.integer(1_000) } },
      ];
    }
    const range = { by: "rank", start: 0, stop: -1, reverse: random.chance(0.5), limit } as const;
    const pop = { kind: "pop", select: { kind: "range", range } } as const;
    return [type === "list" && random.chance(0.2) ? { ...pop, claimMs: LONG_MS } : pop];
  }

  #drawsTtl(probability: number): boolean {
    return this.#group.hasTtls === true && this.#random.chance(probability);
  }

  #drawExpiry(): Step {
    const random = this.#random;
    if (random.chance(0.6)) return this.#drawExpiryTime();
    return { kind: "expire-after", ms: random.pick(TTLS_MS) };
  }

  #drawExpiryTime(): Step {
    const untilMs = this.#clockMs() + this.#random.pick(TTLS_MS);
    return { kind: "expire-at", untilMs: this.#random.chance(0.33) ? 0 : untilMs };
  }

  #drawSelector(type: ValueType): PartSelection {
    const random = this.#random;
    const draw = random.integer(10);
    if (draw === 0) return { kind: "summary" };
    if (draw > 4 || type === "list") return { kind: "range", range: this.#drawSpan(type) };
    if (draw <= 2) {
      return { kind: "sample", count: random.between(1, 5), seed: random.integer(1_000) };
    }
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

  /** The value of every part is unique in its group. */
  #drawValue(): string {
    return drawValue(this.#random, ++this.#values);
  }

  #several<Item>(draw: () => Item): readonly Item[] {
    return Array.from({ length: this.#random.between(1, 3) }, draw);
  }
}
