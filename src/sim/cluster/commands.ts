/**
 * The commands of a run and their replies, in plain strings and numbers. They describe
 * requests without the types and encodings of the core, so that the model of a single server
 * (`single-server.ts`) shares no code with what it checks.
 *
 * A key is a name, or a tuple that is written as a JSON array. A text has one part, named "".
 */
import type { HistoryEntry, OperationStatus } from "./history.ts";

export const VALUE_TYPES = ["text", "hash", "set", "sorted-set", "list", "stream"] as const;
export type ValueType = (typeof VALUE_TYPES)[number];

/** In a run, this is in the name of every key that may hold more than plain values. */
export const COMMAND_KEY_MARK = "cmd~";
/** A tuple with this in its name is a key of the bucket with this name. */
export const SECOND_BUCKET = "second";
/** The same for any key, and for a bucket that is placed independently of the others. */
export const THIRD_BUCKET = "third";
/** If a group has several hash tags or first parts, they differ only after this mark. */
export const TAG_MARK = "+";
/** The names of the two keys in a group that record its scripts end with these. */
export const COUNTER = "counter";
export const LOG = "log";
/** The name of a list on which workers block ends with this. */
export const QUEUE = "queue";

export type Condition = "always" | "if-absent" | "if-present";

interface Bounds<Bound> {
  readonly min?: Bound & { readonly isOpen: boolean };
  readonly max?: Bound & { readonly isOpen: boolean };
}

export type Span = (
  | { readonly by: "rank"; readonly start: number; readonly stop: number }
  | ({ readonly by: "score" } & Bounds<{ readonly score: number }>)
  | ({ readonly by: "name" } & Bounds<{ readonly name: string }>)
) & { readonly reverse?: boolean; readonly offset?: number; readonly limit?: number };

export type PartSelection =
  | { readonly kind: "summary" }
  | { readonly kind: "range"; readonly range: Span }
  | { readonly kind: "rank"; readonly name: string }
  | { readonly kind: "sample"; readonly count: number; readonly seed: number };

interface PartWrite {
  readonly name: string;
  readonly value: string;
  readonly when: Condition;
}

/**
 * One effect of a mutation. `require` ends the mutation unless the key meets the condition. An
 * `untilMs` of 0 and a `ttlMs` of Infinity remove the expiry, and an undefined `ttlMs` keeps it.
 */
export type Step =
  | ({ readonly kind: "put" } & PartWrite)
  | ({ readonly kind: "put-score"; readonly only: "greater" | "less" } & PartWrite)
  | {
      readonly kind: "add";
      readonly name: string;
      readonly amount: number;
      readonly arithmetic: "integer" | "double" | "extended" | "score";
    }
  | { readonly kind: "remove"; readonly name: string }
  | { readonly kind: "clear" }
  | { readonly kind: "expire-at"; readonly untilMs: number }
  | { readonly kind: "expire-after"; readonly ms: number }
  | { readonly kind: "require"; readonly when: Condition }
  | { readonly kind: "replace"; readonly value: string; readonly ttlMs: number | undefined }
  | { readonly kind: "push"; readonly end: "first" | "last"; readonly value: string }
  /** A claim must outlast the run, because the model never returns a claimed element. */
  | { readonly kind: "pop"; readonly select: PartSelection; readonly claimMs?: number }
  | { readonly kind: "append"; readonly value: string }
  | { readonly kind: "trim"; readonly maxLength: number }
  | { readonly kind: "remove-range"; readonly range: Span };

export type PlainWrite =
  | { readonly kind: "put"; readonly key: string; readonly value: string; readonly ttlMs?: number }
  | { readonly kind: "delete"; readonly key: string };

/** Without `names` and `select`, it reads the whole key, which must fit in one page. */
export interface Query {
  readonly kind: "query";
  readonly key: string;
  /** Undefined accepts any type. */
  readonly type: ValueType | undefined;
  readonly names?: readonly string[];
  readonly select?: PartSelection;
}

/**
 * The effects of one real command. `command-calls.ts` lists the possible sequences of steps. Steps
 * of one kind differ only in their names and values.
 */
