/**
 * What commands on hashes, sets and sorted sets have in common: they look at parts of a key, or
 * change some in one write, and answer by what there was before.
 */
import { keyIn } from "../../../../client/request/user-key.ts";
import { binaryToBytes, bytesToBinary } from "../../../../core/base/utf8.ts";
import type { Condition, Step } from "../../../../core/model/crdt/change.ts";
import { partPath, type Shape } from "../../../../core/model/crdt/shape.ts";
import { Ask, countedKeys } from "../../session/command.ts";
import type { Words } from "../../resp/command-reader.ts";
import { Glob } from "../../session/glob.ts";
import { Refusal, SYNTAX_ERROR } from "../../resp/refusal.ts";
import { NoList, type Reply } from "../../resp/reply.ts";
import { changing, looking, SeenKey } from "../../session/seen-key.ts";
import type { Session } from "../../session/session.ts";
import { choiceOf, integerOf, optionOf } from "../../resp/word.ts";
import { decide, type Decision } from "./decision.ts";
import { replacingSteps } from "./replacement.ts";
import { ReplySize } from "../../resp/reply-size.ts";

/** Names, as binary strings, with their values. */
export type PartMap = ReadonlyMap<string, Uint8Array>;
type Read = (parts: PartMap) => Reply;

export class PartCommands {
  readonly #shape: Shape;

  constructor(shape: Shape) {
    this.#shape = shape;
  }

  /** At the named parts of the key that is the second word, or at all. */
  look(session: Session, words: Words, read: Read, names?: readonly string[]): Ask {
    const request = looking(keyIn(session.bucket, words[1]!), this.#shape, names);
    return new Ask(request, (done) => read(new SeenKey(done).parts(this.#shape)));
  }

  async lookAt(session: Session, word: Uint8Array): Promise<PartMap> {
    const request = looking(keyIn(session.bucket, word), this.#shape);
    return new SeenKey(await session.keyspace.ask(request)).parts(this.#shape);
  }

  /** `read` is given what there was before. */
  change(session: Session, word: Uint8Array, steps: readonly Step[], read: Read): Ask {
    const request = changing(keyIn(session.bucket, word), this.#shape, steps);
    return new Ask(request, (done) => {
      return read(new SeenKey(done).parts(this.#shape));
    });
  }

  /** Looks at all parts, decides, and changes some: see `decision.ts`. */
  decide<Told = Reply>(
    session: Session,
    word: Uint8Array,
    make: (parts: PartMap) => Decision<Told>,
  ): Promise<Told> {
    const key = keyIn(session.bucket, word);
    return decide(session.keyspace, key, this.#shape, (seen) => make(seen.parts(this.#shape)));
  }

  /** The key holds these parts instead of whatever it held. Answers how many they are. */
  async replace(session: Session, word: Uint8Array, parts: PartMap): Promise<Reply> {
    const steps = replacingSteps(this.#shape, parts);
    await session.keyspace.ask(changing(keyIn(session.bucket, word), undefined, steps));
    return parts.size;
  }

  put(name: string, value: Uint8Array, when: Condition = "always"): Step {
    return { kind: "put", path: partPath(this.#shape, name), value, when };
  }

  add(name: string, amount: number, isWhole: boolean): Step {
    return { kind: "add", path: partPath(this.#shape, name), amount, isWhole };
  }

  remove(name: string): Step {
    return { kind: "remove", path: partPath(this.#shape, name) };
  }

  /** Removes the named parts, and answers how many there were. */
  removeAll(session: Session, words: Words): Ask {
    const steps = namesIn(words, 2).map((name) => this.remove(name));
    return this.change(session, words[1]!, steps, (before) => before.size);
  }

  /**
   * All that match, in one page: a key is read as a whole anyway. `tell` makes what a part adds to
   * the page.
   */
  scan(
    session: Session,
    words: Words,
    tell: (name: string, value: Uint8Array) => readonly Reply[],
  ): Ask {
    cursorOf(words[2]!);
    const { glob } = scanOptions(words, 3);
    return this.look(session, words, (parts) => {
      const matching = [...parts].filter(([name]) => glob?.matches(name) !== false);
      return ["0", matching.flatMap(([name, value]) => tell(name, value))];
    });
  }
}

/** `… 2 a b MIN COUNT 3`: what is popped from the first key that has anything, behind its name. */
export async function popFirst<const End extends string>(
  words: Words,
  ends: readonly End[],
  pop: (key: Uint8Array, end: End, count: number) => Promise<readonly Reply[] | undefined>,
): Promise<Reply> {
  const keys = countedKeys(words, 1);
  const [side, option, number, ...more] = words.slice(2 + keys.length);
  const end = choiceOf(side, ends);
  const count = option === undefined ? 1 : optionOf(option) === "COUNT" ? integerOf(number) : 0;
  if (count < 1 || more.length > 0) throw new Refusal(SYNTAX_ERROR);
  for (const key of keys) {
    const popped = (await pop(key, end, count)) ?? [];
    if (popped.length > 0) return [key, popped];
  }
  return new NoList();
}

/** Each once, as binary strings. */
export function namesIn(words: Words, from: number): readonly string[] {
  return [...new Set(words.slice(from).map((word) => bytesToBinary(word)))];
}

export function nameReply(name: string): Uint8Array {
  return binaryToBytes(name);
}

export function cursorOf(word: Uint8Array): number {
  const cursor = integerOf(word, "ERR invalid cursor");
  if (cursor < 0) throw new Refusal("ERR invalid cursor");
  return cursor;
}

interface ScanOptions {
  readonly glob: Glob | undefined;
  readonly count: number;
  /** In small letters; empty for all. */
  readonly type: string;
}

const SCAN_COUNT_DEFAULT = 10;

export function scanOptions(words: Words, from: number): ScanOptions {
  let glob: Glob | undefined;
  let count = SCAN_COUNT_DEFAULT;
  let type = "";
  for (let at = from; at < words.length; at += 2) {
    const option = optionOf(words[at]);
    const value = words[at + 1];
    if (value === undefined) throw new Refusal(SYNTAX_ERROR);
    if (option === "MATCH") glob = new Glob(bytesToBinary(value));
    else if (option === "COUNT") count = integerOf(value);
    else if (option === "TYPE") type = optionOf(value).toLowerCase();
    else throw new Refusal(SYNTAX_ERROR);
  }
  if (count < 1) throw new Refusal(SYNTAX_ERROR);
  return { glob, count, type };
}

/**
 * Names of some parts, drawn: with a negative count so many, and each perhaps several times;
 * otherwise each at most once.
 */
export function drawn(parts: PartMap, count: number): readonly string[] {
  const items = [...parts.keys()];
  if (items.length === 0) return [];
  const draw = (from: number): number => from + Math.floor(Math.random() * (items.length - from));
  if (count < 0) {
    if (count < -DRAWN_MAX) throw new Refusal("ERR value is out of range");
    const size = new ReplySize();
    return Array.from({ length: -count }, () => size.add(items[draw(0)]!));
  }
  const left = [...items];
  const end = Math.min(count, items.length);
  for (let at = 0; at < end; at++) {
    const other = draw(at);
    [left[at], left[other]] = [left[other]!, left[at]!];
  }
  return left.slice(0, end);
}

const DRAWN_MAX = 1_000_000;
