/**
 * The changes that a consumer's handler could not process. These keys of `_consumers` hold them:
 *
 *     BUCKET/NAME/{dead-letters}/ID                   a dead letter
 *     BUCKET/NAME/{dead-letters}-parts/ID/DIGEST/N    a part of a large change
 *     BUCKET/NAME/replays/{dead-letters}              the set of the IDs that wait for a replay
 *
 * The keys lack the consumer's generation, so that a new consumer finds them after a restore.
 */
import { binaryToBytes, bytesToBinary } from "../../../core/base/utf8.ts";
import type { KeyChange } from "../../../core/feed/key-changes.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { invalidOption } from "../../request/call-options.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { toUserKey, type UserKey } from "../../request/user-key.ts";
import type { ConsumerRecords } from "../consumer-records.ts";
import { toChange, type ValueDecoding } from "../change.ts";
import type { NamedConsumer } from "../named-consumer.ts";
import type { HandledChange } from "./handler-contract.ts";

/** A change that a handler could not process, or a gap in its feed. */
export interface DeadLetter<V, K extends UserKey = UserKey> {
  /** Identifies the dead letter for `replay` and `discard`. */
  readonly id: string;
  /** The key of the change. A gap has none. */
  readonly key: K | undefined;
  /** The change as it was delivered. A gap has none. */
  readonly change: HandledChange<V, K> | undefined;
  /** The message of the last error. */
  readonly error: string;
  /** How often the handler has failed, including in replays. */
  readonly attempts: number;
  /** The time of the last failure, in milliseconds since 1970. */
  readonly failedAt: number;
}

export interface StoredLetter extends Omit<DeadLetter<unknown>, "key" | "change"> {
  readonly key?: Key | undefined;
  /** The result of `encodeChange`, or the parts that have it. */
  readonly change?: string | { readonly digest: string; readonly parts: number } | undefined;
}

interface StoredChange extends Pick<HandledChange<unknown>, "cursor" | "isSnapshot"> {
  readonly change: KeyChange;
}

/** The stored form of one consumer's dead letters. */
export class LetterRecords {
  readonly bucket: ConsumerRecords<StoredLetter>;
  readonly replaysKey: string;
  readonly #parts: ConsumerRecords<string>;
  readonly #prefix: string;

  constructor(records: <Value>() => ConsumerRecords<Value>, consumer: NamedConsumer) {
    this.bucket = records();
    this.replaysKey = consumer.replaysKey;
    this.#parts = records();
    this.#prefix = consumer.lettersPrefix;
  }

  keyOf(id: string): string {
    if (typeof id !== "string") throw invalidOption("id", "the ID of a dead letter", id);
    return `${this.#prefix}/${id}`;
  }

  /** Stores a text that exceeds `length` in parts. The digest keeps those of two owners apart. */
  async split(
    id: string,
    text: string,
    length: number,
    digest: string,
  ): Promise<StoredLetter["change"]> {
    const parts = Math.ceil(text.length / length);
    if (parts === 1) return text;
    for (let at = 0; at < parts; at++) {
      const part = text.slice(at * length, (at + 1) * length);
      await this.#parts.put(`${this.#partsOf(id)}${digest}/${at}`, part);
    }
    return { digest, parts };
  }

  /** Returns undefined for a gap, and while the parts are being deleted or restored. */
  async join({ id, change }: StoredLetter): Promise<string | undefined> {
    if (typeof change !== "object") return change;
    let text = "";
    for (let at = 0; at < change.parts; at++) {
      const part = await this.#parts.get(`${this.#partsOf(id)}${change.digest}/${at}`);
      if (part === undefined) return undefined;
      text += part;
    }
    return text;
  }

  /** The parts go first, because nothing would lead to them after an interruption. */
  async delete(id: string): Promise<boolean> {
    const letter = await this.bucket.get(this.keyOf(id));
    if (typeof letter?.change === "object") await this.#parts.clear({ prefix: this.#partsOf(id) });
    return this.bucket.delete(this.keyOf(id));
  }

