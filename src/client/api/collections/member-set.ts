/**
 * A set of texts. Who adds a member while another one removes it has added it.
 *
 *     await db.set("online").add("ada", "grace");        2
 *     await db.set("online").has("ada");                 true
 */
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import type { ChangeOptions, GetOptions } from "../../request/call-options.ts";
import type { CollectionHandle } from "./collection-handle.ts";

export class MemberSet {
  readonly #collection: CollectionHandle;

  constructor(collection: CollectionHandle) {
    this.#collection = collection;
  }

  /** Answers how many of them were new. */
  async add(members: string | readonly string[], options?: ChangeOptions): Promise<number> {
    const names = uniqueMembers(members);
    const steps = names.map((name) => {
      const path = this.#collection.path(name);
      return { kind: "put", path, value: EMPTY_BYTES, when: "always" } as const;
    });
    const before = await this.#collection.mutate(steps, options);
    return names.length - before.size;
  }

  /** Answers how many of them were there. */
  async delete(members: string | readonly string[], options?: ChangeOptions): Promise<number> {
    const steps = uniqueMembers(members).map((name) => {
      return { kind: "remove", path: this.#collection.path(name) } as const;
    });
    return (await this.#collection.mutate(steps, options)).size;
  }

  async has(member: string, options?: GetOptions): Promise<boolean> {
    return (await this.#collection.query(options, [member])).size > 0;
  }

  async members(options?: GetOptions): Promise<Set<string>> {
    return new Set((await this.#collection.query(options)).keys());
  }

  expire(ttlMs?: number, options?: ChangeOptions): Promise<void> {
    return this.#collection.expire(ttlMs, options);
  }
}

/** Each once. */
function uniqueMembers(members: string | readonly string[]): readonly string[] {
  return typeof members === "string" ? [members] : [...new Set(members)];
}
