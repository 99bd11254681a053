/**
 * The scopes that transactions across partitions hold in one term of a commit log. A scope is held
 * from the proposal of its prepare until the entry with its finish is in the leader's rows.
 */
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import type { Key } from "../model/keys/key.ts";
import { scopeOf } from "../model/ring/scope.ts";
import type { Partitioner } from "../model/ring/slot.ts";
import { NO_HOLDS, type ScopeHold } from "../protocol/cross-partition.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { KeyHold, type ReadBudget } from "./key-hold.ts";

export class HeldScope {
  readonly hold: ScopeHold;
  /** When this term has taken or inherited the hold. */
  readonly since: Instant;
  /** When the home has last reported that the attempt is still open, or else `since`. */
  heardAt: Instant;
  /** The deltas of the intent, unless an earlier term has planned them. */
  readonly changes: readonly RowChange[] | undefined;
  /** The requests that wait for the scope. */
  readonly waiters: KeyHold;
  /** Each is called once, when the hold or its term ends. */
  readonly onReleased: (() => void)[] = [];

  /** The hold of a reader has a `budget`. */
  constructor(
    hold: ScopeHold,
    since: Instant,
    changes?: readonly RowChange[],
    budget?: ReadBudget,
  ) {
    this.waiters = new KeyHold(-Infinity, budget);
    this.hold = hold;
    this.since = this.heardAt = since;
    this.changes = changes;
  }
}

/** What a commit does to the holds of its log. */
export interface HoldChange {
  readonly kind: "take" | "release";
  readonly held: HeldScope;
}

export class HeldScopes {
  readonly #byScope: Map<number, HeldScope> = new Map();
  /** The holds after the last entry that this term has started. */
  #listed: readonly ScopeHold[] = NO_HOLDS;

  get size(): number {
    return this.#byScope.size;
  }

  get all(): Iterable<HeldScope> {
    return this.#byScope.values();
  }

  get(scope: number): HeldScope | undefined {
    return this.#byScope.get(scope);
  }

  ofKey(partitioner: Partitioner, key: Key): HeldScope | undefined {
    return this.#byScope.size === 0 ? undefined : this.#byScope.get(scopeOf(partitioner, key));
  }

  inherit(now: Instant, holds: readonly ScopeHold[]): void {
    this.#listed = holds;
    for (const hold of holds) this.take(new HeldScope(hold, now));
  }

  take(held: HeldScope): void {
    const { scope } = held.hold;
    assert(!this.#byScope.has(scope), "scope {} is held twice", scope);
    this.#byScope.set(scope, held);
  }

  /** Returns false if the hold has ended before. Otherwise the caller must resume its waiters. */
  release(held: HeldScope): boolean {
    if (this.#byScope.get(held.hold.scope) !== held) return false;
    this.#byScope.delete(held.hold.scope);
    for (const callback of held.onReleased) callback();
    return true;
  }

  /** Returns the holds for the next entry, which has these commits. */
  listAfter(
    commits: readonly { readonly holdChange?: HoldChange | undefined }[],
  ): readonly ScopeHold[] {
    // Rule X3: The next leader finds only the last entry for sure, so that entry lists all holds.
    for (const { holdChange } of commits) {
      if (holdChange === undefined) continue;
      const { hold } = holdChange.held;
      this.#listed =
        holdChange.kind === "take"
          ? [...this.#listed, hold]
          : this.#listed.filter((each) => each !== hold);
    }
    return this.#listed;
  }
}
