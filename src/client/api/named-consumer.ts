/**
 * A named consumer of a change feed. Its cursor and the ID of its lease are one key of a
 * linearizable bucket, which only conditional writes change.
 *
 *     standby ──────────── the lease is released, or has expired ─────▶ owner ◀─┐ renews, commits
 *        ▲                                                                │ └───┘ every second
 *        └──────────────────── another process has the lease ◀────────────┘
 *
 * Each renewal also writes a second key with a TTL, so a lease expires while no process is running.
 * The owner counts from before it sent that renewal, so it stops delivering first.
 */
import { checkNodeName } from "../../core/model/node-id.ts";
import { BACKUP_CONSUMER, FROM_NOW } from "../../core/journal/reads.ts";
import type { ClientClock } from "../request/clock.ts";
import { invalidOption } from "../request/call-options.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { RowBackend } from "../scan/row-backend.ts";
import type { AtomicBatchItem, AtomicBatchOptions, AtomicBatchResult } from "./atomic-batch.ts";
import type { Versioned } from "./single-key.ts";

export interface ConsumerState {
  /** The prefix of the feed with the bucket, or empty. The cursor is valid only for it. */
  readonly prefix: string;
  readonly cursor: string;
  /** The ID of the latest lease. It stays after a release, so that a last commit still works. */
  readonly lease: string;
  /** Tells the markers of `consume` from those of an earlier consumer with the same name. */
  readonly generation: string;
}

export interface ConsumerDeps {
  /** The bucket `CONSUMERS_BUCKET`. */
  readonly states: {
    getVersioned(key: string): Promise<Versioned<ConsumerState>>;
    has(key: string): Promise<boolean>;
    delete(key: string, options: { readonly ifVersion: string }): Promise<unknown>;
    atomicBatch(
      items: readonly AtomicBatchItem<unknown>[],
      options: AtomicBatchOptions,
    ): Promise<AtomicBatchResult[]>;
  };
  readonly rows: RowBackend;
  readonly clock: ClientClock;
}

export interface Stored {
  readonly state: ConsumerState;
  readonly version: string;
}

/** The owner's time is shorter, which allows for clocks that differ. */
export const LEASE_MS: { readonly stored: number; readonly owner: number } = {
  stored: 10_000,
  owner: 8_000,
};
export const RENEW_MS = 1_000;
const REPORT_TIMEOUT_MS = 2_000;

export class NamedConsumer {
  readonly name: string;
  readonly clock: ClientClock;
  readonly #deps: ConsumerDeps;
  readonly #bucket: string;
  readonly #key: string;
  /** It exists while the lease is held. It has the hash tag, and so the partition, of `#key`. */
  readonly #heldKey: string;

  constructor(deps: ConsumerDeps, bucket: string, name: string) {
    if (typeof name !== "string" || checkNodeName(name) !== undefined) {
      throw invalidOption("consumer", "1 to 58 characters from A-Z a-z 0-9 . _ -", name);
    }
    if (name === BACKUP_CONSUMER) {
      throw invalidOption("consumer", "a name that the continuous backup does not use", name);
    }
    this.name = name;
    this.clock = deps.clock;
    this.#deps = deps;
    this.#bucket = bucket;
    // The slash after the name keeps a grant from covering a longer name.
    this.#key = `${bucket}/${name}/state/{${bucket}/${name}}`;
    this.#heldKey = `${bucket}/${name}/held/{${bucket}/${name}}`;
  }

  /** Creates the consumer unless it exists, and returns its cursor. */
  async register(prefix: string, firstCursor: () => Promise<string>): Promise<string> {
    for (;;) {
      const { value, version } = await this.#deps.states.getVersioned(this.#key);
      if (value?.prefix === prefix) return value.cursor;
      if (value !== undefined) {
        throw new GrammeError("INVALID_ARGUMENT", `consumer ${this.name} has another prefix`, {
          remedy: "Pass the prefix with which it was created, or remove the consumer",
        });
      }
      const generation = crypto.randomUUID().slice(0, 8);
      const state = { prefix, cursor: await firstCursor(), lease: "", generation };
      if ((await this.write({ state, version }, {})) !== undefined) return state.cursor;
    }
  }

  isHeld(): Promise<boolean> {
    return this.#deps.states.has(this.#heldKey);
  }