  #partsOf(id: string): string {
    return `${this.#prefix}-parts/${id}/`;
  }
}

/** The dead letters of one named consumer. Get them from {@link Bucket.deadLetters}. */
export class DeadLetters<V, K extends UserKey = UserKey> implements AsyncIterable<
  DeadLetter<V, K>
> {
  readonly #letters: LetterRecords;
  readonly #consumer: NamedConsumer;
  readonly #rules: ValueDecoding<V>;

  /** Used by {@link Bucket.deadLetters}. Call that method instead. */
  constructor(
    records: <Value>() => ConsumerRecords<Value>,
    consumer: NamedConsumer,
    rules: ValueDecoding<V>,
  ) {
    this.#letters = new LetterRecords(records, consumer);
    this.#consumer = consumer;
    this.#rules = rules;
  }

  /** Yields the dead letters, in no particular order. */
  async *[Symbol.asyncIterator](): AsyncGenerator<DeadLetter<V, K>, void> {
    let isEmpty = true;
    for await (const { value } of this.#letters.bucket.scan({ prefix: this.#letters.keyOf("") })) {
      isEmpty = false;
      const text = await this.#letters.join(value);
      const change = text && restoreChange(text, this.#rules);
      yield { ...value, key: value.key && toUserKey(value.key), change } as DeadLetter<V, K>;
    }
    if (isEmpty) await this.#notFound();
  }

  /** Returns all dead letters, oldest first. */
  async toArray(): Promise<DeadLetter<V, K>[]> {
    const letters: DeadLetter<V, K>[] = [];
    for await (const letter of this) letters.push(letter);
    return letters.sort((left, right) => left.failedAt - right.failedAt);
  }

  /**
   * Queues a dead letter for the consumer's handler, in whichever process that runs. The dead
   * letter is removed once the handler succeeds. Returns false if it does not exist.
   */
  async replay(id: string): Promise<boolean> {
    const { bucket, replaysKey } = this.#letters;
    const exists = await bucket.transaction(async (tx) => {
      const letter = await tx.get(this.#letters.keyOf(id));
      if (letter === undefined) return false;
      if (letter.change === undefined) {
        throw new GrammeError("INVALID_ARGUMENT", "this dead letter has no change to replay", {
          hint: "Read the keys that you depend on again, and then discard it",
        });
      }
      tx.memberSet(replaysKey).add(id);
      return true;
    });
    return exists || this.#notFound();
  }

  /** Removes a dead letter. Returns false if it does not exist. */
  async discard(id: string): Promise<boolean> {
    return (await this.#letters.delete(id)) || this.#notFound();
  }

  /** Throws if the consumer does not exist either, because its name may be mistyped. */
  async #notFound(): Promise<false> {
    await this.#consumer.read();
    return false;
  }
}

/** Keeps the bytes of the values, because the codec may be what has rejected them. */
export function encodeChange(
  { cursor, isSnapshot }: HandledChange<unknown>,
  change: KeyChange,
): string {
  const stored: StoredChange = { cursor, isSnapshot, change };
  return JSON.stringify(stored, function (this: Record<string, unknown>, name) {
    const value = this[name];
    if (value instanceof Uint8Array) return { bytes: btoa(bytesToBinary(value)) };
    return value instanceof Map ? [...value] : value;
  });
}

export function restoreChange<V>(text: string, rules: ValueDecoding<V>): HandledChange<V> {
  const stored = JSON.parse(text, (name, value: { readonly bytes?: string } | null) => {
    // JSON has null for an infinite expiry, and for the value of a removed part.
    if (value === null) return name === "expiresMs" ? Infinity : undefined;
    if (name === "parts") return new Map(value as [string, unknown][]);
    return value.bytes === undefined ? value : binaryToBytes(atob(value.bytes));
  }) as StoredChange;
  const { cursor, isSnapshot, change } = stored;
  const context = { endsWrite: true, isSnapshot, cursor: () => cursor };
  return toChange(change, context, rules) as HandledChange<V>;
}
