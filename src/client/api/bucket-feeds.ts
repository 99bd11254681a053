/** Opens the change feeds and the named consumers of one bucket. */
import { clockOf } from "../request/call.ts";
import { invalidOption } from "../request/call-options.ts";
import { RECORD_QUERY, requestHandle, storedRecordOf } from "./collections/collection-handle.ts";
import { fencingTokenOf } from "../request/receipt.ts";
import { checkScanOptions } from "./scan.ts";
import { sendRequest } from "./key-request.ts";
import type { UserKey } from "../request/user-key.ts";
import { toUserKey } from "../request/user-key.ts";
import type { KeyChange } from "../../core/feed/key-changes.ts";
import type { ValueDecoding } from "./change.ts";
import { DeadLetters } from "./handlers/dead-letters.ts";
import { Changes } from "./changes.ts";
import type { ChangesOptions, ChangesSource } from "./feed-contract.ts";
import { type ConsumerState, NamedConsumer } from "./named-consumer.ts";

import type { BucketAccess } from "./bucket-access.ts";

export class BucketFeeds<V> {
  readonly #access: BucketAccess<V>;

  constructor(access: BucketAccess<V>) {
    this.#access = access;
  }

  get decoding(): ValueDecoding<V> {
    return { codec: this.#access.codec, merge: this.#access.merge };
  }

  deadLetters<K extends UserKey>(consumer: string): DeadLetters<V, K> {
    const { records, scope } = this.#access;
    return new DeadLetters(() => records(scope), this.consumer(consumer), this.decoding);
  }

  consumer(name: string): NamedConsumer {
    const { rows } = this.#access.journals();
    // A store that is closing still commits the cursors of its consumers.
    const scope = { ...this.#access.scope, isClosed: false };
    const states = this.#access.records<ConsumerState>(scope);
    return new NamedConsumer({ states, rows, clock: clockOf(scope) }, this.#access.name, name);
  }

  changes<Keys extends UserKey>(
    options: ChangesOptions,
    leaseMs: number,
    consumer?: NamedConsumer,
    rules: ValueDecoding<V> = this.decoding,
  ): Changes<V, Keys> {
    const { cursor = "", snapshot = false, untilCaughtUp = false } = options;
    if (typeof untilCaughtUp !== "boolean") {
      throw invalidOption("untilCaughtUp", "a boolean", untilCaughtUp);
    }
    if (typeof cursor !== "string") throw invalidOption("cursor", "a string", cursor);
    if (typeof snapshot !== "boolean") throw invalidOption("snapshot", "a boolean", snapshot);
    checkScanOptions({ signal: options.signal });
    const journals = this.#access.journals();
    const contents = (selected: ChangesOptions): AsyncIterable<readonly KeyChange[]> => {
      return this.#contents(selected);
    };
    const read: ChangesSource<V>["readParts"] = async (parts, signal) => {
      const { readParts } = await import("./snapshot.ts");
      const handle = requestHandle(this.#access.ref(toUserKey(parts.key)), parts.dataType);
      const r = this.#access.isLinearizable ? undefined : "quorum";
      return readParts(parts, handle, { signal, r });
    };
    const source = { ...journals, bucket: this.#access.name, rules, leaseMs, consumer, contents };
    const ready = (): Promise<void> | undefined => this.#access.ready({ signal: options.signal });
    return new Changes<V, Keys>({ ...source, ready, readParts: read }, options);
  }

  async *#contents({ prefix, signal }: ChangesOptions): AsyncGenerator<readonly KeyChange[]> {
    const { snapshotOf } = await import("./snapshot.ts");
    const query = { operation: "query", body: RECORD_QUERY } as const;
    const listed = this.#access.scan({ prefix, signal }, async (key) => {
      const ref = this.#access.ref(toUserKey(key));
      return sendRequest(ref, query, { signal }, (done) => {
        return { key, ref, record: storedRecordOf(done), readAt: fencingTokenOf(done) };
      });
    });
    for await (const { key, ref, ...read } of listed) {
      yield* snapshotOf(key, read, (dataType) => requestHandle(ref, dataType), { signal });
    }
  }
}
