/** Opens the change feeds and the named consumers of one bucket. */
import type { CommandCall } from "../../../core/commands/command.ts";
import {
  RESERVED_BUCKET_PROBLEM,
  TRANSACTIONS_BUCKET,
} from "../../../core/model/buckets/catalogue.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { replyOf } from "../../../core/protocol/outcomes.ts";
import { type GetOptions, invalidOption } from "../../request/call-options.ts";
import { RECORD_QUERY } from "../collections/collection-handle.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import type { SendQuery } from "../snapshot.ts";
import { fencingTokenOf } from "../../request/receipt.ts";
import { checkScanOptions } from "../scan.ts";
import { sendRequest } from "../key-request.ts";
import type { UserKey } from "../../request/user-key.ts";
import { toUserKey } from "../../request/user-key.ts";
import type { KeyChange } from "../../../core/feed/key-changes.ts";
import type { ValueDecoding } from "../change.ts";
import { Changes } from "../changes.ts";
import type { ChangesOptions, ChangesSource } from "../feed-contract.ts";
import type { NamedConsumer } from "../named-consumer.ts";

import type { BucketAccess } from "./bucket-access.ts";

export class BucketFeeds<V> {
  readonly #access: BucketAccess<V>;

  constructor(access: BucketAccess<V>) {
    this.#access = access;
  }

  changes<Keys extends UserKey>(
    options: ChangesOptions,
    leaseMs: number,
    consumer?: NamedConsumer,
    rules: ValueDecoding<V> = { codec: this.#access.codec, merge: this.#access.merge },
  ): Changes<V, Keys> {
    const { cursor = "", snapshot = false, untilCaughtUp = false } = options;
    if (typeof untilCaughtUp !== "boolean") {
      throw invalidOption("untilCaughtUp", "a boolean", untilCaughtUp);
    }
    if (typeof cursor !== "string") throw invalidOption("cursor", "a string", cursor);
    if (typeof snapshot !== "boolean") throw invalidOption("snapshot", "a boolean", snapshot);
    checkScanOptions({ signal: options.signal });
    if (this.#access.name === TRANSACTIONS_BUCKET) {
      throw new GrammeError("INVALID_ARGUMENT", RESERVED_BUCKET_PROBLEM);
    }
    const journals = this.#access.journals();
    const contents = (selected: ChangesOptions): AsyncIterable<readonly KeyChange[]> => {
      return this.#contents(selected);
    };
    const read: ChangesSource<V>["read"] = async (wanted, signal) => {
      const { readKey } = await import("../snapshot.ts");
      // Without a session, a read could show what only a fallback node or a lost write has.
      const session = this.#access.isLinearizable ? undefined : true;
      return readKey(wanted, this.#queryOf(wanted.key, { signal, session }));
    };
    const source = { ...journals, bucket: this.#access.name, rules, leaseMs, consumer, contents };
    const ready = (): Promise<void> | undefined => this.#access.ready({ signal: options.signal });
    return new Changes<V, Keys>(
      {
        ...source,
        ready,
        verify: () => this.#access.verify(),
        read,
        holds: this.#access.scope.holds,
      },
      options,
    );
  }

  async *#contents({ prefix, signal }: ChangesOptions): AsyncGenerator<readonly KeyChange[]> {
    const { snapshotOf } = await import("../snapshot.ts");
    const listed = this.#access.scan({ prefix, signal }, async (key) => {
      const query = this.#queryOf(key, { signal });
      return { key, query, header: await query(RECORD_QUERY) };
    });
    for await (const { key, query, header } of listed) yield* snapshotOf(key, header, query);
  }

  #queryOf(key: Key, options: GetOptions): SendQuery {
    const ref = this.#access.ref(toUserKey(key));
    return <Reply>(body: CommandCall<Reply>) => {
      return sendRequest(ref, { operation: "query", body }, options, (done) => {
        return { reply: replyOf(body, done), readAt: fencingTokenOf(done) };
      });
    };
  }
}
