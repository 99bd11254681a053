/** The client API of replicated sets. */
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { fromBinary } from "../../../core/base/utf8.ts";
import type { Part } from "../../../core/model/crdt/answer.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import type { CollectionHandle } from "./collection-handle.ts";
import type { CollectionPage, OrderOptions, PageOptions } from "./page-options.ts";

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
export class MemberSet {
  readonly #collection: CollectionHandle;

  constructor(collection: CollectionHandle) {
    this.#collection = collection;
  }

  /** Adds one or more members and returns how many were new. */
  async add(members: string | readonly string[], options?: ChangeOptions): Promise<number> {
    const names = uniqueMembers(members);
    const steps = names.map((name) => {
      const path = this.#collection.path(name);
      return { kind: "put", path, value: EMPTY_BYTES, when: "always" } as const;
    });
    const before = await this.#collection.mutate(steps, options);
    return names.length - before.size;
  }

  /** Deletes one or more members and returns how many existed. */
  async delete(members: string | readonly string[], options?: ChangeOptions): Promise<number> {
    const steps = uniqueMembers(members).map((name) => {
      return { kind: "remove", path: this.#collection.path(name) } as const;
    });
    return (await this.#collection.mutate(steps, options)).size;
  }

  /** Returns whether the set contains the member. */
  async has(member: string, options?: GetOptions): Promise<boolean> {
    return (await this.#collection.query(options, [member])).size > 0;
  }

  /** Returns all members. The result is empty if the key does not exist. */
  async members(options?: GetOptions): Promise<Set<string>> {
    return new Set(await this.#collection.collect({}, options, memberOf));
  }

  /** Returns the number of members, which is 0 if the key does not exist. */
  size(options?: GetOptions): Promise<number> {
    return this.#collection.size(options);
  }

  /** Iterates over the selected members in order, and reads them a page at a time. */
  scan(order: OrderOptions = {}, options?: GetOptions): AsyncGenerator<string, undefined> {
    return this.#collection.scan(order, options, memberOf);
  }

  /** Returns one page of members, and a cursor for the next one. */
  page(selector: PageOptions = {}, options?: GetOptions): Promise<CollectionPage<string>> {
    return this.#collection.pageOf(selector, options, memberOf);
  }

  /** Expires the whole set after `ttlMs` milliseconds. Without `ttlMs`, it removes the expiry. */
  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#collection.expire(ttlMs, options);
  }
}

function memberOf([name]: Part): string {
  return fromBinary(name);
}

function uniqueMembers(members: string | readonly string[]): readonly string[] {
  return typeof members === "string" ? [members] : [...new Set(members)];
}
