/**
 * The decision rows of one term of a home. An attempt has a row to itself, and later ones use it
 * again. A partition thus needs only as many rows as it has attempts at a time, and deletes none.
 *
 *     free ──take──▶ in use ──it has not committed, or all participants have finished──▶ free
 *                      └──otherwise──▶ unverified ──its participants are finished again──▶ in use
 *
 * A new term knows nothing about the rows, so all of them are unverified.
 */
import type { Instant } from "../base/instant.ts";
import type { Key } from "../model/keys/key.ts";
import { type CommitSteps, NO_ATTEMPT } from "./steps.ts";

/** The number of rows that one attempt tries to verify. */
const TRIES = 2;

export class DecisionRows {
  readonly #steps: CommitSteps;
  readonly #keyOf: (index: number) => Key;
  readonly #free: Key[] = [];
  /** Oldest first. */
  readonly #unverified: Key[] = [];
  #count = 0;

  constructor(steps: CommitSteps, keyOf: (index: number) => Key) {
    this.#steps = steps;
    this.#keyOf = keyOf;
  }

  /** Calls `done` with a row, perhaps at once, or with undefined if it could verify none. */
  take(now: Instant, done: (now: Instant, key: Key | undefined) => void, tries = 0): void {
    const free = this.#free.pop();
    if (free !== undefined || tries === TRIES) return done(now, free);
    // A participant of an earlier decision may stay down, so the second try takes another row.
    const key = (tries === 0 ? this.#unverified.shift() : undefined) ?? this.#keyOf(this.#count++);
    this.#verify(key, (at, isFree) => {
      if (isFree) return done(at, key);
      this.#unverified.push(key);
      this.take(at, done, tries + 1);
    });
  }

  /** `isFree` is whether no participant can still need a decision in the row. */
  giveBack(key: Key, isFree: boolean): void {
    (isFree ? this.#free : this.#unverified).push(key);
  }

  #verify(decisionKey: Key, done: (now: Instant, isFree: boolean) => void): void {
    this.#steps.ask({ attempt: NO_ATTEMPT, decisionKey }, (at, decision) => {
      if ("kind" in decision) return done(at, false);
      // Rule X7: A participant that found the row overwritten would drop its part of a commit.
      this.#steps.finish(at, "apply", { ...decision, decisionKey }, decision.scopes, done);
    });
  }
}