export interface Mutation {
  readonly kind: "mutate";
  readonly key: string;
  readonly type: ValueType | undefined;
  readonly steps: readonly Step[];
}

/** A command on one key, which can also be a step of a script. */
export type KeyCommand =
  | { readonly kind: "get"; readonly key: string }
  | PlainWrite
  | Query
  | Mutation;

export type SimulatedCommand =
  | KeyCommand
  | {
      readonly kind: "batch";
      readonly commands: readonly (PlainWrite | Mutation)[];
      /** The keys and prefixes that must be unchanged since their last versioned read. */
      readonly checks?: readonly string[];
      /** The key or prefix of the request. By default, it is chosen as by the client library. */
      readonly home?: string;
    }
  /** Mutations of one key and then its query, which is the only command with a reply. */
  | { readonly kind: "preview"; readonly commands: readonly [...Mutation[], Query] }
  | { readonly kind: "script"; readonly commands: readonly KeyCommand[]; readonly commits: boolean }
  /** Reads the first page of the tuples that start with `key`, a tuple of one part. */
  | {
      readonly kind: "range";
      readonly key: string;
      readonly reverse: boolean;
      readonly limit: number;
      /** Keeps only the JSON objects. A batch checks this read as the query of an index. */
      readonly byIndex?: true;
    };

/** The elements of a list or a stream have no names. */
export type NamedValue = readonly [name: string, value: string];

/**
 * A reply has the fields that its real command returns. Those of a mutation describe the old state,
 * unless their comment says otherwise.
 */
export interface Reply {
  /** An error that depends only on the data: `WRONG_TYPE`, `NOT_A_NUMBER` or `CONFLICT`. */
  readonly error?: string;
  /** The siblings that a get has found. */
  readonly values?: readonly string[];
  readonly existed?: boolean;
  readonly type?: string;
  readonly size?: number;
  readonly expiresAtMs?: number;
  readonly hadExpiry?: boolean;
  /** The number of parts within the bounds of a query, or of those that a mutation has removed. */
  readonly count?: number;
  /** The number of new parts. */
  readonly added?: number;
  /** The size after a push. */
  readonly length?: number;
  /** The result of an increment. */
  readonly sum?: number;
  /** Whether the key has met the condition of a mutation. */
  readonly isStored?: boolean;
  readonly rank?: number;
  /** In the order of the selected range, or else by name. A range of tuples has one per sibling. */
  readonly parts?: readonly NamedValue[];
  /** The last key that a page of tuples covers, if the range continues. */
  readonly lastKey?: string;
  /** The replies to the commands of a batch or script. */
  readonly replies?: readonly Reply[];
}

/** A period of wall time, including both ends. */
export interface Period {
  readonly fromMs: number;
  readonly toMs: number;
}

export const ANY_TIME: Period = { fromMs: 0, toMs: Number.MAX_SAFE_INTEGER };

/** A command that has ended. */
export interface CommandEntry {
  readonly command: SimulatedCommand;
  /** The node that received the first attempt. */
  readonly node: string;
  /** A command whose reply is an `error` counts as `ok`. */
  readonly status: OperationStatus;
  readonly reply: Reply | undefined;
  /** Contains the readings of all nodes' clocks between the call and its end. */
  readonly period: Period;
  /** The reads whose versions a batch has checked. */
  readonly checked: readonly CommandEntry[];
  /** The number of commands that had ended when this one was sent. */
  readonly sentAt: number;
  /** The number of commands that had ended before this one. */
  readonly endedAt: number;
  /** Whether it was sent to a healed cluster whose replicas had converged. */
  readonly isFinal: boolean;
  /** The times, levels and receipt of the request. */
  readonly call: HistoryEntry;
  /** The fencing token of a command that has succeeded in a linearizable bucket. */
  readonly token: number | undefined;
  /** The fencing tokens by `tagOf` their keys. A batch has one for each scope that it writes. */
  readonly tokens: ReadonlyMap<string, number>;
  /** Whether it is a batch whose keys were in several scopes when it was sent. */
  readonly isDivided: boolean;
  /** The commands before it in its run, with which it shares `call` and `token`. */
  readonly earlier: readonly CommandEntry[];
}

