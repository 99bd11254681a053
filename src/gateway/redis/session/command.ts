/**
 * What there is to know of a command, in one place: how it is called, which of its words are keys,
 * what it means when several do it at the same time, and what it does. `docs/redis.md` is held to
 * this.
 */
import type { Done } from "../../../client/request/call.ts";
import type { ClientRequest } from "../../../core/protocol/requests.ts";
import type { Words } from "../resp/command-reader.ts";
import type { Reply } from "../resp/reply.ts";
import type { Session } from "./session.ts";
import { Refusal } from "../resp/refusal.ts";
import { optionOf } from "../resp/word.ts";

/** In the words of Redis, where clients read them. */
export type Flag =
  | "write"
  | "readonly"
  | "fast"
  | "admin"
  | "no_auth"
  | "no_multi"
  | "pubsub"
  | "blocking";

/** Places among the words, the name being 0; `last` may count from the end. None: all zero. */
export interface KeyPlaces {
  readonly first: number;
  readonly last: number;
  readonly step: number;
  /** Where a number stands, with so many more keys behind it. */
  readonly countAt?: number;
}

export const NO_KEYS: KeyPlaces = { first: 0, last: 0, step: 0 };
export const ONE_KEY: KeyPlaces = { first: 1, last: 1, step: 1 };
export const TWO_KEYS: KeyPlaces = { first: 1, last: 2, step: 1 };
export const COUNTED_KEYS: KeyPlaces = { ...NO_KEYS, countAt: 1 };
export const ALL_KEYS: KeyPlaces = { first: 1, last: -1, step: 1 };
export const KEYS_AND_VALUES: KeyPlaces = { first: 1, last: -1, step: 2 };

export interface Command {
  /** In small letters; of a subcommand, `client|id`. */
  readonly name: string;
  /** So many words with the name; when negative, at least so many. */
  readonly arity: number;
  readonly flags: readonly Flag[];
  readonly keys: KeyPlaces;
  readonly summary: string;
  /** What comes of it when others write the same key at the same time, also through other nodes. */
  readonly concurrently?: string;
  /** It runs when all before it on its connection are answered, and those behind it wait for it. */
  readonly isAlone?: true;
  readonly run: Run;
}

/** A command as a client gave it. */
export interface Given {
  readonly command: Command;
  readonly words: Words;
}

export type Run = (session: Session, words: Words) => Answer;

/** At once, after one request to the store, or after more. */
export type Answer = Reply | Ask | Promise<Reply>;

/** One request to the store, and the reply that its outcome makes: it costs no promise. */
export class Ask {
  readonly request: ClientRequest;
  readonly read: (done: Done) => Reply;

  constructor(request: ClientRequest, read: Ask["read"]) {
    this.request = request;
    this.read = read;
  }
}

export type More = Partial<Pick<Command, "keys" | "concurrently" | "isAlone">>;

/** A command that reads a key, unless `more` says which. */
export function reads(
  name: string,
  arity: number,
  summary: string,
  run: Run,
  more: More = {},
): Command {
  return { name, arity, flags: ["readonly"], keys: ONE_KEY, summary, ...more, run };
}

/** A command that writes a key, unless `more` says which. */
export function writes(
  name: string,
  arity: number,
  summary: string,
  run: Run,
  more: More = {},
): Command {
  return { name, arity, flags: ["write"], keys: ONE_KEY, summary, ...more, run };
}

/** A command about no key. */
export function keyless(
  name: string,
  arity: number,
  summary: string,
  run: Run,
  more: More & Partial<Pick<Command, "flags">> = {},
): Command {
  return { name, arity, flags: [], keys: NO_KEYS, summary, ...more, run };
}

/** The keys among the words of a command. */
export function keysIn({ command: { keys }, words }: Given): readonly Uint8Array[] {
  const { first, step, countAt } = keys;
  const counted = countAt === undefined ? [] : (keysBehind(words, countAt) ?? []);
  if (first === 0) return counted;
  const last = keys.last < 0 ? words.length + keys.last : keys.last;
  const found: Uint8Array[] = [];
  for (let at = first; at <= last && at < words.length; at += step) found.push(words[at]!);
  return counted.length === 0 ? found : [...found, ...counted];
}

/** As many words as the one at this place says; nothing when it is no number, or too large. */
export function keysBehind(words: Words, countAt: number): Words | undefined {
  const count = Number(/^\d+$/.exec(optionOf(words[countAt]))?.[0]);
  const end = countAt + 1 + count;
  return end <= words.length ? words.slice(countAt + 1, end) : undefined;
}

/** The same, of commands that need at least one. */
export function countedKeys(words: Words, countAt: number): Words {
  const keys = keysBehind(words, countAt) ?? [];
  if (keys.length > 0) return keys;
  throw new Refusal("ERR numkeys should be greater than 0, and no more than there are words");
}
