/** The client API of replicated sets. */
import { fromBinary } from "../../../core/base/utf8.ts";
import type { Part } from "../../../core/model/crdt/part.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import { type CollectionHandle, operandOf } from "./collection-handle.ts";
import type { CollectionPage, OrderOptions, PageOptions } from "./page-options.ts";
import type { RedisSignature } from "../../../core/commands/command.ts";
import {
  SADD_SIGNATURE,
  SREM_SIGNATURE,
  SISMEMBER_SIGNATURE,
} from "../../../core/commands/signatures.ts";

/**
 * A set of strings. If a member is added and deleted concurrently, the add wins. Get one from
 * {@link Bucket.memberSet}.
 *
 * @example
 * ```ts
 * await db.memberSet("online").add(["ada", "grace"]); // 2
 * await db.memberSet("online").has("ada"); // true
 * ```
 */
export class MemberSet<Limits = unknown> {
  readonly #collection: CollectionHandle;

  constructor(collection: CollectionHandle) {
    this.#collection = collection;
  }

  /** Adds one or more members and returns how many were new. */
  add(members: string | readonly string[], options?: ChangeOptions & Limits): Promise<number> {
    return this.#change(SADD_SIGNATURE, members, options);
  }

  /** Deletes one or more members and returns how many existed. */
  delete(members: string | readonly string[], options?: ChangeOptions & Limits): Promise<number> {
    return this.#change(SREM_SIGNATURE, members, options);
  }

  /** Returns whether the set contains the member. */
  async has(member: string, options?: GetOptions & Limits): Promise<boolean> {
    return (await this.#collection.query(SISMEMBER_SIGNATURE, [operandOf(member)], options)) > 0;
  }

  /** Returns all members. The result is empty if the key does not exist. */
  async members(options?: GetOptions & Limits): Promise<Set<string>> {
    return new Set(await this.#collection.collect({}, options, memberOf));
  }

  /** Returns the number of members, which is 0 if the key does not exist. */
  size(options?: GetOptions & Limits): Promise<number> {
    return this.#collection.size(options);
  }

  /** Iterates over the selected members in order, and reads them a page at a time. */
  scan(order: OrderOptions = {}, options?: GetOptions & Limits): AsyncGenerator<string, undefined> {
    return this.#collection.scan(order, options, memberOf);
  }

  /** Returns one page of members, and a cursor for the next one. */
  page(selector: PageOptions = {}, options?: GetOptions & Limits): Promise<CollectionPage<string>> {
    return this.#collection.pageOf(selector, options, memberOf);
  }

  async #change(
    command: RedisSignature<number>,
    members: string | readonly string[],
    options: ChangeOptions | undefined,
  ): Promise<number> {
    const names = typeof members === "string" ? [members] : [...new Set(members)];
    if (names.length > 0) return this.#collection.mutate(command, names.map(operandOf), options);
    await this.#collection.writeNothing(options);
    return 0;
  }
}

function memberOf([name]: Part): string {
  return fromBinary(name);
}