export function keysOf(command: SimulatedCommand): readonly string[] {
  return "commands" in command ? command.commands.map(({ key }) => key) : [command.key];
}

export function isCommandKey(key: string): boolean {
  return key.includes(COMMAND_KEY_MARK);
}

/** Returns a key or prefix that the command uses. A batch may have only checks. */
export function firstKeyOf(command: SimulatedCommand): string {
  return keysOf(command)[0] ?? (command as { checks: readonly string[] }).checks[0]!;
}

/** Returns the hash tag or first part of a key. Keys that share it are always in one scope. */
export function tagOf(key: string): string {
  return /^(?:\{|\[")([^"}]*)/.exec(key)?.[1] ?? "";
}

/** Names the bucket, and the start of `tagOf` that all keys of the command share. */
export function groupOf({ command, call }: CommandEntry): string {
  return `${call.bucket} ${tagOf(firstKeyOf(command)).split(TAG_MARK)[0]}`;
}

/** Whether `name` is the key, or a tuple of one part with which the key starts. */
export function covers(name: string, key: string): boolean {
  return key === name || (/^\[[^,]*$/.test(name) && key.startsWith(`${name.slice(0, -1)},`));
}

/** Whether the command reads, writes or checks the key. */
export function usesKey({ command, checked }: CommandEntry, key: string): boolean {
  return (
    keysOf(command).some((name) => covers(name, key)) || checked.some((read) => usesKey(read, key))
  );
}

type AnsweredStep = readonly [command: KeyCommand, reply: Reply | undefined];

/** Returns the commands on single keys of which a command consists, with their replies. */
export function stepsOf({ command, reply }: CommandEntry): readonly AnsweredStep[] {
  if (command.kind === "range") return [];
  if (!("commands" in command)) return [[command, reply]];
  return command.commands.map((step, at) => {
    return [
      step,
      command.kind === "preview" && step.kind === "query" ? reply : reply?.replies?.[at],
    ];
  });
}

/** Returns the steps that may have changed a key. */
export function writesOf(entry: CommandEntry): readonly AnsweredStep[] {
  if (entry.reply?.error !== undefined || writtenKeysOf(entry.command).length === 0) return [];
  return stepsOf(entry).filter(([step, reply]) => {
    return writtenKeysOf(step).length > 0 && reply?.error === undefined;
  });
}

export function setsTtl(command: KeyCommand): boolean {
  const steps = command.kind === "mutate" ? command.steps : [command];
  return steps.some((step) => {
    return "ttlMs" in step ? (step.ttlMs ?? Infinity) < Infinity : step.kind.startsWith("expire");
  });
}

export function writtenKeysOf(command: SimulatedCommand): readonly string[] {
  if (command.kind === "preview" || (command.kind === "script" && !command.commits)) return [];
  if ("commands" in command) return command.commands.flatMap(writtenKeysOf);
  return ["put", "delete", "mutate"].includes(command.kind) ? [command.key] : [];
}

/**
 * Returns the key, or the prefix of a whole range, whose version this reply has given the client.
 */
export function versionedKeyOf(
  command: SimulatedCommand,
  { error, lastKey }: Reply,
): string | undefined {
  if (error !== undefined || lastKey !== undefined) return undefined;
  if (command.kind === "preview") return command.commands[0].key;
  return command.kind === "get" || command.kind === "range" ? command.key : undefined;
}

/** Returns the selector of a query, or that of the pop in a mutation. */
export function selectorOf(command: Query | Mutation): PartSelection | undefined {
  if (command.kind === "query") return command.select;
  return command.steps.find((step) => step.kind === "pop")?.select;
}

/** Returns a query for all parts of a key of any type. */
export function readAll(key: string): Query {
  return { kind: "query", key, type: undefined };
}

/** Like `readAll`, but it uses the order of a collection, and finds no part of a text. */
export function readByRank(key: string): Query {
  const range = { by: "rank", start: 0, stop: -1 } as const;
  return { kind: "query", key, type: undefined, select: { kind: "range", range } };
}

/** Whether the reply of a range includes this value. */
export function isInRange(
  { byIndex }: SimulatedCommand & { kind: "range" },
  text: string,
): boolean {
  return byIndex !== true || text.startsWith("{");
}
