/**
 * Goes through all registers of partitions: who owns them tells their keys, page by page, and each
 * key is visited.
 *
 *     asking ──enough have told all──▶ visiting, 16 at a time ──none is left──▶ finished
 *        └─ who is silent, or does not count yet, is asked again
 *
 * A few partitions at a time. One that has to wait for somebody lets the others pass.
 */
import { Deadline, type DeadlineWheel, type DeadlineTarget } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { type Ballot, higherBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { CasMessage, ListRegistersResponse } from "./messages.ts";

export interface RegisterSweepDeps {
  readonly deadlines: DeadlineWheel;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly send: (to: NodeId, message: CasMessage) => void;
  /** Numbers that no earlier life of this node has used. */
  readonly nextId: () => number;
}

/** A partition to go through, dropped when it comes to another epoch. */
export interface SweepJob {
  readonly partition: number;
  /** Who is asked for the keys. */
  readonly owners: readonly NodeId[];
  /** So many have told all that no register can be missing. */
  readonly hasEnoughResponses: (responses: ReadonlyMap<NodeId, ListRegistersResponse>) => boolean;
  /** `done` says whether it was of use; otherwise it is visited again, in a while. */
  readonly visit: (now: Instant, key: Key, done: (now: Instant, isDone: boolean) => void) => void;
  /**
   * All were visited, and this is the highest floor that was told. False to be asked again, in a
   * while.
   */
  readonly finish: (now: Instant, floor: Ballot) => boolean;
}

/** The list that an owner is asked for, and its next page; none when it has told all. */
interface PageCursor {
  readonly id: number;
  readonly page: number | undefined;
  /** How often the page was asked for. */
  attempts: number;
}

interface SweepState {
  readonly job: SweepJob;
  readonly epoch: number;
  readonly cursors: Map<NodeId, PageCursor>;
  readonly responses: Map<NodeId, ListRegistersResponse>;
  readonly keys: Set<Key>;
  /** What was visited in vain, until it is tried again. */
  readonly failed: Set<Key>;
  visiting: number;
}

const CONCURRENT_SWEEPS_MAX = 8;
const CONCURRENT_VISITS_MAX = 16;
const RETRY_MS = 250;
/** Who has not answered so often has forgotten the list. */
const ATTEMPTS_MAX = 4;

export class RegisterSweep implements DeadlineTarget {
  readonly #deps: RegisterSweepDeps;
  readonly #deadline: Deadline = new Deadline(this);
  /** The first ones are under way. */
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

  /** A partition that has gone on is another one for whoever wanted this. */
  onLayout(): void {
    const { layout } = this.#deps;
    this.#sweeps = this.#sweeps.filter(({ job, epoch }) => {
      return layout().epochOf(job.partition) === epoch;
    });
  }

  /** It may come back without knowing how far it was. */
  onPeerLost(peer: NodeId): void {
    for (const state of this.#sweeps) {
      // What it had lost may be found when it comes back.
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
      // Who has lost its votes, or does not know yet whether it has, is asked again.
      for (const [owner, { isIntact }] of state.responses) {
        if (!isIntact && !hasEnoughResponses) this.#restartListing(state, owner);
      }
      this.#advance(now, state);
    }
    // Whoever has to wait goes behind those who have not had their turn.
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
    if (!this.#sweeps.includes(state) || !job.hasEnoughResponses(responses)) return;
    for (const key of keys) {
      if (state.visiting >= CONCURRENT_VISITS_MAX) return;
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
