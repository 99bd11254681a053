/** The client API of replicated sets. */
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import type { CollectionHandle } from "./collection-handle.ts";

/**
 * A set of strings. If a member is added and deleted concurrently, the add wins. Get one from
 * {@link Bucket.set}.
 *
 * @example
 * ```ts
 * await db.set("online").add(["ada", "grace"]); // 2
 * await db.set("online").has("ada"); // true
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
    return new Set((await this.#collection.query(options)).keys());
  }

  /** Expires the whole set after `ttlMs` milliseconds. Without `ttlMs`, it removes the expiry. */
  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#collection.expire(ttlMs, options);
  }
}

function uniqueMembers(members: string | readonly string[]): readonly string[] {
  return typeof members === "string" ? [members] : [...new Set(members)];
}
