/** Draws the value of one field of a request: usually an ordinary one, or else a boundary value. */
import type { Random } from "#src/core/base/random.ts";
import type { DataType } from "#src/core/model/crdt/data-type.ts";

/** A key that holds data before a round. The names are those of `redis-commands.ts`. */
export interface StoredKey {
  readonly name: string;
  readonly dataType: DataType;
  /** The number of members. With more than 32 a key has chunks, and with more than 256, pages. */
  readonly size: number;
  /** The length of a text that is not the default. */
  readonly bytes?: number;
}

export const STORED_KEYS: readonly StoredKey[] = [
  ...["str1", "num1", "hll1"].map((name) => ({ name, dataType: "text" as const, size: 1 })),
  ...Object.entries({
    hash: "hash",
    set: "set",
    zset: "sorted-set",
    list: "list",
    stream: "stream",
  } as const).flatMap(([name, dataType]) => [
    { name: `${name}1`, dataType, size: 3 },
    { name: `${name}2`, dataType, size: dataType === "stream" ? 40 : 70 },
  ]),
  { name: "zset3", dataType: "sorted-set", size: 300 },
  { name: "list3", dataType: "list", size: 300 },
  { name: "geo1", dataType: "sorted-set", size: 3 },
];

/** Each of these is the subject of a whole episode, because storing it takes long. */
export const LARGE_KEYS: readonly StoredKey[] = [
  { name: "str9", dataType: "text", size: 1, bytes: 15_000_000 },
  { name: "zset9", dataType: "sorted-set", size: 20_000 },
  { name: "list9", dataType: "list", size: 20_000 },
  { name: "hash9", dataType: "hash", size: 20_000 },
  { name: "set9", dataType: "set", size: 20_000 },
  { name: "stream9", dataType: "stream", size: 5_000 },
];

/** The integers that a varint can hold. */
const UNSIGNED = [7, 8, 16, 31, 32, 48, 53].flatMap((bits) => {
  return bits === 53 ? [2 ** 53 - 2, 2 ** 53 - 1] : [2 ** bits - 1, 2 ** bits];
});
UNSIGNED.push(0, 0, 1, 2 ** 52, 2 ** 53 - 1, 2 ** 53 - 1);
const FLOATS = [-0, 0.5, -0.1, 5e-324, 1e-300, 1e21, 2 ** 53, 2 ** 63, 2 ** 64, Number.MAX_VALUE];
const NUMBERS = [...UNSIGNED, ...FLOATS, Infinity].flatMap((number) => [number, -number]);
NUMBERS.push(NaN);
const NUMBER_TEXTS = [
  ...NUMBERS.map(String),
  ...[63n, 64n].flatMap((bits) => [2n ** bits - 1n, 2n ** bits, -(2n ** bits)].map(String)),
  ..."inf -inf nan 1e308 -1e308 1e999 1e-400 0x1p-999 -0 +1 01 1.".split(" "),
  "9".repeat(308),
  `0.${"0".repeat(399)}1`,
];
const TEXTS = [
  ...["", " ", "\0", "\x02", "\xff", "\xff".repeat(14), "\r\n", "\xc3\x28", "\xed\xa0\x80"],
  ..."# #f ! * [ ( / .. % {} {t} __proto__ constructor".split(" "),
  ...[64, 65, 1_025, 4_096, 4_097].map((length) => "x".repeat(length)),
];
const MEMBERS = ["m0", "m1", "m2", "m40", "m69", "a", "b"];
const LARGE_TEXT_UNITS = ["x", "9", "*a", "[a", "\\", "\xff", " ", "{", "0."];

export class FieldValues {
  readonly random: Random;
  /** The prefix of all keys. A hash tag puts them in one slot, as transactions require. */
  readonly keyPrefix: string;
  /** The key that most requests of the round name. */
  subject: StoredKey = STORED_KEYS[0]!;
  /** Allows requests that change the layout, the settings of buckets or the rows of one replica. */
  isAdmin = false;
  /** Makes one list or text of the request huge. It is reset when that has happened. */
  isLarge = false;
  /** The share of requests that are well-formed apart from their numbers and texts. */
  wellFormedShare = 0.75;
  /** The number of fields out of 256 for which `isOdd` and `isWrong` hold. */
  #oddness = 0;
  #wrongness = 0;

  constructor(random: Random, keyPrefix: string) {
    this.random = random;
    this.keyPrefix = keyPrefix;
  }

