/**
 * Records the outcomes of writes and checks that later reads are consistent with them.
 *
 * The writes to a key are sequential and numbered, and the number is the value. Each is
 * acknowledged, refused (certainly not applied), or has an unknown outcome:
 *
 *     put 1  put 2  put 3  delete 4  put 5        a read may return 2, nothing (4), or 5:
 *     ack    ack    refused  unknown  unknown       1 was replaced, 3 was refused
 *
 * A write with an unknown outcome may be applied at any later time. If it precedes the last
 * acknowledged put, it is older, so reads return that put. A delete covers only the values that it
 * saw, so any put with an unknown outcome may appear after an acknowledged delete.
 */
export type Ending = "acknowledged" | "refused" | "unknown";

interface KeyAccount {
  /** The number of the last acknowledged write, or 0. */
  acknowledged: number;
  isDeleted: boolean;
  /**
   * Writes with an unknown outcome: all puts, and the deletes since the last acknowledged write.
   */
  readonly putsUnknown: Set<number>;
  readonly deletesUnknown: Set<number>;
  readonly refused: Set<number>;
}

export class Ledger {
  readonly #accounts: Map<string, KeyAccount> = new Map();
  #last = 0;
  readonly counts: Record<Ending, number> = { acknowledged: 0, refused: 0, unknown: 0 };

  /** Returns the number for the next write. */
  nextNumber(): number {
    return ++this.#last;
  }

  get keys(): readonly string[] {
    return [...this.#accounts.keys()];
  }

  record(key: string, number: number, kind: "put" | "delete", ending: Ending): void {
    const account = this.#account(key);
    this.counts[ending] += 1;
    if (ending === "refused") account.refused.add(number);
    if (ending === "unknown") {
      (kind === "put" ? account.putsUnknown : account.deletesUnknown).add(number);
    }
    if (ending !== "acknowledged") return;
    account.acknowledged = number;
    account.isDeleted = kind === "delete";
    account.deletesUnknown.clear();
  }

  /** Describes why a read result is inconsistent, or returns undefined if it is valid. */
  problemOf(key: string, number: number | undefined): string | undefined {
    const { acknowledged, isDeleted, putsUnknown, deletesUnknown, refused } = this.#account(key);
    const after = `${isDeleted ? "delete" : "put"} ${acknowledged} was acknowledged`;
    if (number === undefined) {
      if (isDeleted || acknowledged === 0 || deletesUnknown.size > 0) return undefined;
      return `${key}: read nothing, but ${after}`;
    }
    if (refused.has(number)) return `${key}: read ${number}, which was rejected`;
    if (number === acknowledged) return undefined;
    const mayBe = putsUnknown.has(number) && (number > acknowledged || isDeleted);
    return mayBe ? undefined : `${key}: read ${number}, but ${after}`;
  }

  #account(key: string): KeyAccount {
    let account = this.#accounts.get(key);
    if (account === undefined) {
      account = {
        acknowledged: 0,
        isDeleted: false,
        putsUnknown: new Set(),
        deletesUnknown: new Set(),
        refused: new Set(),
      };
      this.#accounts.set(key, account);
    }
    return account;
  }
}
