/**
 * Key watches, which wake the clients that are blocked on a key. Their node watches the key at its
 * preferred coordinator, and in its own rows, because it may coordinate a read itself.
 *
 *     watcher ── request (version seen) ──▶ coordinator     repeated as long as the watch is used
 *     watcher ◀── response (new version) ── coordinator     at once, or after the next write
 *
 * A version counts the writes of any of the key's rows, whatever their source. It exists only in
 * memory while the key is watched, and never repeats. A new watch, a restart or another coordinator
 * therefore cause a needless wake-up, but never a lost one. The next request makes up for a lost
 * message.
 */
import { Deadline, type DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import { type Key, headerKeyOf } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { Subsystem, MessageHandlers } from "../../protocol/subsystem.ts";
import type { WatchedKeyChanged } from "./events.ts";
import type { KeyWatchEnvelope, KeyWatchMessage } from "./messages.ts";

/** `recheck` asks for a wake-up after `RECHECK_MS`, even if the watched key is not written. */
export type WatchAction = "watch" | "unwatch" | "recheck";

export interface KeyWatchesDeps {
  readonly self: NodeId;
  readonly effects: Pick<Effects<KeyWatchEnvelope, WatchedKeyChanged>, "send" | "emit">;
  readonly deadlines: DeadlineWheel;
  readonly random: Random;
  /** Returns the node that would coordinate a mutation of the key now, if any is reachable. */
  readonly coordinatorOf: (key: Key) => NodeId | undefined;
}

/** A key that this node watches. Without users, it remains until its deadline or the next write. */
interface Watch {
  readonly deadline: Deadline;
  users: number;
  coordinator: NodeId | undefined;
  version: number;
  isRecheckDue: boolean;
}

/** A key that other nodes watch here. */
interface Lease {
  readonly deadline: Deadline;
  /** The nodes that have seen `version`. */
  readonly watchers: Set<NodeId>;
  version: number;
}

const RENEW_MS = 1_000;
const LEASE_MS = 5_000;
const RECHECK_MS = 200;

export class KeyWatches implements Subsystem {
  readonly handlers: MessageHandlers<KeyWatchEnvelope> = {
    "key-watch": (now, from, { payload }) => this.receive(now, from, payload),
  };
  readonly #deps: KeyWatchesDeps;
  readonly #watches: Map<Key, Watch> = new Map();
  readonly #leases: Map<Key, Lease> = new Map();
  #lastVersion: number;

  constructor(deps: KeyWatchesDeps) {
    this.#deps = deps;
    this.#lastVersion = deps.random.integer(2 ** 48);
  }

  execute(now: Instant, key: Key, action: WatchAction): void {
    const watch = this.#watches.get(key) ?? this.#add(key);
    if (action === "unwatch") watch.users--;
    else if (action === "watch") {
      watch.users++;
      if (!watch.deadline.isSet) this.#renew(now, key, watch);
    } else if (!watch.isRecheckDue) {
      watch.isRecheckDue = true;
      this.#deps.deadlines.set(watch.deadline, now + RECHECK_MS);
    }
  }

  /** Called for every row that this node stores. */
  onWritten(row: Key): void {
    if (this.#watches.size === 0 && this.#leases.size === 0) return;
    const key = headerKeyOf(row);
    const watch = this.#watches.get(key);
    if (watch !== undefined) this.#wake(key, watch);
    const lease = this.#leases.get(key);
    if (lease === undefined) return;
    const version = (lease.version = ++this.#lastVersion);
    for (const peer of lease.watchers) this.#send(peer, "key-watch-response", key, version);
    lease.watchers.clear();
  }

  receive(now: Instant, from: NodeId, { kind, key, version }: KeyWatchMessage): void {
    if (kind === "key-watch-request") return this.#onRequest(now, from, key, version);
    const watch = this.#watches.get(key);
    if (watch?.coordinator !== from || watch.version === version) return;
    watch.version = version;
    if (this.#wake(key, watch)) this.#renew(now, key, watch);
  }

  onLayout(now: Instant): void {
    this.#reroute(now);
  }

  onConnected(now: Instant): void {
    this.#reroute(now);
  }

  onPeerLost(now: Instant): void {
    this.#reroute(now);
  }

  /** Moves the watches whose coordinator has changed. */
  #reroute(now: Instant): void {
    for (const [key, watch] of this.#watches) {
      if (watch.coordinator !== this.#deps.coordinatorOf(key)) this.#renew(now, key, watch);
    }
  }

  #add(key: Key): Watch {
    const onDeadline = (now: Instant): void => {
      const { isRecheckDue } = watch;
      if (watch.users === 0 || isRecheckDue) {
        watch.isRecheckDue = false;
        if (!this.#wake(key, watch, isRecheckDue)) return;
      }
      this.#renew(now, key, watch);
    };
    const deadline = new Deadline({ onDeadline });
    const watch = { deadline, users: 0, coordinator: undefined, version: 0, isRecheckDue: false };
    this.#watches.set(key, watch);
    return watch;
  }

  /** Returns false if the watch had no users, and has been removed instead. */
  #wake(key: Key, watch: Watch, isRecheck = false): boolean {
    if (watch.users > 0) this.#deps.effects.emit({ kind: "watched-key-changed", key, isRecheck });
    else {
      this.#watches.delete(key);
      this.#deps.deadlines.cancel(watch.deadline);
    }
    return watch.users > 0;
  }

  #renew(now: Instant, key: Key, watch: Watch): void {
    const { self, deadlines, coordinatorOf } = this.#deps;
    const coordinator = coordinatorOf(key);
    if (!watch.isRecheckDue) deadlines.set(watch.deadline, now + RENEW_MS);
    if (coordinator !== watch.coordinator) {
      watch.coordinator = coordinator;
      watch.version = 0;
      if (coordinator === self) this.#wake(key, watch);
    }
    if (coordinator === self || coordinator === undefined) return;
    this.#send(coordinator, "key-watch-request", key, watch.version);
  }

  #onRequest(now: Instant, from: NodeId, key: Key, seen: number): void {
    const lease = this.#leases.get(key) ?? {
      deadline: new Deadline({ onDeadline: () => this.#leases.delete(key) }),
      watchers: new Set(),
      version: ++this.#lastVersion,
    };
    this.#leases.set(key, lease);
    this.#deps.deadlines.set(lease.deadline, now + LEASE_MS);
    if (seen === lease.version) lease.watchers.add(from);
    else this.#send(from, "key-watch-response", key, lease.version);
  }

  #send(to: NodeId, kind: KeyWatchMessage["kind"], key: Key, version: number): void {
    this.#deps.effects.send(to, { kind: "key-watch", payload: { kind, key, version } });
  }
}
