/**
 * The part of the memory budget for requests and replies, shared by the clients of all ports.
 *
 * Each connection has an account of the bytes that it holds. There are two defenses:
 *
 *     backpressure   a connection starts no more requests while it holds `windowBytes`
 *     eviction       when the total exceeds the limit, connections are closed until it fits
 *
 * Eviction chooses the connection with the largest product of bytes and the time for which it has
 * held them. A client that does not read its replies is thus closed before an active client with a
 * larger value. Time is counted in account updates, so that an update does not read a clock.
 */

/** An account below this size has no backlog, so its age starts again. */
const BACKLOG_BYTES_MIN = 64 * 1024;
/** The number of full windows that fit into the budget. */
const WINDOWS = 16;
const EVICTED =
  "the node's memory for requests and replies is exhausted, and this connection held the most";

export class BufferBudget {
  limitBytes: number;
  usedBytes = 0;
  evictedCount = 0;
  readonly #accounts: Set<BufferAccount> = new Set();
  #clock = 0;

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
  }

  /** The bytes at which a connection must wait. It shrinks once half of the budget is in use. */
  get windowBytes(): number {
    const { usedBytes, limitBytes } = this;
    return 2 * usedBytes > limitBytes ? BACKLOG_BYTES_MIN : limitBytes / WINDOWS;
  }

  /** `evict` must close the connection. It may be called during an update of any account. */
  open(evict: (reason: string) => void): BufferAccount {
    const account = new BufferAccount(this, evict);
    this.#accounts.add(account);
    return account;
  }

  /** Called by an account before its size changes. */
  onChanging(account: BufferAccount, change: number): void {
    this.#clock++;
    if (account.bytes < BACKLOG_BYTES_MIN) account.since = this.#clock;
    this.usedBytes += change;
  }

  onClosed(account: BufferAccount): void {
    this.#accounts.delete(account);
  }

  /** Evicts connections until the total is within the limit. */
  enforce(): void {
    while (this.usedBytes > this.limitBytes) {
      let worst: BufferAccount | undefined;
      let worstScore = 0;
      for (const account of this.#accounts) {
        const score = account.bytes * (this.#clock - account.since + 1);
        if (score > worstScore) [worst, worstScore] = [account, score];
      }
      if (worst === undefined) return;
      this.evictedCount++;
      worst.close();
      worst.evict(EVICTED);
    }
  }
}

/** The bytes that one connection holds. Updates after `close` have no effect. */
export class BufferAccount {
  readonly budget: BufferBudget;
  readonly evict: (reason: string) => void;
  bytes = 0;
  /** The budget's clock when the current backlog started. */
  since = 0;
  isClosed = false;

  constructor(budget: BufferBudget, evict: (reason: string) => void) {
    this.budget = budget;
    this.evict = evict;
  }

  set(bytes: number): void {
    if (this.isClosed || bytes === this.bytes) return;
    this.budget.onChanging(this, bytes - this.bytes);
    this.bytes = bytes;
    this.budget.enforce();
  }

  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.budget.onChanging(this, -this.bytes);
    this.bytes = 0;
    this.budget.onClosed(this);
  }
}

/** The part of an account that belongs to one request. Updates after `release` have no effect. */
export class BufferLease {
  #account: BufferAccount | undefined;
  #bytes = 0;

  constructor(account: BufferAccount) {
    this.#account = account;
  }

  /** Adds bytes, or removes them if the number is negative. */
  add(bytes: number): void {
    this.#bytes += bytes;
    this.#account?.set(this.#account.bytes + bytes);
  }

  release(): void {
    this.add(-this.#bytes);
    this.#account = undefined;
  }
}
