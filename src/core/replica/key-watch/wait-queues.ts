/**
 * The clients that are blocked on each key, in order of arrival. The Redis gateway and the
 * simulator both use this class, on top of a node's `KeyWatches`.
 *
 * When a key changes, every reader makes an attempt, but only the first consumer does. It passes
 * its turn to the next consumer unless it finds the key empty, so a push costs each node one
 * attempt more than the elements that the node gets, however many clients are blocked there.
 */
import type { Key } from "../../model/keys/key.ts";
import type { WatchedKeyChanged } from "./events.ts";
import type { WatchAction } from "./key-watches.ts";

/**
 * Why an attempt yielded nothing. `later` means that the next one may succeed without a write, as
 * while an element is claimed. After `other-type` and `failed`, the key may have something for
 * other consumers. A waiter that has failed is skipped until the recheck, because the writes of
 * its own attempt would wake it at once.
 */
export type Miss = "empty" | "later" | "other-type" | "failed";

export interface Waiter {
  readonly keys: readonly Key[];
  /** Whether the waiter removes what it finds. */
  readonly consumes: boolean;
  /** Each consumer group of a stream gets every entry, so only the same group takes turns. */
  readonly group?: string | undefined;
  /** Tries some of the keys. It must lead to a later call of `onMiss` or `remove`. */
  attempt(keys: ReadonlySet<Key>): void;
}

interface WaiterState {
  /** The keys of the running attempt. */
  running: ReadonlySet<Key> | undefined;
  /** The keys for the next attempt. */
  changed: Set<Key>;
  isBlocked: boolean;
}

interface Queue {
  /** The consumers of each group. No set is empty. */
  readonly consumers: Map<string | undefined, Set<Waiter>>;
  readonly readers: Set<Waiter>;
  /** The waiters that are skipped until the next recheck. */
  readonly failed: Set<Waiter>;
  isWatched: boolean;
}

export class WaitQueues {
  readonly #watch: (key: Key, action: WatchAction) => void;
  readonly #queues: Map<Key, Queue> = new Map();
  readonly #states: Map<Waiter, WaiterState> = new Map();
  /** The number of waiters whose first attempt has yielded nothing. */
  blockedCount = 0;

  constructor(watch: (key: Key, action: WatchAction) => void) {
    this.#watch = watch;
  }

  /** Starts the first attempt. The keys are watched only if it yields nothing. */
  add(waiter: Waiter): void {
    const running = new Set(waiter.keys);
    this.#states.set(waiter, { running, changed: new Set(), isBlocked: false });
    for (const key of running) {
      const queue = this.#queues.get(key) ?? {
        consumers: new Map(),
        readers: new Set(),
        failed: new Set(),
        isWatched: false,
      };
      this.#queues.set(key, queue);
      const { consumers, readers } = queue;
      if (!waiter.consumes) readers.add(waiter);
      else consumers.set(waiter.group, (consumers.get(waiter.group) ?? new Set()).add(waiter));
    }
    waiter.attempt(running);
  }

  onMiss(waiter: Waiter, miss: Miss): void {
    const state = this.#states.get(waiter)!;
    if (!state.isBlocked) this.blockedCount++;
    state.isBlocked = true;
    for (const key of state.running!) {
      const queue = this.#queues.get(key)!;
      if (!queue.isWatched) this.#watch(key, "watch");
      queue.isWatched = true;
      // A recheck that is due during the next attempt would start yet another one, without a pause.
      const isDeferred = miss === "later" && !state.changed.has(key);
      if (isDeferred || miss === "failed") this.#watch(key, "recheck");
      if (miss === "failed") {
        queue.failed.add(waiter);
        state.changed.delete(key);
      }
      if ((miss === "other-type" || miss === "failed") && waiter.consumes) {
        const consumers = [...queue.consumers.get(waiter.group)!];
        this.#wakeFirst(consumers.slice(consumers.indexOf(waiter) + 1), key);
      }
    }
    state.running = undefined;
    this.#start(waiter, state);
  }

  remove(waiter: Waiter): void {
    const { running, changed, isBlocked } = this.#states.get(waiter)!;
    this.#states.delete(waiter);
    if (isBlocked) this.blockedCount--;
    for (const key of new Set(waiter.keys)) {
      const { consumers, readers, failed, isWatched } = this.#queues.get(key)!;
      failed.delete(waiter);
      readers.delete(waiter);
      const hadTurn = changed.has(key) || (isBlocked && running?.has(key) === true);
      const group = consumers.get(waiter.group);
      if (group?.delete(waiter) === true && hadTurn) this.#wakeFirst(group, key);
      if (group?.size === 0) consumers.delete(waiter.group);
      if (consumers.size + readers.size > 0) continue;
      this.#queues.delete(key);
      if (isWatched) this.#watch(key, "unwatch");
    }
  }

  onChanged({ key, isRecheck }: WatchedKeyChanged): void {
    const queue = this.#queues.get(key);
    if (queue === undefined) return;
    if (isRecheck) queue.failed.clear();
    for (const reader of queue.readers) this.#wakeFirst([reader], key);
    for (const group of queue.consumers.values()) this.#wakeFirst(group, key);
  }

  #wakeFirst(waiters: Iterable<Waiter>, key: Key): void {
    const { failed } = this.#queues.get(key)!;
    for (const waiter of waiters) {
      if (failed.has(waiter)) continue;
      const state = this.#states.get(waiter)!;
      state.changed.add(key);
      return this.#start(waiter, state);
    }
  }

  #start(waiter: Waiter, state: WaiterState): void {
    if (state.running !== undefined || state.changed.size === 0) return;
    state.running = state.changed;
    state.changed = new Set();
    waiter.attempt(state.running);
  }
}