  /** Most fields of a large request are valid, so that it is not rejected before it does work. */
  startRequest(): void {
    const isWellFormed = this.isLarge || this.random.chance(this.wellFormedShare);
    this.#oddness = this.isLarge ? 0 : this.pick([48, 128]);
    this.#wrongness = isWellFormed ? 0 : this.pick([32, 128]);
  }

  /** Decides whether a number or text gets a boundary value. */
  isOdd(): boolean {
    return (this.random.next() & 0xff) < this.#oddness;
  }

  /** Decides on a choice that usually gets the request rejected, such as a key of another type. */
  isWrong(): boolean {
    return (this.random.next() & 0xff) < this.#wrongness;
  }

  oneIn(count: number): boolean {
    return this.random.next() % count === 0;
  }

  pick<const T>(items: readonly T[]): T {
    return items[this.random.next() % items.length]!;
  }

  flag(): boolean {
    return this.oneIn(2);
  }

  unsigned(ordinary: number = this.random.next() & 3): number {
    return this.isOdd() ? this.pick(UNSIGNED) : ordinary;
  }

  /** Like `unsigned`, for a field that accepts few values. */
  bounded(ordinary: number): number {
    return this.isWrong() ? this.pick(UNSIGNED) : ordinary;
  }

  number(): number {
    return this.isOdd() ? this.pick(NUMBERS) : (this.random.next() & 7) - 2;
  }

  /** Returns a binary string. */
  text(ordinary: string = this.pick(MEMBERS)): string {
    if (this.isLarge && this.oneIn(8)) return this.largeText();
    return this.isOdd() ? this.oddText() : ordinary;
  }

  oddText(): string {
    return this.pick(this.flag() ? NUMBER_TEXTS : TEXTS);
  }

  largeText(): string {
    this.isLarge = false;
    return this.pick(LARGE_TEXT_UNITS).repeat(this.pick([8_000, 60_000, 1_000_000]));
  }

  /** Returns a few items. A huge list repeats them, or has as many as `item` makes distinct. */
  list<T>(item: (index: number) => T, largeLengths: readonly number[] = [1_000, 30_000]): T[] {
    if (!this.isLarge) {
      const length = this.isOdd() ? this.pick([0, 2, 3, 4, 8]) : 1;
      const items: T[] = [];
      while (items.length < length) items.push(item(items.length));
      return items;
    }
    this.isLarge = false;
    const length = this.pick(largeLengths);
    const items = Array.from({ length: Math.min(length, this.pick([1, 3, 10_000])) }, (_, at) => {
      return item(at);
    });
    return Array.from({ length }, (_, at) => items[at % items.length]!);
  }

  storedKey(): StoredKey {
    return this.isWrong() ? this.pick(STORED_KEYS) : this.subject;
  }

  keyName(): string {
    return this.keyPrefix + this.storedKey().name;
  }

  /** Returns a binary string for a field of the HTTP or gRPC API, by the name of the field. */
  textNamed(name: string): string {
    const usual = NAMED_TEXTS.find(([pattern]) => pattern.test(name))?.[1];
    if (usual === undefined && name !== "key") return this.text();
    const ordinary = usual === undefined ? this.keyName() : this.pick(usual);
    return this.isWrong() || this.isLarge ? this.text(ordinary) : ordinary;
  }

  /** Overwrites, inserts or cuts off bytes, to reach the values that no encoder writes. */
  corrupt(bytes: Uint8Array): Uint8Array {
    const at = this.random.integer(bytes.length + 1);
    if (this.oneIn(4)) return bytes.subarray(0, at);
    const inserted = this.pick([[0], [1], [5], [0x7f], [0xff], [...Array(7).fill(0xff), 0x0f]]);
    const rest = bytes.subarray(at + this.random.integer(2));
    return Buffer.concat([bytes.subarray(0, at), Uint8Array.from(inserted), rest]);
  }
}

const NAMED_TEXTS: readonly (readonly [RegExp, readonly string[]])[] = [
  [/^bucket$/, ["default", "default", "default", "locks"]],
  [/^(id|node|target)$/, ["n1", "n2", "n3", "n9"]],
  [/^address$/, ["127.0.0.1:1"]],
  [/^(zone|region)$/, ["", "east"]],
  [/^(prefix|start|end)$/, ["", "s", '["a"]', '["a",1]', "[1e999]", '["a",{"base64":"/w=="}]']],
  [/^(min|max|value|text)$/, ["1", "-inf", "2.5"]],
  [/^base64$/, ["AP8="]],
  [/context|version|cursor|token|match/i, ["", "", "*", "AA", "AgAAAAAAAAABAQA"]],
];

export function bytesOf(binary: string): Uint8Array {
  return Buffer.from(binary, "latin1");
}
