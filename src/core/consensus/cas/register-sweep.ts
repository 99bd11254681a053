/**
 * Visits every register of a partition, for migration and recovery. The owners list their keys page
 * by page, and the job's callback runs for each key.
 *
 *     listing ──enough complete listings──▶ visiting, 16 at a time ──no keys left──▶ finished
 *        └─ owners that are unresponsive or not intact yet are queried again
 *
 * A few partitions are swept at a time. A sweep that is waiting for an owner yields to the others.
 *
 * A partition's floor is the highest ballot of a removed tombstone.
 */
import type { BackgroundJob } from "../../base/background-scheduler.ts";
import { Deadline, type DeadlineWheel, type DeadlineTarget } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { type Ballot, higherBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { CasMessage, ListRegistersResponse } from "./messages.ts";

export interface RegisterSweepDeps {
  readonly deadlines: DeadlineWheel;
  readonly pacing: BackgroundJob;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly send: (to: NodeId, message: CasMessage) => void;
  /** Returns IDs that no earlier boot of this node has used. */
  readonly nextId: () => number;
  /** Called after delayed visits have started, so that messages to this node itself are handled. */
  readonly onResumed: (now: Instant) => void;
}

/** A partition to sweep. The job is dropped when the partition's epoch changes. */
export interface SweepJob {
  readonly partition: number;
  /** The nodes that list their keys. */
  readonly owners: readonly NodeId[];
  /** Whether the completed listings are enough to include every register. */
  readonly hasEnoughResponses: (responses: ReadonlyMap<NodeId, ListRegistersResponse>) => boolean;
  /** Processes one key. If it passes false to `done`, the key is visited again later. */
  readonly visit: (now: Instant, key: Key, done: (now: Instant, isDone: boolean) => void) => void;
  /**
   * Called with the highest reported floor after all keys were visited. If it returns false, it is
   * called again later.
   */
  readonly finish: (now: Instant, floor: Ballot) => boolean;
}

/** The ID and next page of one owner's listing. `page` is undefined once it is complete. */
interface PageCursor {
  readonly id: number;
  readonly page: number | undefined;
  /** How many times this page has been requested. */
  attempts: number;
}

interface SweepState {
  readonly job: SweepJob;
  readonly epoch: number;
  readonly cursors: Map<NodeId, PageCursor>;
  readonly responses: Map<NodeId, ListRegistersResponse>;
  readonly keys: Set<Key>;
  /** Keys whose visit failed and that wait for a retry. */
  readonly failed: Set<Key>;
  visiting: number;
}

const CONCURRENT_SWEEPS_MAX = 8;
const CONCURRENT_VISITS_MAX = 16;
/** The cost of a visit in rows: up to two rounds of messages and a write. */
const VISIT_ROWS = 4;
const RETRY_MS = 250;
/** After this many requests without a response, the owner is assumed to have lost the listing. */
const ATTEMPTS_MAX = 4;

export class RegisterSweep implements DeadlineTarget {
  readonly #deps: RegisterSweepDeps;
  readonly #deadline: Deadline = new Deadline(this);
  /** Set while visits wait for the background scheduler. */
  readonly #resume: Deadline = new Deadline({
    onDeadline: (now) => {
      for (const state of this.#sweeps.slice(0, CONCURRENT_SWEEPS_MAX)) this.#visit(now, state);
      this.#deps.onResumed(now);
    },
  });
  /** Only the first `CONCURRENT_SWEEPS_MAX` entries are active. */
  #sweeps: SweepState[] = [];

  constructor(deps: RegisterSweepDeps) {
    this.#deps = deps;
  }

  start(now: Instant, job: SweepJob): void {
    const { partition, owners } = job;
    const epoch = this.#deps.layout().epochOf(partition);
    const sets = { keys: new Set<Key>(), failed: new Set<Key>() };
    const state = { job, epoch, cursors: new Map(), responses: new Map(), ...sets, visiting: 0 };
    for (const owner of owners) this.#restartListing(state, owner);
    this.#sweeps.push(state);
    if (this.#sweeps.length > CONCURRENT_SWEEPS_MAX) return;
    this.#advance(now, state);
    if (this.#sweeps.length === 1) this.#deps.deadlines.set(this.#deadline, now + RETRY_MS);
  }

  /** Drops the sweeps of partitions whose epoch has changed. */
  onLayout(): void {
    const { layout } = this.#deps;
    this.#sweeps = this.#sweeps.filter(({ job, epoch }) => {
      return layout().epochOf(job.partition) === epoch;
    });
  }

  /** Restarts the peer's unfinished listings, because it may return without its scan positions. */
  onPeerLost(peer: NodeId): void {
    for (const state of this.#sweeps) {
      // The peer may return with the state that it had lost.
      const isLost = state.responses.get(peer)?.isIntact === false;
      if (isLost) state.responses.delete(peer);
      if (isLost || state.cursors.get(peer)?.page !== undefined) this.#restartListing(state, peer);
    }
  }

  onDeadline(now: Instant): void {
    const active = this.#sweeps.slice(0, CONCURRENT_SWEEPS_MAX);
    for (const state of active) {
      for (const key of state.failed) state.keys.add(key);
      state.failed.clear();
      const hasEnoughResponses = state.job.hasEnoughResponses(state.responses);
      // Query owners again that have lost state or do not know yet whether they have.
      for (const [owner, { isIntact }] of state.responses) {
        if (!isIntact && !hasEnoughResponses) this.#restartListing(state, owner);
      }
      this.#advance(now, state);
    }
    // Move waiting sweeps behind those that have not had a turn.
    const isWaiting = (state: SweepState): boolean =>
      active.includes(state) && state.visiting === 0;
    this.#sweeps = [
      ...this.#sweeps.filter((state) => !isWaiting(state)),
      ...this.#sweeps.filter((state) => isWaiting(state)),
    ];
    if (this.#sweeps.length > 0) this.#deps.deadlines.set(this.#deadline, now + RETRY_MS);
  }

  onListResponse(now: Instant, from: NodeId, response: ListRegistersResponse): void {
    const { id, page, isLast, keys } = response;
    const state = this.#sweeps.find(({ cursors }) => cursors.get(from)?.id === id);
    if (state === undefined || state.cursors.get(from)!.page !== page) return;
    for (const key of keys) state.keys.add(key);
    state.cursors.set(from, { id, page: isLast ? undefined : page + 1, attempts: 0 });
    if (isLast) state.responses.set(from, response);
    else this.#requestPage(state, from);
    this.#visit(now, state);
  }

  #advance(now: Instant, state: SweepState): void {
    for (const owner of state.cursors.keys()) {
      if (this.#deps.isUp(owner)) this.#requestPage(state, owner);
    }
    this.#visit(now, state);
  }

  #restartListing({ cursors }: SweepState, owner: NodeId): void {
    cursors.set(owner, { id: this.#deps.nextId(), page: 0, attempts: 0 });
  }

  #requestPage(state: SweepState, owner: NodeId): void {
    const { job, epoch, cursors } = state;
    if (cursors.get(owner)!.page === undefined) return;
    if (cursors.get(owner)!.attempts++ >= ATTEMPTS_MAX) this.#restartListing(state, owner);
    const { id, page } = cursors.get(owner)!;
    const { partition } = job;
    this.#deps.send(owner, { kind: "list-registers-request", id, partition, epoch, page: page! });
  }

  #visit(now: Instant, state: SweepState): void {
    const { job, responses, keys, failed } = state;
    const { deadlines, pacing } = this.#deps;
    if (!this.#sweeps.includes(state) || !job.hasEnoughResponses(responses)) return;
    for (const key of keys) {
      if (state.visiting >= CONCURRENT_VISITS_MAX) return;
      if (now < pacing.readyAt) return deadlines.set(this.#resume, pacing.readyAt);
      pacing.charge(now, VISIT_ROWS);
      keys.delete(key);
      state.visiting++;
      job.visit(now, key, (at, isDone) => {
        state.visiting--;
        if (!isDone) failed.add(key);
        else this.#visit(at, state);
      });
    }
    if (state.visiting + keys.size + failed.size > 0 || !this.#sweeps.includes(state)) return;
    const floors = [...responses.values()].map(({ floor }) => floor);
    if (!job.finish(now, floors.reduce(higherBallot, NO_BALLOT))) return;
    this.#sweeps = this.#sweeps.filter((each) => each !== state);
    const next = this.#sweeps[CONCURRENT_SWEEPS_MAX - 1];
    if (next !== undefined) this.#advance(now, next);
  }
}
