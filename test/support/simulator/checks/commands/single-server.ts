/**
 * A model of a single server, made of maps and arrays. It is the reference for all commands, and
 * must not import anything from the core.
 *
 * The model does not know the instant at which a node ran a command, only a period that contains
 * it. An expiry is therefore a period too. The caller decides when a key expires.
 */
import {
  type KeyCommand,
  type Mutation,
  type NamedValue,
  type Period,
  type Query,
  type Reply,
  type PartSelection,
  selectorOf,
  type Span,
  type Step,
  type ValueType,
} from "#src/sim/cluster/commands.ts";

/** The state of an existing key. It is never changed in place. */
export interface Value {
  readonly type: ValueType;
  /** In ascending order: by score in a sorted set, by position in a list, and else by name. */
  readonly parts: readonly NamedValue[];
  /** The number of claimed list elements, which are invisible but keep the key in existence. */
  readonly claimed: number;
  readonly expiry: Period;
}

/** All that a reply may show. Any value of a field that the model omits is correct. */
export type Prediction = Omit<Reply, "expiresAtMs"> & { readonly expiry?: Period };

const NEVER: Period = { fromMs: Infinity, toMs: Infinity };
const WRONG_TYPE: Prediction = { error: "WRONG_TYPE" };

export class SingleServer {
  readonly values: Map<string, Value>;
  /** The keys whose state the model cannot tell any more. */
  readonly unknown: Set<string>;

  /** Creates an empty server, or a copy. */
  constructor(original?: SingleServer) {
    this.values = new Map(original?.values);
    this.unknown = new Set(original?.unknown);
  }

  /** A text that is the same for equal states. */
  get fingerprint(): string {
    const values = [...this.values].map((entry) => JSON.stringify(entry));
    return [...values, ...this.unknown].sort().join();
  }

  forget(key: string): void {
    this.values.delete(key);
    this.unknown.add(key);
  }

  /**
   * Runs a command. `sampled` holds the parts that the cluster has returned, because a random
   * sample cannot be predicted. Without them, the pop of a sample makes its key unknown.
   */
  run(command: KeyCommand, now: Period, sampled: readonly NamedValue[] | undefined): Prediction {
    const { key } = command;
    const value = this.values.get(key);
    switch (command.kind) {
      case "get":
        if (value !== undefined && value.type !== "text") return WRONG_TYPE;
        return { values: value?.parts.map(([, text]) => text) ?? [] };
      case "put":
        this.values.set(key, textValue(command.value, after(now, command.ttlMs ?? Infinity)));
        return {};
      case "delete":
        this.values.delete(key);
        return { existed: value !== undefined };
      default:
        if (value !== undefined && !acceptsType(command, value.type)) return WRONG_TYPE;
        if (command.kind === "query") return answer(command, value, sampled);
        return this.#mutate(command, value, now, sampled);
    }
  }

  #mutate(
    mutation: Mutation,
    before: Value | undefined,
    now: Period,
    sampled: readonly NamedValue[] | undefined,
  ): Prediction {
    const { key, type = "text", steps } = mutation;
    let value = before;
    let taken: readonly NamedValue[] = [];
    let count = 0;
    let isStored = true;
    for (const step of steps) {
      if (step.kind === "require") {
        isStored = isMet(step.when, before !== undefined);
        if (!isStored) break;
      } else if (step.kind === "pop") {
        taken = select(before, step.select, sampled).parts;
        value = without(value, taken, step.claimMs === undefined ? 0 : taken.length);
      } else if (step.kind === "trim") {
        count += Math.max(0, sizeOf(value) - step.maxLength);
        value = value && { ...value, parts: value.parts.slice(count) };
      } else if (step.kind === "remove" || step.kind === "remove-range") {
        const parts =
          step.kind === "remove"
            ? named(value, [step.name])
            : select(value, { kind: "range", range: step.range }, undefined).parts;
        count += parts.length;
        value = without(value, parts, 0);
      } else if (step.kind === "add" && !canAdd(partOf(value, step.name), step.arithmetic)) {
        return { error: "NOT_A_NUMBER" };
      } else value = apply(step, value, type, now);
    }
    if (value === undefined) this.values.delete(key);
    else this.values.set(key, value);
    const isRandom = selectorOf(mutation)?.kind === "sample" && sampled === undefined;
    if (isRandom && value !== undefined) this.forget(key);
    const addition = steps.find((step) => step.kind === "add");
    return {
      ...summaryOf(before),
      existed: before !== undefined,
      hadExpiry: (before?.expiry ?? NEVER).fromMs < Infinity,
      isStored,
      count,
      added: sizeOf(value) - sizeOf(before),
      length: sizeOf(value),
      parts: before?.type === "text" ? before.parts : taken,
      ...(addition && { sum: Number(partOf(value, addition.name)) }),
    };
  }
}

/** The old type is irrelevant to parts that replace the key, or that are only for a new key. */
function acceptsType(command: Query | Mutation, type: ValueType): boolean {
  if ((command.type ?? type) === type) return true;
  if (command.kind === "query" || command.type === "text") return false;
  return command.steps.some((step) => {
    return step.kind === "clear" || (step.kind === "require" && step.when === "if-absent");
  });
}

function sizeOf(value: Value | undefined): number {
  return value?.parts.length ?? 0;
}

function answer(
  query: Query,
  value: Value | undefined,
  sampled: readonly NamedValue[] | undefined,
): Prediction {
  const summary = summaryOf(value);
  if (query.select !== undefined && value?.type !== "text") {
    return { ...summary, ...select(value, query.select, sampled) };
  }
  const isWhole = query.names === undefined && query.select === undefined;
  return { ...summary, parts: isWhole ? byName(value?.parts ?? []) : named(value, query.names) };
}

