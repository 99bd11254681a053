/**
 * S10: a register is linearizable.
 *
 * Each operation must seem to happen at one moment between its call and its answer:
 *
 *     write 1  ├──────┤
 *     write 2     ├──────────┤             1, read 1, 2, read 2: fine
 *     read            ├ 1 ┤    ├ 2 ┤       a read of 1 after the one of 2 would not be
 *
 * The search is that of Wing and Gong, with the memory of Lowe: from a set of operations that have
 * happened and the value that they left, each operation may be next that was called before any
 * other one was answered; what was found a dead end once is not entered again. An operation with an
 * unknown outcome has no answer: it may happen at any time after its call, or never.
 *
 * Of many unknown ones there are more subsets than can be tried. So these are not looked at:
 *
 *     a value is left that somebody has to find yet, and nobody can bring back
 *     one happens that was unknown, and helps nobody: what it leaves is not found by others, and
 *       nobody waits for what was there to be gone
 *     of two that are alike and unknown, the later one happens first
 *
 * The worst case is exponential, so the work is bounded, and a search that was cut off says so: it
 * is no pass.
 */
import type { Instant } from "../../core/base/instant.ts";

/** Nothing is an absent value. */
export type RegisterState = string | undefined;

/**
 * `write` leaves its value. `cas` leaves it if it finds `expected`, and must have found it when it
 * `isDone`; one that is not done has found something else. `read` has found its value.
 */
export type RegisterEvent = {
  readonly invokedAt: Instant;
  /** Nothing when the outcome is unknown. */
  readonly completedAt: Instant | undefined;
  readonly value: RegisterState;
} & (
  | { readonly kind: "read" | "write" }
  | { readonly kind: "cas"; readonly expected: RegisterState; readonly isDone: boolean }
);

export type LinearizabilityVerdict = "linearizable" | "violated" | "undecided";

interface Configuration {
  /** A bit for each event that has happened, 32 a word. */
  readonly linearized: Uint32Array;
  readonly state: RegisterState;
}

/** The register is absent at first. */
export function checkLinearizability(
  history: readonly RegisterEvent[],
  stepsMax: number,
): LinearizabilityVerdict {
  const search = new LinearizabilitySearch(history);
  const seen = new Set<string>();
  const open = [search.start];
  for (let steps = 0; open.length > 0; steps++) {
    if (steps === stepsMax) return "undecided";
    const configuration = open.pop()!;
    const next = search.successors(configuration);
    if (next === undefined) return "linearizable";
    for (const successor of next) {
      const name = `${successor.linearized.join()} ${successor.state}`;
      if (seen.has(name)) continue;
      seen.add(name);
      open.push(successor);
    }
  }
  return "violated";
}

/** Events go by their place in the order of their calls. */
class LinearizabilitySearch {
  readonly #events: readonly RegisterEvent[];
  /** By value: who leaves it. */
  readonly #writersByValue: Map<RegisterState, number[]> = new Map();
  /** By value: who has to find it, and who helps others when it does. */
  readonly #readersByValue: Map<RegisterState, number[]> = new Map();
  /** Of one with an unknown outcome: the last one before it that is alike. */
  readonly #previousEquivalent: Map<number, number> = new Map();

  constructor(history: readonly RegisterEvent[]) {
    this.#events = history.toSorted((left, right) => left.invokedAt - right.invokedAt);
    const last = new Map<string, number>();
    for (const [index, event] of this.#events.entries()) {
      if (isMutation(event)) append(this.#writersByValue, event.value, index);
      if (event.completedAt !== undefined) continue;
      const { kind, value } = event;
      const name = JSON.stringify([kind, value, kind === "cas" ? event.expected : ""]);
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

  /** Nothing when every answer is accounted for. */
  successors({ linearized, state }: Configuration): readonly Configuration[] | undefined {
    const completedAt = this.#earliestCompletion(linearized);
    if (completedAt === undefined) return undefined;
    const useful: Configuration[] = [];
    const others: Configuration[] = [];
    let blocksFailedCas = false;
    for (const [index, event] of this.#events.entries()) {
      if (event.invokedAt > completedAt) break;
      if (hasBit(linearized, index)) continue;
      if (!isPossible(event, state)) {
        blocksFailedCas ||= event.kind === "cas" && !event.isDone;
        continue;
      }
      const left = isMutation(event) ? event.value : state;
      const successor = { linearized: withBit(linearized, index), state: left };
      // It changes nothing and is possible now: to let it happen later can only be harder.
      if (!isMutation(event)) return [successor];
      if (left !== state && this.#strandsReader(state, successor.linearized)) continue;
      const equivalent = this.#previousEquivalent.get(index);
      if (equivalent !== undefined && !hasBit(linearized, equivalent)) continue;
      const isUseful = event.completedAt !== undefined || this.#hasPendingReader(successor);
      (isUseful ? useful : others).push(successor);
    }
    return blocksFailedCas ? [...others, ...useful] : useful;
  }

  /** An unknown one that leaves what this one finds is of use, and so is whoever it finds. */
  #addReader(index: number): void {
    const event = this.#events[index]!;
    if (event.kind === "write" || (event.kind === "cas" && !event.isDone)) return;
    const found = event.kind === "cas" ? event.expected : event.value;
    const isFirst = !this.#readersByValue.has(found);
    append(this.#readersByValue, found, index);
    if (!isFirst) return;
    for (const writer of this.#writersByValue.get(found) ?? []) {
      if (this.#events[writer]!.completedAt === undefined) this.#addReader(writer);
    }
  }

  /** Somebody may find this value yet. */
  #hasPendingReader({ linearized, state }: Configuration): boolean {
    return this.#readersByValue.get(state)?.some((index) => !hasBit(linearized, index)) ?? false;
  }

  /** Somebody has to find this value yet, and nobody can bring it back. */
  #strandsReader(value: RegisterState, linearized: Uint32Array): boolean {
    const isDue = (index: number): boolean =>
      !hasBit(linearized, index) && this.#events[index]!.completedAt !== undefined;
    if (!this.#readersByValue.get(value)?.some(isDue)) return false;
    return !this.#writersByValue.get(value)?.some((index) => !hasBit(linearized, index));
  }

  /** Of those that have not happened. */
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

function isPossible(event: RegisterEvent, state: RegisterState): boolean {
  if (event.kind === "cas") return event.isDone === (event.expected === state);
  return event.kind === "write" || event.value === state;
}

function isMutation(event: RegisterEvent): boolean {
  return event.kind === "write" || (event.kind === "cas" && event.isDone);
}

function append(lists: Map<RegisterState, number[]>, value: RegisterState, index: number): void {
  const list = lists.get(value);
  if (list === undefined) lists.set(value, [index]);
  else list.push(index);
}

function hasBit(bits: Uint32Array, index: number): boolean {
  return (bits[index >>> 5]! & (1 << (index & 31))) !== 0;
}

function withBit(bits: Uint32Array, index: number): Uint32Array {
  const copy = bits.slice();
  copy[index >>> 5]! |= 1 << (index & 31);
  return copy;
}
