/**
 * Searches for an order of commands that respects real time, their runs and their fencing tokens,
 * and in which the model of `single-server.ts` gives the same replies. It is a depth-first search
 * that remembers the states that have failed. A search that reaches its step limit is a violation.
 *
 * Tokens are compared only between keys with the same hash tag or first part, because each scope
 * of a batch has a token of its own.
 *
 * A command with an unknown outcome may take effect at any time after it was sent, or never.
 */
import {
  ANY_TIME,
  type SimulatedCommand,
  type CommandEntry,
  covers,
  isInRange,
  type KeyCommand,
  type Period,
  QUEUE,
  type Reply,
  stepsOf,
  tagOf,
  usesKey,
  writtenKeysOf,
} from "#src/sim/cluster/commands.ts";
import { type Prediction, SingleServer } from "./single-server.ts";

const STEPS_MAX = 500_000;

/** What the promise of a bucket leaves open. */
export interface Tolerance {
  /** Whether anything is a correct reply for this key. */
  isExempt(entry: CommandEntry, key: string): boolean;
  /** Whether the key may be removed for good just before the command. */
  mayVanish(entry: CommandEntry, key: string, expiry: Period): boolean;
}

export class SerialOrder {
  /** The commands of the order that was found, for which the model did not know some key. */
  readonly unpredicted: Set<CommandEntry> = new Set();
  readonly #entries: readonly CommandEntry[];
  readonly #tolerance: Tolerance;
  readonly #failed: Set<string> = new Set();
  #steps = 0;
  /** The command that ended the longest valid order, and the state before it. */
  #furthest: { left: number; entry: CommandEntry; server: SingleServer } | undefined = undefined;

  constructor(entries: readonly CommandEntry[], tolerance: Tolerance) {
    const inDoubt = entries.filter(({ status, command }) => {
      return status === "info" && writtenKeysOf(command).length > 0;
    });
    // A failed check has had no effect.
    const answered = entries.filter(({ reply }) => reply && reply.error !== "CONFLICT");
    this.#entries = [...answered, ...inDoubt];
    this.#tolerance = tolerance;
  }

