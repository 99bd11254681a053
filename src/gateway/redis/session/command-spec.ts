/**
 * What there is to know of a command, in one place: how it is called, which of its words are keys,
 * what it means when several do it at the same time, and what it does. `docs/reference/redis.md` is held to
 * this.
 */
import type { SuccessOutcome } from "../../../client/request/call.ts";
import type { ClientRequest } from "../../../core/protocol/requests.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import type { RespReply } from "../resp/reply.ts";
import { RedisError } from "../resp/redis-error.ts";
import { parseOption } from "../resp/arguments.ts";

/** In the words of Redis, where clients read them. */
export type CommandFlag =
  | "write"
  | "readonly"
  | "fast"
  | "admin"
  | "no_auth"
  | "no_multi"
  | "pubsub"
  | "blocking";

/** Places among the words, the name being 0; `last` may count from the end. None: all zero. */
export interface KeySpec {
  readonly first: number;
  readonly last: number;
  readonly step: number;
  /** Where a number stands, with so many more keys behind it. */
  readonly countAt?: number;
}

export const NO_KEYS: KeySpec = { first: 0, last: 0, step: 0 };
export const ONE_KEY: KeySpec = { first: 1, last: 1, step: 1 };
export const TWO_KEYS: KeySpec = { first: 1, last: 2, step: 1 };
export const COUNTED_KEYS: KeySpec = { ...NO_KEYS, countAt: 1 };
export const ALL_KEYS: KeySpec = { first: 1, last: -1, step: 1 };
export const KEYS_AND_VALUES: KeySpec = { first: 1, last: -1, step: 2 };

export interface CommandSpec {
  /** In small letters; of a subcommand, `client|id`. */
  readonly name: string;
  /** So many words with the name; when negative, at least so many. */
  readonly arity: number;
  readonly flags: readonly CommandFlag[];
  readonly keys: KeySpec;
  readonly summary: string;
  /** What comes of it when others write the same key at the same time, also through other nodes. */
  readonly concurrencyNote?: string;
  /** It runs when all before it on its connection are answered, and those behind it wait for it. */
  readonly isExclusive?: true;
}

/** A command with its handler, which runs on a session of type `S`. */
export interface RunnableCommand<S> extends CommandSpec {
  readonly run: (session: S, args: CommandArgs) => CommandResult;
}

/** A command as a client gave it. */
export interface Invocation<C extends CommandSpec = CommandSpec> {
  readonly command: C;
  readonly args: CommandArgs;
}

/** At once, after one request to the store, or after more. */
export type CommandResult = RespReply | StoreCall | Promise<RespReply>;

/** One request to the store, and the reply that its outcome makes: it costs no promise. */
export class StoreCall {
  readonly request: ClientRequest;
  readonly read: (done: SuccessOutcome) => RespReply;

  constructor(request: ClientRequest, read: StoreCall["read"]) {
    this.request = request;
    this.read = read;
  }
}

/** The keys among the words of a command. */
export function commandKeys({ command: { keys }, args }: Invocation): readonly Uint8Array[] {
  const { first, step, countAt } = keys;
  const counted = countAt === undefined ? [] : (keysAfterCount(args, countAt) ?? []);
  if (first === 0) return counted;
  const last = keys.last < 0 ? args.length + keys.last : keys.last;
  const found: Uint8Array[] = [];
  for (let at = first; at <= last && at < args.length; at += step) found.push(args[at]!);
  return counted.length === 0 ? found : [...found, ...counted];
}

/** As many words as the one at this place says; nothing when it is no number, or too large. */
export function keysAfterCount(args: CommandArgs, countAt: number): CommandArgs | undefined {
  const count = Number(/^\d+$/.exec(parseOption(args[countAt]))?.[0]);
  const end = countAt + 1 + count;
  return end <= args.length ? args.slice(countAt + 1, end) : undefined;
}

/** The same, of commands that need at least one. */
export function countedKeys(args: CommandArgs, countAt: number): CommandArgs {
  const keys = keysAfterCount(args, countAt) ?? [];
  if (keys.length > 0) return keys;
  throw new RedisError("ERR numkeys should be greater than 0, and no more than there are words");
}
