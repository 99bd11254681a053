/** List elements that a command has claimed. See `core/commands/list-claims.ts`. */
import { setTimeout as sleep } from "node:timers/promises";
import { GrammeError } from "../../../../client/request/gramme-error.ts";
import { type Part, partsBytes } from "../../../../core/model/crdt/part.ts";
import { CLAIM, CLAIM_MS, hasOnlyClaims, RELEASE } from "../../../../core/commands/list-claims.ts";
import type { Key } from "../../../../core/model/keys/key.ts";
import { isTransient } from "../../session/blocked-clients.ts";
import type { Task } from "../../tasks/task.ts";
import type { DataSession } from "../../session/data-session.ts";
import type { FoundParts } from "../../../../core/commands/fields.ts";

const RETRY_MS = 50;
/** Leaves room in a reply for the last page. */
const CLAIMED_BYTES_MAX = 16 * 1024 * 1024;

export class ClaimedElements {
  readonly parts: Part[] = [];
  /** Whether the list had only elements that other clients have claimed. */
  isContended = false;
  readonly #session: DataSession;
  readonly #key: Key;
  #hasEmptied = false;

  constructor(session: DataSession, key: Key) {
    this.#session = session;
    this.#key = key;
  }

  /** Claims up to `count` elements. Large ones take several writes, and a failure ends those. */
  *claim(end: "first" | "last", count: number): Task<this> {
    const { parts } = this;
    for (let bytes = 0; parts.length < count && bytes < CLAIMED_BYTES_MAX;) {
      let found: FoundParts;
      try {
        const wanted = { from: end, count: count - parts.length, claimMs: CLAIM_MS };
        found = yield* this.#session.keyspace.send(this.#key, CLAIM, wanted);
      } catch (error) {
        if (parts.length > 0 && GrammeError.is(error)) break;
        throw error;
      }
      bytes += partsBytes(found.parts);
      parts.push(...found.parts);
      this.isContended = hasOnlyClaims(found.summary);
      this.#hasEmptied = found.parts.length >= found.summary.size;
      if (this.#hasEmptied) break;
    }
    return this;
  }

  /** Emits the events of the pop. */
  notify(end: "first" | "last"): void {
    this.#session.notify("l", end === "first" ? "lpop" : "rpop", this.#key);
    if (this.#hasEmptied) this.#session.notify("g", "del", this.#key);
  }

  /** Removes the elements, or puts them back. If that keeps failing, the claim expires. */
  *settle(isDelivered: boolean): Task<void> {
    const endsAt = performance.now() + CLAIM_MS;
    const names = this.parts.map(([name]) => name);
    do {
      try {
        yield* this.#session.keyspace.send(this.#key, RELEASE, { names, isDelivered });
        return;
      } catch (error) {
        if (!isTransient(error)) return;
      }
      yield sleep(RETRY_MS, undefined, { ref: false });
    } while (performance.now() < endsAt);
  }
}
