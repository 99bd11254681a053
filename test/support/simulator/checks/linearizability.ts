/**
 * The linearizability search for one register, used by checker `linearizability`.
 *
 * Each operation must appear to take effect at one instant between its invocation and its response:
 *
 *     write 1  ├──────┤
 *     write 2     ├──────────┤             write 1, read 1, write 2, read 2 is a valid order;
 *     read            ├ 1 ┤    ├ 2 ┤       reading 1 after 2 would not be
 *
 * This is the Wing and Gong algorithm with Lowe's memoization. A configuration is a set of
 * linearized operations and the resulting value. Any operation that was invoked before the earliest
 * remaining response may come next, and no configuration is visited twice. An operation with an
 * unknown outcome has no response: it may take effect at any time after its invocation, or never.
 *
 * Unknown outcomes have too many subsets to enumerate, so the search prunes steps that:
 *
 * - overwrite a value that a remaining operation must observe and none can write again;
 * - apply an unknown operation whose value no other operation observes, unless a failed
 *   compare-and-set needs the current value to change;
 * - apply the later of two equivalent unknown operations first. All values that no operation
 *   observes or expects are equivalent;
 * - lead to a configuration that was already reached with a subset of the unknown operations.
 *
 * The worst case is exponential, so the number of steps is limited. A search that reaches the limit
 * returns `undecided`, which is not a pass.
 */
import type { Instant } from "#src/core/base/instant.ts";

/** The value of a register, or undefined if it is absent. */
export type RegisterState = string | undefined;

/**
 * An operation on a register. A `write` stores `value` and a `read` observed `value`. A `swap` with
 * `isDone` observed `expected` and stored `value`; without `isDone` it observed a different value.
 */
export type RegisterEvent = {
  readonly invokedAt: Instant;
  /** Undefined if the outcome is unknown. */
  readonly completedAt: Instant | undefined;
  readonly value: RegisterState;
} & (
  | { readonly kind: "read" | "write" }
  | { readonly kind: "swap"; readonly expected: RegisterState; readonly isDone: boolean }
);

export type LinearizabilityVerdict = "linearizable" | "violated" | "undecided";

interface Configuration {
  /** A bit set of the linearized events, 32 per word. */
  readonly linearized: Uint32Array;
  readonly state: RegisterState;
}

/** Searches for a linearization of the history. The register is initially absent. */
export function checkLinearizability(
  history: readonly RegisterEvent[],
  stepsMax: number,
): LinearizabilityVerdict {
  const search = new LinearizabilitySearch(history);
  const open = [search.start];
  for (let steps = 0; open.length > 0; steps++) {
    if (steps === stepsMax) return "undecided";
    const configuration = open.pop()!;
    const next = search.successors(configuration);
    if (next === undefined) return "linearizable";
    open.push(...next.filter((successor) => search.visit(successor)));
  }
  return "violated";
}

/** Generates successor configurations. Events are identified by their index in invocation order. */
class LinearizabilitySearch {
  readonly #events: readonly RegisterEvent[];
  /** The events that store each value. */
  readonly #writersByValue: Map<RegisterState, number[]> = new Map();
  /**
   * The events that must observe each value, including unknown ones that another event depends on.
   */
  readonly #readersByValue: Map<RegisterState, number[]> = new Map();
  /** Maps an event with an unknown outcome to the latest equivalent event before it. */
  readonly #previousEquivalent: Map<number, number> = new Map();
  /** A bit set of the events with a known outcome. */
  readonly #completed: Uint32Array;
  /** The `linearized` sets that were reached, by their completed events and their state. */
  readonly #visited: Map<string, Uint32Array[]> = new Map();

  constructor(history: readonly RegisterEvent[]) {
    // An unknown outcome matters only if the event may have changed the value.
    const relevant = history.filter((each) => each.completedAt !== undefined || isMutation(each));
    this.#events = mergeUnobservedValues(relevant).toSorted((a, b) => a.invokedAt - b.invokedAt);
    this.#completed = this.#events.reduce(
      (bits, { completedAt }, index) => (completedAt === undefined ? bits : withBit(bits, index)),
      this.start.linearized,
    );
    const last = new Map<string, number>();
    for (const [index, event] of this.#events.entries()) {
      if (isMutation(event)) append(this.#writersByValue, event.value, index);
      if (event.completedAt !== undefined) continue;
      const { kind, value } = event;
      const name = JSON.stringify([kind, value, kind === "swap" ? event.expected : ""]);
      const equivalent = last.get(name);
      if (equivalent !== undefined) this.#previousEquivalent.set(index, equivalent);
      last.set(name, index);
    }
    for (const [index, { completedAt }] of this.#events.entries()) {
      if (completedAt !== undefined) this.#addReader(index);
    }
  }