  async commit(lease: string, cursor: string): Promise<void> {
    for (;;) {
      const stored = await this.read();
      if (lease === "" || stored.state.lease !== lease) {
        throw new GrammeError("CONFLICT", `this is not the latest lease of consumer ${this.name}`, {
          remedy: "Drop the changes that came with it, because another process has taken over",
        });
      }
      if ((await this.write(stored, { cursor })) !== undefined) return;
    }
  }

  /** Returns false if the consumer did not exist. It waits for the lease of a dead owner. */
  async remove(removeQueue: () => Promise<void>): Promise<boolean> {
    const { states } = this.#deps;
    let first: Stored | undefined;
    for (;;) {
      const { value, version } = await states.getVersioned(this.#key);
      if (value === undefined) break;
      first ??= { state: value, version };
      if (!(await this.isHeld())) {
        // After the delete, the queue could have the jobs of a new consumer with this name.
        await removeQueue();
        await states.delete(this.#key, { ifVersion: version }).catch(ignoreConflict);
      } else if (version === first.version) await pause(this.clock, RENEW_MS);
      else {
        throw new GrammeError("CONFLICT", `consumer ${this.name} is running`, {
          remedy: "Stop all of its processes first",
        });
      }
    }
    // A restore brings back the queue, but not the state.
    if (first === undefined) await removeQueue();
    await removeLag(this.#deps.rows, this.#bucket, this.name);
    return first !== undefined;
  }

  async read(): Promise<Stored> {
    const { value: state, version } = await this.#deps.states.getVersioned(this.#key);
    if (state !== undefined) return { state, version };
    throw new GrammeError(
      "INVALID_ARGUMENT",
      `bucket ${this.#bucket} has no consumer ${this.name}`,
      {
        remedy: "If it was removed, start its feed again to create it",
      },
    );
  }

  /** Returns undefined if the state has changed since it was read. `isHeld` renews or releases. */
  async write(
    before: Stored,
    change: Partial<ConsumerState>,
    isHeld?: boolean,
  ): Promise<Stored | undefined> {
    const state = { ...before.state, ...change };
    const items: AtomicBatchItem<unknown, string>[] = [
      { type: "put", key: this.#key, value: state },
    ];
    const key = this.#heldKey;
    if (isHeld === true) items.push({ type: "put", key, value: true, ttlMs: LEASE_MS.stored });
    if (isHeld === false) items.push({ type: "delete", key });
    const checks = [{ key: this.#key, ifVersion: before.version }];
    const results = await this.#deps.states.atomicBatch(items, { checks }).catch(ignoreConflict);
    return results?.[0]?.type === "put" ? { state, version: results[0].version! } : undefined;
  }
}

/** Makes all members forget how far a consumer or a continuous backup has read a journal. */
export async function removeLag(rows: RowBackend, journal: string, name: string): Promise<void> {
  const query = { journal, author: "", after: FROM_NOW, bytesMax: 0 } as const;
  const report = { prefix: "", leaseMs: 0, consumer: name, consumerTime: 0, waits: false };
  const request = { kind: "journal-request", ...query, ...report } as const;
  const members = rows.layout().nodes.map(({ id }) => id);
  const responses = await Promise.all(
    members.map((id) => rows.copy(id, request, REPORT_TIMEOUT_MS)),
  );
  const missed = members.filter((_, at) => responses[at]!.kind !== "journal-response");
  if (missed.length === 0) return;
  const subject =
    name === BACKUP_CONSUMER ? "the backup is forgotten" : `consumer ${name} is removed`;
  throw new GrammeError("UNAVAILABLE", `${subject}, but ${missed.join(", ")} did not confirm`, {
    retryable: true,
    remedy: "Repeat this when all members are up, so that none reports its lag",
  });
}

export function isTemporary(error: unknown): boolean {
  return GrammeError.is(error) && (error.retryable || error.code === "OUTCOME_UNKNOWN");
}

function ignoreConflict(error: unknown): undefined {
  if (!GrammeError.is(error, "CONFLICT")) throw error;
}

/** Resolves early if the signal is aborted. */
export function pause(clock: ClientClock, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const finish = (): void => {
      cancel();
      signal?.removeEventListener("abort", finish);
      resolve();
    };
    const cancel = clock.after(ms, finish);
    signal?.addEventListener("abort", finish);
    if (signal?.aborted === true) finish();
  });
}
