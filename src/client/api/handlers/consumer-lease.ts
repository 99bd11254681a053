/** The lease of a named consumer (see `named-consumer.ts`). It loads with the first feed. */
import { GrammeError } from "../../request/gramme-error.ts";
import {
  isTemporary,
  LEASE_MS,
  type NamedConsumer,
  pause,
  RENEW_MS,
  type Stored,
} from "../named-consumer.ts";

/** A gateway cannot tell a dead client from a silent one, except by its commits. */
const COMMIT_WITHIN_MS = 30_000;
const LAST_LEASES = new WeakMap<NamedConsumer, Lease>();

/** Returns the lease that this consumer object has acquired last. */
export function lastLeaseOf(consumer: NamedConsumer): Lease | undefined {
  return LAST_LEASES.get(consumer);
}

/** Yields the committed cursor every second, until it returns the lease. */
export async function* acquireLease(
  consumer: NamedConsumer,
  signal: AbortSignal,
  commitsItself: boolean,
): AsyncGenerator<string, Lease> {
  const id = crypto.randomUUID();
  for (let cursor: string | undefined; ; await pause(consumer.clock, RENEW_MS, signal)) {
    signal.throwIfAborted();
    try {
      const stored = await consumer.read();
      cursor = stored.state.cursor;
      // An earlier attempt may have succeeded without a response.
      if (stored.state.lease === id || !(await consumer.isHeld())) {
        const sentAt = consumer.clock.now();
        const taken = await consumer.write(stored, { lease: id }, true);
        if (taken !== undefined) {
          const lease = new Lease(consumer, taken, { sentAt, signal, commitsItself });
          LAST_LEASES.set(consumer, lease);
          return lease;
        }
      }
    } catch (error) {
      if (!isTemporary(error)) throw error;
    }
    if (cursor !== undefined) yield cursor;
  }
}

interface LeaseOptions {
  readonly sentAt: number;
  /** Ends the renewals. */
  readonly signal: AbortSignal;
  /** If false, the cursor changes only by `NamedConsumer.commit`. */
  readonly commitsItself: boolean;
}

/** The right to deliver the changes of a consumer. It renews itself until it ends. */
export class Lease {
  readonly id: string;
  /** See {@link ConsumerState.generation}. */
  readonly generation: string;
  /** Called after each renewal, with the committed cursor. */
  onRenewed: (cursor: string) => void = () => {};
  readonly #consumer: NamedConsumer;
  readonly #options: LeaseOptions;
  readonly #ended: AbortController = new AbortController();
  readonly #renewing: Promise<void>;
  #stored: Stored;
  #validUntil: number;
  #committedAt: number;
  #done: { readonly cursor: string } | undefined = undefined;
  #error: Error | undefined = undefined;
  #releasing: Promise<void> | undefined = undefined;
  #wake: () => void = () => {};

  constructor(consumer: NamedConsumer, stored: Stored, options: LeaseOptions) {
    this.id = stored.state.lease;
    this.generation = stored.state.generation;
    this.#consumer = consumer;
    this.#options = options;
    this.#stored = stored;
    this.#validUntil = options.sentAt + LEASE_MS.owner;
    this.#committedAt = options.sentAt;
    options.signal.addEventListener("abort", this.#end);
    if (options.signal.aborted) this.#end();
    this.#renewing = this.#keepRenewing();
  }

  /** The committed cursor. */
  get cursor(): string {
    return this.#stored.state.cursor;
  }

  get isValid(): boolean {
    return !this.#ended.signal.aborted && this.#consumer.clock.now() < this.#validUntil;
  }

  /** Waits until the lease is valid, or has ended. Only one call may be pending. */
  async confirm(): Promise<boolean> {
    while (!this.isValid) {
      if (this.#error !== undefined) throw this.#error;
      if (this.#ended.signal.aborted) return false;
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    return true;
  }

  /** The next renewal commits the cursor of this change or batch. */
  markDone(item: { readonly cursor: string }): void {
    if (this.#options.commitsItself) this.#done = item;
  }

  /** Commits, and frees the lease. If that fails, the lease expires as if its process had died. */
  release(): Promise<void> {
    this.#end();
    this.#releasing ??= this.#renewing
      .then(() => this.#write(false))
      .catch((error: unknown) => {
        if (!GrammeError.is(error)) throw error;
      });
    return this.#releasing;
  }

  readonly #end = (): void => {
    this.#options.signal.removeEventListener("abort", this.#end);
    this.#ended.abort();
    this.#wake();
  };

  async #keepRenewing(): Promise<void> {
    const { clock, name } = this.#consumer;
    for (const { signal } = this.#ended; ;) {
      await pause(clock, RENEW_MS, signal);
      if (signal.aborted) return;
      try {
        await this.#write(true);
        if (!this.#options.commitsItself && clock.now() - this.#committedAt > COMMIT_WITHIN_MS) {
          const problem = `consumer ${name} has committed nothing for ${COMMIT_WITHIN_MS} ms`;
          const remedy =
            "Commit the latest processed cursor every few seconds, even if it is the same";
          throw new GrammeError("TIMED_OUT", problem, { remedy });
        }
      } catch (error) {
        if (isTemporary(error)) continue;
        this.#error = error as Error;
        this.#end();
      }
    }
  }

  async #write(isHeld: boolean): Promise<void> {
    const consumer = this.#consumer;
    while (this.#stored.state.lease === this.id) {
      const sentAt = consumer.clock.now();
      const cursor = this.#done?.cursor ?? this.cursor;
      const written = await consumer.write(this.#stored, { cursor }, isHeld);
      this.#stored = written ?? (await consumer.read());
      if (written === undefined) {
        this.#committedAt = consumer.clock.now();
        continue;
      }
      this.#validUntil = sentAt + LEASE_MS.owner;
      this.onRenewed(cursor);
      return this.#wake();
    }
    this.#end();
  }
}
