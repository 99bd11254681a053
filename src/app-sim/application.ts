/** The description of an application under test, and its validation. */
import type { Store } from "../client/api/store.ts";
import { checkNames, invalidOption } from "../client/request/call-options.ts";

/** Seeded randomness. Use it instead of `Math.random`, so that a run can be repeated. */
export interface ApplicationRandom {
  /** Returns an integer from 0 to `max - 1`. */
  integer(max: number): number;
  /** Returns true with the given probability. */
  chance(probability: number): boolean;
  /** Returns one of the items. The list must not be empty. */
  pick<T>(items: readonly T[]): T;
}

/** The argument of an operation, of `setup` and of the invariant. */
export interface ApplicationContext<State> {
  /** The client's store. It supports everything except scans, feeds and `status`. */
  readonly db: Store;
  /** The name of the client that runs the operation. */
  readonly client: string;
  /** The value that `setup` returned. All clients of a run share it. */
  readonly state: State;
  /** The random generator of this operation. */
  readonly random: ApplicationRandom;
  /** Returns the virtual time in milliseconds since the Unix epoch, like `Date.now`. */
  readonly now: () => number;
  /** Waits in virtual time. */
  readonly sleep: (ms: number) => Promise<void>;
}

/** The operations of an application, and the invariant that they must preserve. */
export interface Application<State = undefined> {
  /** The names of the clients. Each runs one operation at a time. Defaults to c1, c2 and c3. */
  readonly clients?: readonly string[];
  /** The number of nodes. Each key has up to three replicas. Defaults to 5. */
  readonly nodes?: number;
  /** Runs on the healthy cluster at the start of each run, and returns the state of that run. */
  readonly setup?: (context: ApplicationContext<undefined>) => State | Promise<State>;
  /**
   * The operations, by name. A returned value appears in the history. An operation may fail with
   * a `GrammeError` that faults or contention cause. Any other error fails the run.
   */
  readonly operations: Readonly<Record<string, (context: ApplicationContext<State>) => unknown>>;
  /** Runs after all faults have ended and the replicas agree. It fails if it throws or is false. */
  readonly invariant: (context: ApplicationContext<State>) => unknown;
}

const FIELDS = new Set(["clients", "nodes", "setup", "operations", "invariant"]);
const CLIENTS_DEFAULT = ["c1", "c2", "c3"];
const NODES_DEFAULT = 5;
const NODES_MAX = 20;

export type ResolvedApplication<State> = Application<State> &
  Required<Pick<Application<State>, "clients" | "nodes">>;

/** Applies the defaults. Throws `INVALID_ARGUMENT` for the first invalid field. */
export function resolveApplication<State>(app: Application<State>): ResolvedApplication<State> {
  checkNames("the application", app, FIELDS);
  const { clients = CLIENTS_DEFAULT, nodes = NODES_DEFAULT, setup, operations, invariant } = app;
  const isFunction = (value: unknown): boolean => typeof value === "function";
  const functions = Object.values(operations ?? {});
  if (functions.length === 0 || !functions.every(isFunction)) {
    throw invalidOption("operations", "an object with at least one function", operations);
  }
  if (!isFunction(invariant)) throw invalidOption("invariant", "a function", invariant);
  if (setup !== undefined && !isFunction(setup)) throw invalidOption("setup", "a function", setup);
  const isList = Array.isArray(clients) && clients.every((name) => typeof name === "string");
  if (!isList || clients.length === 0) throw invalidOption("clients", "a list of names", clients);
  checkInteger("nodes", nodes, 2, NODES_MAX);
  return { ...app, clients, nodes };
}

export function checkInteger(name: string, value: number, min: number, max: number): void {
  if (Number.isInteger(value) && value >= min && value <= max) return;
  throw invalidOption(name, `an integer from ${min} to ${max}`, value);
}
