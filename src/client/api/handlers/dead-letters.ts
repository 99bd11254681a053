/**
 * The changes that a consumer's handler could not process. Each is a key of `_consumers`, and a set
 * in the same partition has the IDs of those that wait for a replay.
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
  /** The change as it was delivered. It is undefined for a gap, or if it was too large to store. */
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
  readonly change?: StoredChange | undefined;
}

interface StoredChange extends Pick<HandledChange<unknown>, "cursor" | "isSnapshot" | "type"> {
  /** The `KeyChange` as JSON. */
  readonly encoded: string;
}

/** The dead letters of one named consumer. Get them from {@link Bucket.deadLetters}. */
export class DeadLetters<V, K extends UserKey = UserKey> implements AsyncIterable<
  DeadLetter<V, K>
> {
  readonly #bucket: ConsumerRecords<StoredLetter>;
  readonly #consumer: NamedConsumer;
  readonly #rules: ValueDecoding<V>;

  /** Used by {@link Bucket.deadLetters}. Call that method instead. */
  constructor(
    bucket: ConsumerRecords<StoredLetter>,
    consumer: NamedConsumer,
    rules: ValueDecoding<V>,
  ) {
    this.#bucket = bucket;
    this.#consumer = consumer;
    this.#rules = rules;
  }

  /** Yields the dead letters, in no particular order. */
  async *[Symbol.asyncIterator](): AsyncGenerator<DeadLetter<V, K>, void> {
    const prefix = letterKey(await this.#prefix(), "");
    for await (const { value } of this.#bucket.scan({ prefix })) {
      const change = value.change && restoreChange(value.change, this.#rules);
      yield { ...value, key: value.key && toUserKey(value.key), change } as DeadLetter<V, K>;
    }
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
    const prefix = await this.#prefix();
    return this.#bucket.transaction(async (tx) => {
      const letter = await tx.get(letterKey(prefix, id));
      if (letter === undefined) return false;
      if (letter.change === undefined) {
        throw new GrammeError("INVALID_ARGUMENT", "this dead letter has no change to replay", {
          hint: "Read the keys that you depend on again, and then discard it",
        });
      }
      tx.memberSet(replaysKey(prefix)).add(id);
      return true;
    });
  }

  /** Removes a dead letter. Returns false if it does not exist. */
  async discard(id: string): Promise<boolean> {
    return this.#bucket.delete(letterKey(await this.#prefix(), id));
  }

  async #prefix(): Promise<string> {
    return this.#consumer.prefixOf((await this.#consumer.read()).state);
  }
}

export function letterKey(prefix: string, id: string): string {
  if (typeof id !== "string") throw invalidOption("id", "the ID of a dead letter", id);
  return `${prefix}{dead-letters}/${id}`;
}

export function replaysKey(prefix: string): string {
  return `${prefix}{dead-letters}-to-replay`;
}

/** Keeps the bytes of the values, because the codec may be what has rejected them. */
export function storeChange(
  { cursor, isSnapshot, type }: HandledChange<unknown>,
  change: KeyChange,
): StoredChange {
  const encoded = JSON.stringify(change, function (this: Record<string, unknown>, name) {
    const value = this[name];
    if (value instanceof Uint8Array) return { bytes: btoa(bytesToBinary(value)) };
    return value instanceof Map ? [...value] : value;
  });
  return { cursor, isSnapshot, type, encoded };
}

export function restoreChange<V>(
  { cursor, isSnapshot, type, encoded }: StoredChange,
  rules: ValueDecoding<V>,
): HandledChange<V> {
  const change = JSON.parse(encoded, (name, value: { readonly bytes?: string } | null) => {
    // JSON has null for an infinite expiry, and for the value of a removed part.
    if (value === null) return name === "expiresMs" ? Infinity : undefined;
    if (name === "parts") return new Map(value as [string, unknown][]);
    return value.bytes === undefined ? value : binaryToBytes(atob(value.bytes));
  }) as KeyChange;
  const context = { endsWrite: true, isSnapshot, isExpiry: type === "expire" };
  return toChange(change, { ...context, cursor: () => cursor }, rules) as HandledChange<V>;
}