  get start(): Configuration {
    const words = Math.ceil(this.#events.length / 32);
    return { linearized: new Uint32Array(words), state: undefined };
  }

  /** Records a configuration. Returns false if an earlier one allows every step that it allows. */
  visit({ linearized, state }: Configuration): boolean {
    const name = `${linearized.map((word, at) => word & this.#completed[at]!).join()} ${state}`;
    const visited = this.#visited.get(name) ?? [];
    if (visited.some((earlier) => isSubset(earlier, linearized))) return false;
    this.#visited.set(name, [...visited.filter((each) => !isSubset(linearized, each)), linearized]);
    return true;
  }

  /** Returns undefined once every completed event is linearized. */
  successors({ linearized, state }: Configuration): readonly Configuration[] | undefined {
    const completedAt = this.#earliestCompletion(linearized);
    if (completedAt === undefined) return undefined;
    const useful: Configuration[] = [];
    const others: Configuration[] = [];
    let blocksFailedSwap = false;
    for (const [index, event] of this.#events.entries()) {
      if (event.invokedAt > completedAt) break;
      if (hasBit(linearized, index)) continue;
      if (!isPossible(event, state)) {
        blocksFailedSwap ||= event.kind === "swap" && !event.isDone;
        continue;
      }
      const left = isMutation(event) ? event.value : state;
      const successor = { linearized: withBit(linearized, index), state: left };
      // Takes only this event: it changes nothing and is possible now, so postponing it cannot
      // help.
      if (!isMutation(event)) return [successor];
      if (left !== state && this.#strandsReader(state, successor.linearized)) continue;
      const equivalent = this.#previousEquivalent.get(index);
      if (equivalent !== undefined && !hasBit(linearized, equivalent)) continue;
      const isUseful = event.completedAt !== undefined || this.#hasPendingReader(successor);
      (isUseful ? useful : others).push(successor);
    }
    return blocksFailedSwap ? [...others, ...useful] : useful;
  }

  /** Registers a reader and, recursively, the unknown events that store the value it observes. */
  #addReader(index: number): void {
    const event = this.#events[index]!;
    if (event.kind === "write" || (event.kind === "swap" && !event.isDone)) return;
    const found = event.kind === "swap" ? event.expected : event.value;
    const isFirst = !this.#readersByValue.has(found);
    append(this.#readersByValue, found, index);
    if (!isFirst) return;
    for (const writer of this.#writersByValue.get(found) ?? []) {
      if (this.#events[writer]!.completedAt === undefined) this.#addReader(writer);
    }
  }

  /** Returns true if a remaining event may observe the current value. */
  #hasPendingReader({ linearized, state }: Configuration): boolean {
    return this.#readersByValue.get(state)?.some((index) => !hasBit(linearized, index)) ?? false;
  }

  /** Returns true if a remaining event must observe `value` and none can store it again. */
  #strandsReader(value: RegisterState, linearized: Uint32Array): boolean {
    const isDue = (index: number): boolean =>
      !hasBit(linearized, index) && this.#events[index]!.completedAt !== undefined;
    if (!this.#readersByValue.get(value)?.some(isDue)) return false;
    return !this.#writersByValue.get(value)?.some((index) => !hasBit(linearized, index));
  }

  /** Returns the earliest response time among the events that are not linearized yet. */
  #earliestCompletion(linearized: Uint32Array): Instant | undefined {
    let earliest: Instant | undefined = undefined;
    for (const [index, { invokedAt, completedAt }] of this.#events.entries()) {
      if (earliest !== undefined && invokedAt > earliest) break;
      if (completedAt === undefined || hasBit(linearized, index)) continue;
      if (earliest === undefined || completedAt < earliest) earliest = completedAt;
    }
    return earliest;
  }
}

/** Replaces all values that no event observes or expects with the first of them. */
function mergeUnobservedValues(history: readonly RegisterEvent[]): readonly RegisterEvent[] {
  const observed = new Set<RegisterState>();
  for (const event of history) {
    if (event.kind !== "write") observed.add(event.kind === "swap" ? event.expected : event.value);
  }
  const first = history.find(({ value }) => !observed.has(value));
  return history.map((event) =>
    observed.has(event.value) ? event : { ...event, value: first!.value },
  );
}

function isPossible(event: RegisterEvent, state: RegisterState): boolean {
  if (event.kind === "swap") return event.isDone === (event.expected === state);
  return event.kind === "write" || event.value === state;
}

function isMutation(event: RegisterEvent): boolean {
  return event.kind === "write" || (event.kind === "swap" && event.isDone);
}

function append(lists: Map<RegisterState, number[]>, value: RegisterState, index: number): void {
  const list = lists.get(value);
  if (list === undefined) lists.set(value, [index]);
  else list.push(index);
}

function hasBit(bits: Uint32Array, index: number): boolean {
  return (bits[index >>> 5]! & (1 << (index & 31))) !== 0;
}

function isSubset(bits: Uint32Array, of: Uint32Array): boolean {
  return bits.every((word, at) => (word & ~of[at]!) === 0);
}

function withBit(bits: Uint32Array, index: number): Uint32Array {
  const copy = bits.slice();
  copy[index >>> 5]! |= 1 << (index & 31);
  return copy;
}