function summaryOf(value: Value | undefined): Prediction {
  const { type = "none", parts = [], expiry = NEVER } = value ?? {};
  return { type, size: parts.length, expiry };
}

function select(
  value: Value | undefined,
  selector: PartSelection,
  sampled: readonly NamedValue[] | undefined,
): { readonly parts: readonly NamedValue[]; readonly count?: number; readonly rank?: number } {
  const all = value?.parts ?? [];
  switch (selector.kind) {
    case "summary":
      return { parts: [] };
    case "rank":
      return {
        parts: named(value, [selector.name]),
        rank: all.findIndex(([name]) => name === selector.name),
      };
    case "sample": {
      const names = sampled?.map(([name]) => name);
      const candidates = new Set([...named(value, names), ...all]);
      return { parts: byName([...candidates].slice(0, selector.count)) };
    }
    case "range": {
      const { offset = 0, limit = Infinity } = selector.range;
      const within = partsWithin(all, selector.range);
      return { parts: within.slice(offset, offset + limit), count: within.length };
    }
  }
}

function partsWithin(all: readonly NamedValue[], span: Span): readonly NamedValue[] {
  const ascending = span.by === "name" ? byName(all) : all;
  const parts = span.reverse === true ? ascending.toReversed() : ascending;
  if (span.by === "rank") {
    const resolve = (rank: number): number => (rank < 0 ? parts.length + rank : rank);
    return parts.filter((_, rank) => rank >= resolve(span.start) && rank <= resolve(span.stop));
  }
  return parts.filter(([name, text]) => {
    const own = span.by === "name" ? name : Number(text);
    return [span.min, span.max].every((bound, side) => {
      if (bound === undefined) return true;
      const limit = "score" in bound ? bound.score : bound.name;
      if (own === limit) return !bound.isOpen;
      return side === 0 ? own > limit : own < limit;
    });
  });
}

function apply(
  step: Exclude<Step, { kind: "require" | "pop" | "remove" | "remove-range" | "trim" }>,
  value: Value | undefined,
  type: ValueType,
  now: Period,
): Value | undefined {
  const existing = value ?? { type, parts: [], claimed: 0, expiry: NEVER };
  switch (step.kind) {
    case "put":
    case "put-score": {
      const old = partOf(value, step.name);
      if (!isMet(step.when, old !== undefined)) return value;
      if (step.kind === "put-score" && old !== undefined) {
        const gain = Number(step.value) - Number(old);
        if (step.only === "greater" ? gain <= 0 : gain >= 0) return value;
      }
      return withPart(existing, step.name, step.value);
    }
    case "add":
      return withPart(
        existing,
        step.name,
        `${Number(partOf(value, step.name) ?? 0) + step.amount}`,
      );
    case "clear":
      return undefined;
    case "replace":
      return textValue(
        step.value,
        step.ttlMs === undefined ? existing.expiry : after(now, step.ttlMs),
      );
    case "append":
      return { ...existing, parts: [...existing.parts, ["", step.value]] };
    case "push": {
      const at = step.end === "first" ? 0 : existing.parts.length;
      return { ...existing, parts: existing.parts.toSpliced(at, 0, ["", step.value]) };
    }
    case "expire-after":
      return value && { ...value, expiry: after(now, step.ms) };
    case "expire-at":
      if (step.untilMs > 0) {
        return value && { ...value, expiry: { fromMs: step.untilMs, toMs: step.untilMs } };
      }
      return existing.expiry.fromMs === Infinity ? value : { ...existing, expiry: NEVER };
  }
}

function isMet(condition: string, exists: boolean): boolean {
  return condition !== (exists ? "if-absent" : "if-present");
}

function canAdd(text: string | undefined, arithmetic: string): boolean {
  const number = Number(text ?? 0);
  return arithmetic === "integer" ? Number.isInteger(number) : Number.isFinite(number);
}

function after({ fromMs, toMs }: Period, ms: number): Period {
  return { fromMs: fromMs + ms, toMs: toMs + ms };
}

function textValue(text: string, expiry: Period): Value {
  return { type: "text", parts: [["", text]], claimed: 0, expiry };
}

function partOf(value: Value | undefined, name: string): string | undefined {
  return named(value, [name])[0]?.[1];
}

function named(value: Value | undefined, names: readonly string[] = []): readonly NamedValue[] {
  return byName(value?.parts.filter(([name]) => names.includes(name)) ?? []);
}

function byName(parts: readonly NamedValue[]): readonly NamedValue[] {
  return parts.toSorted(([one], [other]) => (one < other ? -1 : one > other ? 1 : 0));
}

function withPart(value: Value, name: string, text: string): Value {
  const parts = byName([...value.parts.filter(([each]) => each !== name), [name, text]]);
  if (value.type !== "sorted-set") return { ...value, parts };
  return { ...value, parts: parts.toSorted(([, one], [, other]) => Number(one) - Number(other)) };
}

/** A key ceases to exist, and loses its expiry, with its last part. */
function without(
  value: Value | undefined,
  removed: readonly NamedValue[],
  claims: number,
): Value | undefined {
  if (value === undefined) return undefined;
  const parts = value.parts.filter((part) => !removed.includes(part));
  const claimed = value.claimed + claims;
  return parts.length + claimed === 0 ? undefined : { ...value, parts, claimed };
}