  /** Returns undefined if there is a valid order. */
  findProblem(): string | undefined {
    if (this.#extend(this.#entries, new SingleServer())) return undefined;
    const { entry, server } = this.#furthest!;
    const state = [...server.values].filter(([key]) => usesKey(entry, key));
    const where = `${describeEntry(entry)}, when a single server has ${show(state)}`;
    return this.#steps > STEPS_MAX
      ? `the search for a serial order stopped after ${STEPS_MAX} steps, at ${where}`
      : `no serial order explains ${where}`;
  }

  #extend(left: readonly CommandEntry[], server: SingleServer): boolean {
    const [first] = left;
    if (first?.reply === undefined) return true;
    const state = `${left.map(({ endedAt }) => endedAt).join()} ${server.fingerprint}`;
    if (this.#failed.has(state) || ++this.#steps > STEPS_MAX) return false;
    const ready = left.filter(({ sentAt, tokens, earlier }) => {
      if (sentAt > first.endedAt || earlier.some((each) => left.includes(each))) return false;
      return [...tokens].every(([tag, token]) => {
        return left.every((other) => token <= (other.tokens.get(tag) ?? Infinity));
      });
    });
    const required = left.filter(({ reply }) => reply !== undefined).length;
    if (required < (this.#furthest?.left ?? Infinity)) {
      this.#furthest = { left: required, entry: ready[0]?.reply ? ready[0] : first, server };
    }
    for (const entry of ready) {
      const rest = left.filter((other) => other !== entry);
      for (const before of this.#statesBefore(entry, server)) {
        const after = this.#apply(entry, before);
        if (after === undefined || !this.#extend(rest, after)) continue;
        if ([...after.unknown].some((key) => usesKey(entry, key))) this.unpredicted.add(entry);
        return true;
      }
    }
    this.#failed.add(state);
    return false;
  }

  /** Returns the states that a command can find, depending on which of its keys have expired. */
  #statesBefore(entry: CommandEntry, server: SingleServer): readonly SingleServer[] {
    const now = periodOf(entry);
    const states = [new SingleServer(server)];
    for (const [key, { expiry }] of server.values) {
      if (!usesKey(entry, key)) continue;
      if (expiry.toMs < now.fromMs) for (const each of states) each.values.delete(key);
      else if (this.#tolerance.mayVanish(entry, key, expiry)) {
        const copies = states.map((each) => new SingleServer(each));
        for (const each of copies) each.values.delete(key);
        states.push(...copies);
      } else if (expiry.fromMs <= now.toMs) for (const each of states) each.forget(key);
    }
    return states;
  }

  /** Returns the next state, or undefined if the model contradicts the reply. */
  #apply(entry: CommandEntry, before: SingleServer): SingleServer | undefined {
    const { command, reply, checked } = entry;
    // A batch takes effect only if the reads that it checks would still have the same replies.
    const isCurrent = (read: CommandEntry): boolean => {
      const isExempt = (key: string): boolean => {
        return [entry, read].some((each) => this.#tolerance.isExempt(each, key));
      };
      return explains(new SingleServer(before), read, isExempt);
    };
    if (reply?.error === undefined && !checked.every(isCurrent)) return undefined;
    const after = new SingleServer(before);
    if (!explains(after, entry, (key) => this.#tolerance.isExempt(entry, key))) return undefined;
    return reply?.error === undefined && writtenKeysOf(command).length > 0 ? after : before;
  }
}

/** Returns the wall times at which a command may have run. */
export function periodOf({ period, reply }: CommandEntry): Period {
  return reply === undefined ? ANY_TIME : period;
}

/** Runs a command on the server, and returns whether its reply is possible. */
function explains(
  server: SingleServer,
  entry: CommandEntry,
  isExempt: (key: string) => boolean,
): boolean {
  const { command, reply } = entry;
  // The model has no workers and no claims that expire. Checker `queues` judges their lists.
  const isKnown = (key: string): boolean => {
    return !server.unknown.has(key) && !isExempt(key) && !key.endsWith(QUEUE);
  };
  if (command.kind === "range") return explainsPage(server, command, reply!, isKnown);
  const steps = stepsOf(entry);
  const now = periodOf(entry);
  const predictions = steps.map(([step, own], at) => {
    const earlier = steps.slice(0, at).filter(([{ key }]) => key === step.key);
    if (earlier.some(([each]) => mayExpireAtOnce(each, now))) server.forget(step.key);
    return isKnown(step.key) ? server.run(step, now, own?.parts) : undefined;
  });
  if (command.kind !== "batch" && command.kind !== "preview") {
    return reply === undefined || steps.every(([, own], at) => matches(own, predictions[at]));
  }
  // The first command that fails ends a batch or a preview, which then has no effect.
  // The parts of a batch in several scopes run in any order.
  const errors = new Map<string, string>();
  for (const [at, each] of predictions.entries()) {
    const part = tagOf(steps[at]![0].key);
    if (each?.error !== undefined && !errors.has(part)) errors.set(part, each.error);
  }
  if (reply?.error !== undefined) {
    return [...errors.values()].includes(reply.error) || predictions.includes(undefined);
  }
  if (errors.size > 0 || reply === undefined) return errors.size === 0;
  if (command.kind === "preview") return matches(reply, predictions.at(-1));
  return predictions.every((each, at) => {
    const existed = steps[at]![0].kind === "delete" && each?.existed === true;
    return matches(reply.replies![at], each && { existed });
  });
}

function mayExpireAtOnce(command: KeyCommand, { toMs }: Period): boolean {
  const steps = command.kind === "mutate" ? command.steps : [];
  return steps.some(
    (step) => step.kind === "expire-at" && step.untilMs > 0 && step.untilMs <= toMs,
  );
}

function explainsPage(
  { values }: SingleServer,
  range: SimulatedCommand & { kind: "range" },
  { parts = [], lastKey }: Reply,
  isKnown: (key: string) => boolean,
): boolean {
  const { key: prefix, reverse, limit } = range;
  const keys = [...values.keys()]
    .filter((key) => covers(prefix, key) && isKnown(key))
    .filter((key) => lastKey === undefined || (reverse ? key >= lastKey : key <= lastKey))
    .toSorted();
  const expected = (reverse ? keys.toReversed() : keys).flatMap((key) => {
    return values
      .get(key)!
      .parts.flatMap(([, text]) => (isInRange(range, text) ? [[key, text]] : []));
  });
  const seen = parts.filter(([key]) => isKnown(key));
  return seen.length <= limit && JSON.stringify(seen) === JSON.stringify(expected);
}

function matches(reply: Reply | undefined, prediction: Prediction | undefined): boolean {
  if (prediction === undefined) return true;
  const { expiry, ...fields } = prediction;
  if (reply === undefined || reply.error !== fields.error) return false;
  const { expiresAtMs: atMs } = reply;
  if (expiry && atMs !== undefined && !(atMs >= expiry.fromMs && atMs <= expiry.toMs)) return false;
  return Object.entries(fields).every(([name, value]) => {
    return !(name in reply) || JSON.stringify(reply[name as keyof Reply]) === JSON.stringify(value);
  });
}

export function describeEntry({ command, node, reply, call }: CommandEntry): string {
  const sent = `${show(command)} through ${node} at ${call.invokedAt} ms`;
  return `${sent} with ${show(reply ?? "no reply")}`;
}

function show(value: unknown): string {
  const text = JSON.stringify(value, (_, each: unknown) => (each === Infinity ? "never" : each));
  return text.replaceAll(/\\?"/g, "");
}
